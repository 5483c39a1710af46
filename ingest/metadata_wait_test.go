package ingest

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/backend"
	"thermocline/ingest/internal/ingesttest"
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
		want   bool
	}{
		"only brokers":        {},
		"another shard":       {topics: []string{"narrow", "unknown"}},
		"the shard":           {topics: []string{"narrow", "wide", "wide"}, want: true},
		"all topics together": {all: true, want: true},
	} {
		if e := electionsFor(s, metadataRequestFor(tc.topics...), tc.all); e.pending() != tc.want {
			t.Errorf("%s: expected a wait: %v, found %v", name, tc.want, e.pending())
		}
	}
}

// A client asks within milliseconds of a broker's death, before any follower has missed a heartbeat.
func TestMetadataWaitsForALeaderThatHasHungUp(t *testing.T) {
	c := newFakeCluster(2)
	setLeadership(c.Replicas[1], shard.Leadership{Leader: 7})
	setLeadership(c.Replicas[2], shard.Leadership{Leader: 8})

	for gone, want := range map[uint64]bool{8: true, 9: false} {
		hungUp := func(replica uint64, _ time.Duration) bool { return replica == gone }
		s := &partitions{Partitions: &backend.Partitions{Replicas: c.Cluster}, cluster: c, hungUp: hungUp}

		if e := electionsFor(s, metadataRequestFor(), true); e.pending() != want {
			t.Errorf("replica %d has hung up: expected a wait: %v, found %v", gone, want, e.pending())
		}
	}
}

// The second shard notices the loss of its leader only after the request has come.
func TestTheWaitEndsWithTheLastElection(t *testing.T) {
	c := newFakeCluster(2)
	setLeadership(c.Replicas[1], shard.Leadership{Electing: true})
	setLeadership(c.Replicas[2], shard.Leadership{Leader: 8})
	s := &partitions{Partitions: &backend.Partitions{Replicas: c.Cluster}, cluster: c}

	synctest.Test(t, func(t *testing.T) {
		const electionTakes = 70 * electionPoll
		time.AfterFunc(5*electionPoll, func() { setLeadership(c.Replicas[2], shard.Leadership{Leader: 8, Electing: true}) })
		time.AfterFunc(60*electionPoll, func() { setLeadership(c.Replicas[1], shard.Leadership{Leader: 7}) })
		time.AfterFunc(electionTakes, func() { setLeadership(c.Replicas[2], shard.Leadership{Leader: 7}) })
		ctx, cancel := context.WithTimeout(t.Context(), electionWait)
		defer cancel()

		began := time.Now()
		e := electionsFor(s, metadataRequestFor(), true)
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
