package ingest

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/backend"
	"thermocline/ingest/internal/ingesttest"
	"thermocline/metadata"
	"thermocline/wal/shard"
)

func setLeadership(r *ingesttest.Replica, l shard.Leadership) {
	r.Mu.Lock()
	defer r.Mu.Unlock()
	r.Lead = l
}

func metadataRequestFor(topics ...string) *kmsg.MetadataRequest {
	req := &kmsg.MetadataRequest{Version: 9}
	for _, name := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	return req
}

func TestMetadataWaitsOnlyForItsOwnShards(t *testing.T) {
	c := newFakeCluster(2)
	c.AddTopic("narrow", 1, nil)
	c.AddTopic("wide", 2, nil)
	setLeadership(c.Replicas[2], shard.Leadership{Electing: true})
	s := &partitions{Partitions: &backend.Partitions{Replicas: c.Cluster}, cluster: c}

	for name, tc := range map[string]struct {
		topics []string
		all    bool
		want   []metadata.ShardID
	}{
		"only brokers":        {},
		"another shard":       {topics: []string{"narrow", "unknown"}},
		"the shard":           {topics: []string{"narrow", "wide", "wide"}, want: []metadata.ShardID{2}},
		"all topics together": {all: true, want: []metadata.ShardID{2}},
	} {
		found := electionsFor(s, metadataRequestFor(tc.topics...), tc.all).shards
		if !slices.Equal(found, tc.want) {
			t.Errorf("%s: expected a wait for the shards %v, found %v", name, tc.want, found)
		}
	}
}

// A client asks within milliseconds of a broker's death, before any follower has missed a heartbeat.
func TestMetadataWaitsForALeaderThatHasHungUp(t *testing.T) {
	c := newFakeCluster(2)
	setLeadership(c.Replicas[1], shard.Leadership{Leader: 7})
	setLeadership(c.Replicas[2], shard.Leadership{Leader: 8})
	hungUp := func(replica uint64, _ time.Duration) bool { return replica == 8 }
	s := &partitions{Partitions: &backend.Partitions{Replicas: c.Cluster}, cluster: c, hungUp: hungUp}

	if found := electionsFor(s, metadataRequestFor(), true).shards; !slices.Equal(found, []metadata.ShardID{2}) {
		t.Errorf("expected a wait for shard 2, found %v", found)
	}
}

func TestTheWaitEndsWithTheElection(t *testing.T) {
	c := newFakeCluster(1)
	setLeadership(c.Replicas[1], shard.Leadership{Electing: true})

	synctest.Test(t, func(t *testing.T) {
		const electionTakes = 70 * electionPoll
		time.AfterFunc(electionTakes, func() { setLeadership(c.Replicas[1], shard.Leadership{Leader: 7}) })
		ctx, cancel := context.WithTimeout(t.Context(), electionWait)
		defer cancel()

		began := time.Now()
		e := elections{replicas: c.Cluster, shards: []metadata.ShardID{1}}
		e.await(ctx)

		if waited := time.Since(began); waited < electionTakes || waited > electionTakes+electionPoll {
			t.Errorf("expected a wait of %v, found %v", electionTakes, waited)
		}
	})
}

func TestMetadataOutlastsAnElectionWithoutEnd(t *testing.T) {
	s := startServer(t, newFakeCluster(1), nil)
	create(t, s, "t", 1, nil)
	setLeadership(s.cluster.Replicas[1], shard.Leadership{Electing: true})
	w := dial(t, s.addr)

	began := time.Now()
	resp := ask[*kmsg.MetadataResponse](w, metadataRequestFor("t"))

	if waited := time.Since(began); waited < electionWait {
		t.Errorf("expected a wait of %v, found %v", electionWait, waited)
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		t.Errorf("expected the topic, found %+v", resp.Topics)
	}
}
