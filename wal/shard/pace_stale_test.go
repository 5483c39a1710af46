package shard

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// After an outage, responses of an earlier term come out of the queues. They do not show that their sender follows this leader.
func TestResponsesOfAnEarlierTermDoNotHideASilence(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	old, l, f := c.trio()
	earlier := old.core.at.term

	old.core.TransferLeader(l.id)
	if c.tick(lagTicks); !keepsUp(l, f) {
		t.Fatal("expected the follower to keep up with the new leader")
	}

	f.cut = true
	for range 2 * silentTicks {
		c.exchange(uint64(f.id), uint64(l.id), earlier, &raftpb.Message{Type: raftpb.MsgAppResp.Enum(), Index: new(uint64(1))})
		c.tick(1)
	}
	if keepsUp(l, f) {
		t.Error("expected the follower to count as silent, found that it keeps up")
	}
}
