package shard

import (
	"testing"

	"thermocline/wal/transport"
)

func largePut(key, bytes int) *toyPut { return &toyPut{Key: uint64(key), Data: make([]byte, bytes)} }

func TestEntriesTakeRoomUntilTheTransportReleasesThem(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	l, _, _ := c.trio()
	c.tick(settleTicks)
	backlogs := &l.core.outbound.backlogs

	c.put(l, AcksAll, largePut(1, backlogLeast))
	c.flush(l)
	if room := backlogs.room(); room > 0 {
		t.Errorf("while the entry waits for the links: expected no room, found %d bytes", room)
	}

	c.settle()
	if room := backlogs.room(); room != backlogLeast {
		t.Errorf("after it has left: expected room for %d bytes, found %d", backlogLeast, room)
	}
}

// Shards take turns on a link by whole messages.
func TestAFollowerCatchesUpInMessagesOfOnePayload(t *testing.T) {
	const entries = 4
	c := newTestCluster(t, 3, nil)
	l, f, _ := c.trio()

	f.cut = true
	for key := range entries {
		c.put(l, AcksAll, largePut(key, PayloadMaxBytes*2/3))
		c.settle()
	}
	f.cut = false

	most := 0
	for range l.core.o.ElectionTicks {
		c.tickHolding(func(m *transport.Message) bool {
			most = max(most, len(m.Payloads))
			return false
		})
	}
	if most != 1 || len(f.sm.log) != entries {
		t.Errorf("expected %d entries, one in each message, found %d, and up to %d in one", entries, len(f.sm.log), most)
	}
}

// Else it would come back with an empty account, while megabytes still wait for its link.
func TestABacklogOutlastsAFollowersFallingBehind(t *testing.T) {
	b := backlogs{pace: &pace{keeping: []ReplicaID{3}}, set: &inSync{}}
	b.of(2).sent = backlogLeast
	b.tick()

	b.pace.keeping = []ReplicaID{2}
	if room := b.room(); room != 0 {
		t.Errorf("expected no room, found %d bytes", room)
	}
}
