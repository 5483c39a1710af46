package shard

import (
	"fmt"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal/transport"
)

// slowLink carries a leader's appends to one follower in order, one entry in each tick, and drops
// those for which its queue has no room. All other messages pass at once.
type slowLink struct {
	c            *testCluster
	from, to     *testReplica
	room         int
	queue        []*transport.Message
	queued       int
	credit       int
	carried      int
	loseInFlight bool
}

func (l *slowLink) tick() {
	var refused bool
	l.c.tickHolding(func(m *transport.Message) bool {
		if m.To != uint64(l.to.id) || m.Raft.GetType() != raftpb.MsgApp {
			return false
		}
		entries := len(m.Raft.GetEntries())
		if l.queued+entries > l.room {
			releaseMessage(m)
			refused = true
			return true
		}
		l.queue = append(l.queue, m)
		l.queued += entries
		return true
	})
	if refused {
		l.from.core.Unreachable(l.to.id)
	}

	for l.credit++; len(l.queue) > 0 && len(l.queue[0].Raft.GetEntries()) <= l.credit; {
		m := l.queue[0]
		entries := len(m.Raft.GetEntries())
		l.queue = slices.Delete(l.queue, 0, 1)
		l.queued -= entries
		l.credit -= entries

		if l.loseInFlight && entries > 0 {
			l.loseInFlight = false
			releaseMessage(m)
			continue
		}
		l.carried += entries
		l.c.deliver(m)
	}
	if len(l.queue) == 0 {
		l.credit = 0
	}
}

func TestASlowLinkCarriesABacklogOnce(t *testing.T) {
	const backlog = 400
	for _, link := range []slowLink{{room: 10000}, {room: 40}, {room: 10000, loseInFlight: true}} {
		t.Run(fmt.Sprintf("room for %d, first message lost: %v", link.room, link.loseInFlight), func(t *testing.T) {
			c := newTestCluster(t, 3, nil)
			leader, _, follower := c.trio()
			link.c, link.from, link.to = c, leader, follower

			follower.cut = true
			for i := range backlog {
				c.put(leader, AcksAll, put(i))
				c.settle()
			}
			leader.core.Unreachable(follower.id)
			follower.cut = false

			ticks := 0
			for ; follower.core.Applied() < leader.core.Applied(); ticks++ {
				if ticks > 10*backlog {
					t.Fatalf("the follower has applied %d of %d entries", follower.core.Applied(), leader.core.Applied())
				}
				link.tick()
			}
			t.Logf("%d entries were carried in %d ticks", link.carried, ticks)
			if link.carried > backlog+entriesPerMessage {
				t.Errorf("expected %d entries to be carried, found %d", backlog, link.carried)
			}
		})
	}
}
