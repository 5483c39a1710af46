package broker

import (
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/partition"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/metadata/settings"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
)

// commuter is a consumer of a topic with a drift that never advances. It goes back and forth between its leader and a reader.
type commuter struct {
	t              *testing.T
	topic          [16]byte
	leader, reader *kgo.Broker
}

const commutersReader = 9

// newCommuter returns once the leader has sent it to the reader. The reader's cold reads end with storeErr.
func newCommuter(t *testing.T, storeErr error) *commuter {
	objects := memory.New(memory.Options{})
	brokers, _ := together(t, metadatamemory.New(), objects)
	admin := kadm.NewClient(client(t, brokers[0].KafkaAddr()))
	created, err := admin.CreateTopic(t.Context(), 1, -1, map[string]*string{settings.ReplayMaxDrift: new("1000")}, "t")
	if err != nil {
		t.Fatal(err)
	}
	write(t.Context(), t, brokers[0], "t", 1, 5, "old")

	var leader *Broker
	until(t, func() error {
		for _, b := range brokers {
			for _, r := range b.replicas.Led() {
				if v, found := r.State().View(partition.Key{Topic: [16]byte(created.ID)}); found && v.TieredEnd > 0 {
					leader = b
					return nil
				}
			}
		}
		return errors.New("the records are not in the store yet")
	})

	readersStore := faulty.New(objects, 1)
	reader, err := Start(t.Context(), Options{
		Config:   brokerConfig(t, commutersReader, 3, "role", "reader", "store.url", "file:///unused", "broker.rack", "r"),
		Metadata: leader.store, Uploads: objects, Cold: readersStore, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = reader.Close() })
	readersStore.SetHook(func(faulty.Op) error { return storeErr })

	c := &commuter{t: t, topic: created.ID}
	c.leader = client(t, leader.KafkaAddr()).SeedBrokers()[0]
	c.reader = client(t, reader.KafkaAddr()).SeedBrokers()[0]
	until(t, func() error {
		if to := c.fetch(c.leader).PreferredReadReplica; to != commutersReader {
			return fmt.Errorf("the consumer is sent to %d", to)
		}
		return nil
	})
	return c
}

func (c *commuter) fetch(from *kgo.Broker) kmsg.FetchResponseTopicPartition {
	c.t.Helper()

	p := kmsg.NewFetchRequestTopicPartition()
	p.PartitionMaxBytes = 1 << 20
	req := kmsg.NewPtrFetchRequest()
	req.Rack, req.MaxWaitMillis, req.MinBytes = "r", 100, 1
	req.Topics = []kmsg.FetchRequestTopic{{Topic: "t", TopicID: c.topic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}

	resp, err := req.RequestWith(c.t.Context(), from)
	if err != nil {
		c.t.Fatal(err)
	}
	return resp.Topics[0].Partitions[0]
}

// A partition that is held back comes to its leader with the same offset after each rebalance. Served there, it would be out of step.
func TestAConsumerThatHasBeenAtTheReaderIsSentThereAgain(t *testing.T) {
	t.Parallel()
	c := newCommuter(t, nil)

	// Without a report, the leader gives up after two returns that are half a second apart.
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for i := range 4 {
		c.fetch(c.reader)
		<-tick.C
		if to := c.fetch(c.leader).PreferredReadReplica; to != commutersReader {
			t.Fatalf("return %d: expected the consumer to be sent to the reader, found %d", i, to)
		}
	}
}

func TestADriftKeepsNoConsumerAtAReaderThatCannotServeIt(t *testing.T) {
	t.Parallel()

	for name, arrives := range map[string]bool{"it cannot be reached": false, "it has lost the store": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCommuter(t, object.ErrNotFound)

			until(t, func() error {
				if arrives {
					c.fetch(c.reader)
				}
				if p := c.fetch(c.leader); len(p.RecordBatches) == 0 {
					return fmt.Errorf("the leader has sent no records, and the consumer to %d", p.PreferredReadReplica)
				}
				return nil
			})
		})
	}
}
