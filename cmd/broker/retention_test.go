package broker

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Retention moves log starts in a running cluster: by time, by size, in the tail and
// in the store, and as soon as a topic's settings change.
func TestRetention(t *testing.T) {
	t.Parallel()
	brokers := startBrokers(t, 3, "log.retention.check.interval.ms", "200ms")
	cl, err := kgo.NewClient(kgo.SeedBrokers(brokers[0].KafkaAddr()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	admin := kadm.NewClient(cl)
	ctx := t.Context()
	text := func(s string) *string { return &s }
	create := func(topic string, configs map[string]*string) {
		t.Helper()
		if _, err := admin.CreateTopic(ctx, 1, 3, configs, topic); err != nil {
			t.Fatal(err)
		}
	}
	write := func(topic string, n int, age time.Duration) {
		t.Helper()
		for i := range n { // one batch each
			r := &kgo.Record{Topic: topic, Key: []byte{1}, Value: make([]byte, 1000), Timestamp: time.Now().Add(-age)}
			if err := cl.ProduceSync(ctx, r).FirstErr(); err != nil {
				t.Fatalf("record %d: %v", i, err)
			}
		}
	}
	begins := func(topic string, at int64) func() error {
		return func() error {
			starts, err := admin.ListStartOffsets(ctx, topic)
			if o, ok := starts.Lookup(topic, 0); err != nil || !ok || o.Offset != at {
				return fmt.Errorf("%s: expected the log to begin at %d, found %+v, %v", topic, at, o, err)
			}
			return nil
		}
	}
	tiered := func(topic string) {
		t.Helper()
		until(t, func() error {
			for _, o := range brokers[0].replicas.All() {
				for _, b := range o.State().Partitions(0, 100, nil) {
					if b.Topic == topic && b.LogEnd > 0 && b.TieredEnd == b.LogEnd {
						return nil
					}
				}
			}
			return fmt.Errorf("%s is not in the store", topic)
		})
	}

	create("by-time", map[string]*string{"retention.ms": text("3600000")})
	write("by-time", 5, 2*time.Hour)
	write("by-time", 5, 0)
	until(t, begins("by-time", 5))
	create("by-size", map[string]*string{"retention.bytes": text("-1")})
	write("by-size", 5, 0)
	tiered("by-size")
	write("by-size", 5, 0)
	tiered("by-size")
	create("kept", map[string]*string{"cleanup.policy": text("compact"), "retention.ms": text("1")})
	write("kept", 1, time.Hour)
	if _, err := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Op: kadm.SetConfig, Name: "retention.bytes", Value: text("4500")}}, "by-size"); err != nil {
		t.Fatal(err)
	}
	until(t, func() error {
		starts, err := admin.ListStartOffsets(ctx, "by-size")
		// Whole extents go: how many of the records share one is up to the sealer.
		if o, _ := starts.Lookup("by-size", 0); err != nil || o.Offset < 1 || o.Offset > 5 {
			return fmt.Errorf("by-size begins at %+v, %v", o, err)
		}
		return nil
	})
	if _, err := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Op: kadm.SetConfig, Name: "retention.ms", Value: text("1")}}, "by-time", "by-size"); err != nil {
		t.Fatal(err)
	}
	until(t, begins("by-time", 10))
	until(t, begins("by-size", 10))
	if err := begins("kept", 0)(); err != nil {
		t.Error(err)
	}
}
