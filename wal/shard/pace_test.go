package shard

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal/transport"
)

func keepsUp(leader, follower *testReplica) bool {
	for _, p := range leader.core.Status().Peers {
		if p.Replica == follower.id {
			return p.KeepsUp
		}
	}
	return false
}

// slowLinkTo passes one of the appends for a replica in every other tick, in order.
func slowLinkTo(c *testCluster, to *testReplica) (tick func(), mend func()) {
	var held []*transport.Message
	ticks := 0

	tick = func() {
		c.tickHolding(func(m *transport.Message) bool {
			slow := m.To == uint64(to.id) && m.Raft.GetType() == raftpb.MsgApp
			if slow {
				held = append(held, m)
			}
			return slow
		})
		if ticks++; ticks%2 == 0 && len(held) > 0 {
			c.deliver(held[0])
			held = held[1:]
		}
	}
	mend = func() {
		for _, m := range held {
			c.deliver(m)
		}
	}
	return tick, mend
}

func TestKeepingUpIsTheSameUnderEveryPolicy(t *testing.T) {
	for name, set := range map[string]*InSyncOptions{"quorum": nil, "insync": {}} {
		t.Run(name, func(t *testing.T) {
			c := newTestCluster(t, 3, func(o *Options) { o.InSync = set })
			l, fast, slow := c.trio()
			c.tick(settleTicks)
			if !keepsUp(l, fast) || !keepsUp(l, slow) {
				t.Fatal("expected the followers of an idle shard to keep up")
			}

			tick, mend := slowLinkTo(c, slow)
			for i := range 3 * lagTicks {
				c.put(l, AcksAll, put(i))
				tick()
				if i < lagTicks && !keepsUp(l, slow) {
					t.Fatalf("a follower is called behind after %d ticks", i)
				}
			}
			if !keepsUp(l, fast) || keepsUp(l, slow) {
				t.Fatalf("expected only the fast follower to keep up, found %+v", l.core.Status().Peers)
			}

			l.core.TransferLeader(fast.id)
			for range lagTicks {
				tick()
				if keepsUp(fast, slow) {
					t.Fatal("a new leader takes a follower that is far behind to keep up")
				}
			}

			mend()
			c.tick(lagTicks)
			if !keepsUp(fast, slow) || !keepsUp(fast, l) || fast.core.Status().CommitWaitTicks > 0 {
				t.Errorf("expected all to keep up again, found %+v", fast.core.Status())
			}

			for _, full := range []bool{true, false} {
				slow.core.SetLoad(Load{VolumeFull: full})
				c.tick(silentTicks)
				if keepsUp(fast, slow) == full || !keepsUp(fast, l) {
					t.Errorf("a volume is full: %v; expected those with room to keep up, found %+v", full, fast.core.Status().Peers)
				}
			}
		})
	}
}
