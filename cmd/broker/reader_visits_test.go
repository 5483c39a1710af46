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
	readerAddr     string
	readersStore   *faulty.Store
}

const commutersReader = 9

// newCommuter returns once the leader has sent it to the reader.
func newCommuter(t *testing.T) *commuter {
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

	c := &commuter{t: t, topic: created.ID, readerAddr: reader.KafkaAddr(), readersStore: readersStore}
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
	return c.fetchInEpoch(from, -1)
}

// fetchRecords fetches from the reader until that has sent records.
func (c *commuter) fetchRecords(reader *kgo.Broker) {
	c.t.Helper()
	until(c.t, func() error {
		if p := c.fetch(reader); len(p.RecordBatches) == 0 {
			return fmt.Errorf("the reader has sent no records: %+v", p)
		}
		return nil
	})
}

func (c *commuter) fetchInEpoch(from *kgo.Broker, epoch int32) kmsg.FetchResponseTopicPartition {
	c.t.Helper()

	p := kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset = 2 // At 0, a report that has lost its offset would still match.
	p.PartitionMaxBytes = 1 << 20
	p.CurrentLeaderEpoch = epoch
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
	c := newCommuter(t)
	c.fetchRecords(c.reader)

	// After a change of leader, the reader sends it back once. That is no failure of the reader's.
	if p := c.fetchInEpoch(c.reader, 0); p.PreferredReadReplica < 0 {
		t.Fatalf("expected a fetch with an old epoch to be sent to the leader, found %+v", p)
	}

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

	for name, visit := range map[string]func(*commuter){
		"it cannot be reached": func(*commuter) {},
		"its responses with records break the connection": func(c *commuter) {
			cl := client(c.t, c.readerAddr)
			defer cl.Close()
			c.fetchRecords(cl.SeedBrokers()[0])
		},
		"it has lost the store": func(c *commuter) {
			c.readersStore.SetHook(func(faulty.Op) error { return object.ErrNotFound })
			c.fetch(c.reader)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCommuter(t)

			until(t, func() error {
				visit(c)
				return c.servedByLeader()
			})
		})
	}
}

func (c *commuter) servedByLeader() error {
	if p := c.fetch(c.leader); len(p.RecordBatches) == 0 {
		return fmt.Errorf("the leader has sent no records, and the consumer to %d", p.PreferredReadReplica)
	}
	return nil
}
