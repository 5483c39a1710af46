package broker

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/cmd/clustercmd"
	"thermocline/ingest/cluster"
	"thermocline/metadata"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/wal/shard"
)

// TestReplicasKnowWhoIsAlive: whatever the last word of the metadata store was.
func TestReplicasKnowWhoIsAlive(t *testing.T) {
	t.Parallel()
	for _, policy := range []string{"insync", "quorum"} {
		t.Run(policy, func(t *testing.T) { replicasKnowWhoIsAlive(t, policy) })
	}
}

func replicasKnowWhoIsAlive(t *testing.T, policy string) {
	brokers := startBrokers(t, 3, "ack.policy", policy)
	c := cluster.Shards{View: brokers[0].view, Replicas: brokers[0].replicas}
	expect := func(id metadata.BrokerID, alive bool) {
		t.Helper()
		until(t, func() error {
			stale := *c.View.Cluster().Broker(id)
			stale.Alive = !alive
			if c.SeemsAlive(c.View.Cluster(), &stale) != alive {
				return fmt.Errorf("expected that broker %d seems alive: %v", id, alive)
			}
			return nil
		})
	}
	expect(3, true)
	if err := brokers[2].Close(); err != nil {
		t.Fatal(err)
	}
	expect(3, false)
	expect(2, true)
}

// The last word of the metadata store says that it leads. Without an error, consumers would
// never look for the broker that does.
func TestLeaderThatIsCutOffSendsConsumersAway(t *testing.T) {
	w := newWard(t, 3)
	view := w.brokers[0].view
	w.must(view.WaitFor(w.ctx, func() bool { return view.Topic("t") != nil }))
	until(t, func() error { // then it stays where it is
		id := view.Topic("t").Shards[0]
		if hint, _ := view.Cluster().Leader(id); hint.Broker != view.Cluster().Shard(id).Home {
			return fmt.Errorf("the leader is not home: %+v", hint)
		}
		return nil
	})
	topic := view.Topic("t")
	leader := w.brokers[view.Cluster().Shard(topic.Shards[0]).Home-1]
	store := leader.store.(*metadatamemory.Store)
	store.SetUnavailable(true)
	defer store.SetUnavailable(false)
	for _, b := range w.brokers {
		if b != leader {
			b.replicas.Fail(shard.ErrStopped)
		}
	}
	cl, req := client(t, leader.KafkaAddr()), kmsg.NewPtrFetchRequest()
	req.Topics = []kmsg.FetchRequestTopic{{TopicID: topic.ID, Partitions: []kmsg.FetchRequestTopicPartition{kmsg.NewFetchRequestTopicPartition()}}}
	until(t, func() error {
		resp, err := req.RequestWith(w.ctx, cl.SeedBrokers()[0])
		if err == nil && resp.Topics[0].Partitions[0].ErrorCode != kerr.NotLeaderForPartition.Code {
			err = fmt.Errorf("it answers %+v", resp.Topics[0].Partitions[0])
		}
		return err
	})
}

func TestWhoIsDrainedAndGoneIsNotMissed(t *testing.T) {
	t.Parallel()
	first := startBrokers(t, 1, "cluster.balance.enable", "false")[0]
	other, err := metadata.Register(t.Context(), first.store, metadata.RegisterOptions{Broker: metadata.Broker{ID: 4, Replica: 44}})
	if err != nil {
		t.Fatal(err)
	}
	if err := other.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	expect := func(brokers int, advised bool) {
		t.Helper()
		until(t, func() error {
			c := first.station.Cluster()
			if len(c.Brokers) != brokers || len(first.Status().Brokers) != brokers || strings.Contains(fmt.Sprint(c.Findings), "broker drain 4") != advised {
				return fmt.Errorf("expected %d brokers, found %+v, %v", brokers, c.Brokers, c.Findings)
			}
			if n := c.Shards[0].Partitions; n != 0 {
				return fmt.Errorf("%d partitions, and no topic", n)
			}
			return nil
		})
	}
	expect(2, true)
	drain := clustercmd.Drain()
	drain.SetArgs([]string{"4", "-b", first.KafkaAddr()})
	drain.SetOut(t.Output())
	until(t, func() error { return drain.ExecuteContext(t.Context()) })
	expect(1, false)
}
