package shard

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal/transport"
)

// If it won, writers would wait for it to give way, and for another election.
func TestAReplicaWithStalledLinksLetsOthersStandFirst(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	l, f, g := c.trio()
	c.setLinks(f.id, transport.LinkStalled, l.id, g.id)

	stands := func(timeouts int) (stood bool) {
		c.tickLosing(timeouts*f.core.o.ElectionTicks, func(m *transport.Message) bool {
			stood = stood || m.From == uint64(f.id) && m.Raft.GetType() == raftpb.MsgPreVote
			return true
		})
		return stood
	}
	if stands(lastResortTimeouts - 1) {
		t.Error("expected it to leave the first elections to the others, found its request for a pre-vote")
	}
	if !stands(lastResortTimeouts + 2) {
		t.Error("expected it to stand as the last resort, found no request for a pre-vote")
	}
}

// The third replica alone would commit nothing either.
func TestALeaderDoesNotCountOnAFullVolumeToGiveWay(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	l, f, g := c.trio()
	g.core.SetLoad(Load{VolumeFull: true})
	c.tick(2)
	term := l.core.at.term

	c.setLinks(l.id, transport.LinkStalled, f.id, g.id)
	c.tickLosing(10*l.core.o.ElectionTicks, entriesFrom(l))
	if !l.core.at.leads() || l.core.at.term != term {
		t.Errorf("expected the leader to stay in term %d, found %+v", term, l.core.Leadership())
	}
}
