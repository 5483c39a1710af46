package broker

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// TestCompaction: of a compacted topic in a running cluster the newest record of each
// key is left, at its offset.
func TestCompaction(t *testing.T) {
	t.Parallel()
	brokers := startBrokers(t, 3, "log.cleaner.backoff.ms", "100ms")
	cl, err := kgo.NewClient(kgo.SeedBrokers(brokers[0].KafkaAddr()), kgo.DefaultProduceTopic("table"))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	text := func(s string) *string { return &s }
	if _, err := kadm.NewClient(cl).CreateTopic(t.Context(), 1, 3, map[string]*string{
		"cleanup.policy": text("compact"), "min.cleanable.dirty.ratio": text("0.1"), "max.compaction.lag.ms": text("300"),
	}, "table"); err != nil {
		t.Fatal(err)
	}
	const keys = 50
	want, last := map[int64]string{}, int64(0)
	for i := range 40 {
		var records []*kgo.Record
		for k := range keys {
			if k%(i%7+1) == 0 || i == 20 {
				records = append(records, kgo.KeySliceRecord(fmt.Append(nil, k), fmt.Append(nil, i)))
			}
		}
		if err := cl.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
			t.Fatal(err)
		}
		for _, r := range records {
			for offset, key := range want {
				if key == string(r.Key) {
					delete(want, offset)
				}
			}
			want[r.Offset], last = string(r.Key), max(last, r.Offset)
		}
	}
	until(t, func() error {
		records, err := readUpTo(t, brokers[0], "table", last)
		if err != nil {
			return err
		}
		found := 0
		for _, r := range records {
			if want[r.Offset] == string(r.Key) {
				found++
			}
		}
		if found != keys {
			t.Fatalf("expected %d keys, found %d", keys, found)
		}
		if len(records) != keys {
			return fmt.Errorf("%d records are left of %d keys", len(records), keys)
		}
		return nil
	})
}

// readUpTo reads partition 0 of a topic from its start up to a record that is there.
func readUpTo(t *testing.T, b *Broker, topic string, last int64) (log []*kgo.Record, err error) {
	reader, err := kgo.NewClient(kgo.SeedBrokers(b.KafkaAddr()), kgo.ConsumeTopics(topic))
	if err != nil {
		return nil, err
	}
	defer reader.Close()
	for len(log) == 0 || log[len(log)-1].Offset < last {
		fetches := reader.PollFetches(t.Context())
		if err := fetches.Err(); err != nil {
			return nil, err
		}
		log = append(log, fetches.Records()...)
	}
	return log, nil
}

// TestCompactAndDelete: a topic with both policies loses what is too old, the newest
// record of a key too, and of the others the newest is left. What compaction has
// left ages as well.
func TestCompactAndDelete(t *testing.T) {
	t.Parallel()
	brokers := startBrokers(t, 3, "log.cleaner.backoff.ms", "100ms", "log.retention.check.interval.ms", "200ms")
	cl, err := kgo.NewClient(kgo.SeedBrokers(brokers[0].KafkaAddr()), kgo.DefaultProduceTopic("windows"))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	admin := kadm.NewClient(cl)
	text := func(s string) *string { return &s }
	if _, err := admin.CreateTopic(t.Context(), 1, 3, map[string]*string{
		"cleanup.policy": text("compact,delete"), "retention.ms": text("3600000"), "min.cleanable.dirty.ratio": text("0.1"), "max.compaction.lag.ms": text("300"),
	}, "windows"); err != nil {
		t.Fatal(err)
	}
	const keys, rounds = 20, 10
	write := func(name string, age time.Duration) (last []*kgo.Record) {
		t.Helper()
		for i := range rounds {
			last = nil
			for k := range keys {
				last = append(last, &kgo.Record{Key: fmt.Append(nil, name, k), Value: fmt.Append(nil, i), Timestamp: time.Now().Add(-age)})
			}
			if err := cl.ProduceSync(t.Context(), last...).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		return last
	}
	old := write("old", 2*time.Hour)
	young := write("young", 0)
	first, last := young[0].Offset, young[keys-1].Offset
	until(t, func() error {
		log, err := readUpTo(t, brokers[0], "windows", last)
		if err != nil {
			return err
		}
		if tail := log[max(0, len(log)-keys):]; tail[0].Offset != first || len(tail) != keys {
			t.Fatalf("the newest records begin at %d, found %d from %d", first, len(tail), tail[0].Offset)
		}
		if len(log) != keys {
			return fmt.Errorf("%d records are left of %d keys", len(log), keys)
		}
		return nil
	})
	starts := func(at int64) func() error {
		return func() error {
			starts, err := admin.ListStartOffsets(t.Context(), "windows")
			if o, ok := starts.Lookup("windows", 0); err != nil || !ok || o.Err != nil || o.Offset < at {
				return fmt.Errorf("expected the log to begin at %d, found %+v, %v", at, o, err)
			}
			return nil
		}
	}
	until(t, starts(old[keys-1].Offset+1))
	if _, err := admin.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Op: kadm.SetConfig, Name: "retention.ms", Value: text("1")}}, "windows"); err != nil {
		t.Fatal(err)
	}
	until(t, starts(last+1))
}
