package shard

import (
	"testing"

	"thermocline/wal/transport"
)

// On a machine that is short of processor time, responses wait to be read. That is not the follower's fault.
func TestALateLeaderGivesASilentFollowerMoreTime(t *testing.T) {
	const late = 5
	c := newTestCluster(t, 3, nil)
	l, f, _ := c.trio()
	c.tick(settleTicks)
	l.core.SetLoad(Load{LateTicks: late})

	f.cut = true
	ticks := 0
	for ; keepsUp(l, f) && ticks < lagTicks; ticks++ {
		c.tick(1)
	}
	if want := silentTicks + late; ticks < want || ticks > want+2 {
		t.Errorf("expected the follower to keep up for %d silent ticks, found %d", want, ticks)
	}
}

func TestALateLeaderGivesALaggingFollowerMoreTime(t *testing.T) {
	const late, ticksToNotice = 5, 4
	c := newTestCluster(t, 3, nil)
	l, f, _ := c.trio()
	c.tick(settleTicks)
	l.core.SetLoad(Load{LateTicks: late})

	// The follower responds to heartbeats, but does not get the entry that the two others commit.
	entriesToFollower := func(m *transport.Message) bool {
		return m.To == uint64(f.id) && len(m.Raft.GetEntries()) > 0
	}
	c.put(l, AcksAll, put(1))

	ticks := 0
	for ; keepsUp(l, f) && ticks < 2*lagTicks; ticks++ {
		c.tickLosing(1, entriesToFollower)
	}
	if want := lagTicks + late; ticks < want || ticks > want+ticksToNotice {
		t.Errorf("expected the follower to keep up for %d ticks of lag, found %d", want, ticks)
	}
}
