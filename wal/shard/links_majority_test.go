package shard

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal/transport"
)

func TestAReplicaThatReachesHalfOfTheVotersIsCutOff(t *testing.T) {
	c := newTestCluster(t, 4, nil)
	links := &c.replicas[1].core.links

	c.setLinks(1, transport.LinkStalled, 4)
	if links.cutOff() {
		t.Error("expected three of four voters to be enough, found it cut off")
	}

	c.setLinks(1, transport.LinkStalled, 3)
	if !links.cutOff() {
		t.Error("expected two of four voters to be too few, found it not cut off")
	}
}

// Both may have died since, and the leader would give way to a majority that is not there.
func TestOnlyARecentResponseTellsWhoSeeksALeader(t *testing.T) {
	const witness, asker uint64 = 2, 3
	r := newTestCluster(t, 3, nil).replicas[1].core

	r.links.hearFollower(&raftpb.Message{From: new(witness), RejectHint: new(asker)})
	if !r.links.seeksLeader(asker) {
		t.Fatal("expected a new response to count, found it ignored")
	}

	r.at.tick += uint64(r.o.ElectionTicks) + 1
	if r.links.seeksLeader(asker) {
		t.Error("the response still counts after an election time-out")
	}
}
