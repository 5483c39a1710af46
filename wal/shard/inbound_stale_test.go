package shard

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// An append from before an outage reaches a follower after its sender was elected again.
func TestAResponseToAStaleAppendBringsNoSnapshot(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	old, l, f := c.trio()
	c.acknowledged(old, 1)

	f.cut = true
	if !old.core.TransferLeader(l.id) {
		t.Fatal("expected the leadership to be handed over")
	}
	c.tick(2)
	before, _ := progress(l.core.rn, f.id)
	if !l.core.at.leads() || before.Match != 0 || before.Next <= 1 {
		t.Fatalf("expected a leader that has yet to hear of the follower, found %+v", before)
	}

	c.exchange(uint64(f.id), uint64(l.id), l.core.at.term, &raftpb.Message{Type: raftpb.MsgAppResp.Enum()})
	if after, _ := progress(l.core.rn, f.id); after.State != before.State || after.Next != before.Next {
		t.Errorf("expected the leader to go on from index %d, found %+v", before.Next, after)
	}

	// Of a later term, the same response is how a leader learns that it was deposed.
	c.exchange(uint64(f.id), uint64(l.id), l.core.at.term+1, &raftpb.Message{Type: raftpb.MsgAppResp.Enum()})
	if l.core.at.leads() {
		t.Error("expected the leader to step down")
	}
}
