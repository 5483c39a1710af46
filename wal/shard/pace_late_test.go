package shard

import "testing"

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
