package ingest

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/backend"
	"thermocline/metadata"
	"thermocline/wal/shard"
)

// beginElection begins a preferred election for the only partition of topic "t".
// Broker 2 leads its shard, whose home is broker 1.
func beginElection(t *testing.T) (*election, *fakeCluster) {
	t.Helper()
	cluster := newFakeCluster(1, "a", "b", "c")
	server := startServer(t, cluster, func(c *Config) { c.ShardReplicas = 3 })
	create(t, server, "t", 1, nil)
	cluster.TransferLeader(1, 2)

	handler := &topicHandler{partitions: &partitions{cluster: cluster}, changes: cluster}
	handler.Partitions = &backend.Partitions{Replicas: cluster.Cluster}
	e := &election{srv: handler, kind: electPreferred, moved: map[metadata.ShardID]error{}}
	e.judge([]kmsg.ElectLeadersRequestTopic{{Topic: "t", Partitions: []int32{0}}})
	return e, cluster
}

// The election was needed when the request came, so the response must not say ELECTION_NOT_NEEDED.
func TestAnElectionSucceedsIfTheBalancerIsFaster(t *testing.T) {
	e, cluster := beginElection(t)
	cluster.TransferLeader(1, 1)

	if err := e.elect(t.Context(), "t", 0); err != nil {
		t.Errorf("expected success, found %v", err)
	}
}

// drainingCluster reacts to any transfer by making broker 3 the shard's home and leader, as a drain might.
type drainingCluster struct{ *fakeCluster }

func (c drainingCluster) TransferLeader(id metadata.ShardID, _ metadata.BrokerID) {
	c.Shards[id-1].Home = 3
	c.fakeCluster.TransferLeader(id, 3)
}

func TestAnElectionAcceptsANewPreferredLeader(t *testing.T) {
	e, cluster := beginElection(t)
	e.srv.changes = drainingCluster{cluster}

	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		if err := e.elect(ctx, "t", 0); err != nil {
			t.Errorf("expected success once the new home leads, found %v", err)
		}
	})
}

func TestAnElectionHandsNothingToAFormerHome(t *testing.T) {
	e, cluster := beginElection(t)
	cluster.Shards[0].Home = 3
	cluster.TransferLeader(1, 3)

	ctx, cancel := context.WithCancel(t.Context())
	cancel() // There is nothing to wait for.

	err := e.elect(ctx, "t", 0)
	if leader, _, _ := cluster.Leader(1); leader != 3 || err != nil {
		t.Errorf("expected broker 3 to go on leading, found %d and %v", leader, err)
	}
}

func TestALeaderThatIsNotHeardIsNotCalledElected(t *testing.T) {
	want := kerr.RequestTimedOut

	for _, kind := range []int8{electPreferred, electUnclean} {
		e, cluster := beginElection(t)
		cluster.TransferLeader(1, 1)
		cluster.Replicas[1].Lead = shard.Leadership{}
		e.kind = kind
		e.judge(nil)

		if err := e.elect(t.Context(), "t", 0); code(err) != want.Code {
			t.Errorf("type %d: expected %v, found %v", kind, want, err)
		}
	}
}

type outdatedCluster struct{ *fakeCluster }

func (outdatedCluster) Outdated() bool { return true }

func TestABrokerWithoutAReplicaTrustsNoOutdatedHint(t *testing.T) {
	e, cluster := beginElection(t)
	const elsewhere = 9

	current := e.hearsNoLeader(elsewhere)
	e.srv.cluster = outdatedCluster{cluster}

	if outdated := e.hearsNoLeader(elsewhere); current || !outdated {
		t.Errorf("expected doubt only without etcd, found %v with it and %v without", current, outdated)
	}
}

func TestALeaderWithoutAMajorityIsNotCalledElected(t *testing.T) {
	for down, want := range map[int]*kerr.Error{1: kerr.ElectionNotNeeded, 2: kerr.RequestTimedOut} {
		e, _ := beginElection(t)
		e.kind = electUnclean
		e.before.Of(1).Offline = []int32{1, 3}[:down]

		if err := e.elect(t.Context(), "t", 0); code(err) != want.Code {
			t.Errorf("%d of 3 replicas are down: expected %v, found %v", down, want, err)
		}
	}
}

func TestOneOfTwoReplicasIsNoMajority(t *testing.T) {
	e, _ := beginElection(t)
	e.kind = electUnclean
	at := e.before.Of(1)
	at.Listed, at.Offline = []int32{1, 2}, []int32{1}

	if err := e.elect(t.Context(), "t", 0); code(err) != kerr.RequestTimedOut.Code {
		t.Errorf("expected a time-out, found %v", err)
	}
}
