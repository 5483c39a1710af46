package broker

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/metadata"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/tiering/object/memory"
)

// A cluster that began with one broker, and is given two more and shard.replicas 3,
// refuses a topic with three replicas as long as there is one copy, then keeps three:
// what is acknowledged outlives the first broker's disk.
func TestGrownFromOneToThree(t *testing.T) {
	t.Parallel()
	first := startBrokers(t, 1)
	if err := first[0].Close(); err != nil {
		t.Fatal(err)
	}
	first[0].cfg.ClusterBrokers, first[0].cfg.ShardReplicas = 3, 3
	var err error
	if first[0], err = restart(t, first[0]); err != nil {
		t.Fatal(err)
	}
	until(t, first[0].Ready)
	cl, err := kgo.NewClient(kgo.SeedBrokers(first[0].KafkaAddr()), kgo.DefaultProduceTopic("t"))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	adm := kadm.NewClient(cl)
	if _, err := adm.CreateTopic(t.Context(), 1, 3, nil, "t"); !errors.Is(err, kerr.InvalidReplicationFactor) {
		t.Fatalf("three replicas where there is one: expected a refusal, found %v", err)
	}
	if _, err := adm.CreateTopic(t.Context(), 1, -1, nil, "t"); err != nil {
		t.Fatalf("as many replicas as there are: %v", err)
	}
	if err := cl.ProduceSync(t.Context(), kgo.StringRecord("before")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	var others []*Broker
	for _, id := range []int{2, 3} {
		b, err := Start(t.Context(), Options{Config: brokerConfig(t, id, 3), Metadata: first[0].store, Uploads: first[0].uploads, Cold: first[0].cold, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		others = append(others, b)
	}
	until(t, func() error {
		for _, row := range first[0].view.Cluster().Shards {
			if len(row.Replicas) != 3 || row.Replacing != nil {
				return fmt.Errorf("shard %d has %v, planned %v", row.ID, row.Replicas, row.Replacing)
			}
		}
		return errors.Join(others[0].Ready(), others[1].Ready())
	})
	if _, err := adm.CreateTopic(t.Context(), 1, 3, nil, "three"); err != nil {
		t.Fatalf("three replicas where there are three: %v", err)
	}
	if err := errors.Join(first[0].Close(), os.RemoveAll(first[0].cfg.DataDir)); err != nil {
		t.Fatal(err)
	}
	reader, err := kgo.NewClient(kgo.SeedBrokers(others[0].KafkaAddr(), others[1].KafkaAddr()), kgo.ConsumeTopics("t"))
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	fetched := reader.PollFetches(t.Context())
	if r := fetched.Records(); len(r) != 1 || string(r[0].Value) != "before" {
		t.Fatalf("without the first broker's disk: %d records, %v", len(r), fetched.Errors())
	}
}

// A broker that serves its shards is ready, also while it is to get a replica of one
// more: shard.replicas is raised for all brokers at once, and none of them may go.
func TestReadyWhileAReplicaIsAdded(t *testing.T) {
	store, objects := metadatamemory.New(), memory.New(memory.Options{})
	var brokers []*Broker
	for _, id := range []int{1, 2} {
		cfg := brokerConfig(t, id, 3)
		cfg.ClusterBrokers, cfg.ShardReplicas = 2, 1
		b, err := Start(t.Context(), Options{Config: cfg, Metadata: store, Uploads: objects, Cold: objects, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		brokers = append(brokers, b)
	}
	second := brokers[1]
	until(t, func() error { return errors.Join(brokers[0].Ready(), second.Ready()) })
	var id metadata.ShardID
	for _, row := range second.view.Cluster().Shards {
		if row.Home == 1 {
			id = row.ID
		}
	}
	if err := brokers[0].Close(); err != nil { // so that nobody carries the plan out
		t.Fatal(err)
	}
	until(t, func() error {
		row, err := metadata.GetShard(t.Context(), store, id)
		if err != nil {
			return err
		}
		return metadata.PlanReplacement(t.Context(), store, second.view.Cluster().Fence, row, metadata.Replacement{New: metadata.Replica{ID: second.replica, Broker: 2}})
	})
	until(t, func() error {
		if _, ok := second.replicas.Get(id); !ok {
			return errors.New("the new replica does not run yet")
		}
		return nil
	})
	if err := second.Ready(); err != nil {
		t.Errorf("it serves what it served: %v", err)
	}
	if said := fmt.Sprint(second.observed.Remarks()); !strings.Contains(said, "joining as one more") {
		t.Errorf("expected a remark on the replica that joins, found %s", said)
	}
}
