package faults_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/faults"
)

// TestCompactedTopic writes a few hundred keys again and again, deletes some, and
// kills a leader meanwhile. Once it is calm, a consumer gets the newest record of each
// key and nothing else: that is what tables, connectors and registries live on.
func TestCompactedTopic(t *testing.T) {
	t.Parallel()
	const partitions, keys = 6, 300
	c, ctx := cluster(t, map[string]string{
		"tiering.segment.bytes": "64KiB", "tiering.segment.ms": "200ms", "log.cleaner.backoff.ms": "100",
	})
	must(t, faults.CreateTopic(ctx, c, "table", partitions, map[string]string{
		"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.1", "max.compaction.lag.ms": "500", "compression.type": "producer",
	}))
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()...), kgo.DefaultProduceTopic("table"))
	must(t, err)
	defer cl.Close()
	newest := map[string]*kgo.Record{}
	write := func(n int) {
		rng := rand.New(rand.NewPCG(uint64(n), uint64(len(newest))))
		for range n / 100 {
			var records []*kgo.Record
			for range 100 {
				r := &kgo.Record{Key: fmt.Appendf(nil, "key %d", rng.IntN(keys))}
				if rng.IntN(5) > 0 {
					r.Value = []byte(strings.Repeat(fmt.Sprint(rng.Uint32(), " "), 1+rng.IntN(40)))
				}
				records = append(records, r)
			}
			must(t, cl.ProduceSync(ctx, records...).FirstErr())
			for _, r := range records {
				if old := newest[string(r.Key)]; old == nil || r.Offset > old.Offset {
					newest[string(r.Key)] = r
				}
			}
		}
	}
	write(10_000)
	leaders, err := faults.Leaders(ctx, c, "table", nil)
	must(t, err)
	killed := faults.Busiest(leaders)
	must(t, c.Brokers[killed].Kill())
	write(10_000)
	must(t, faults.Restart(ctx, c, killed))
	write(2_000)
	must(t, faults.Until(ctx, "the newest record of each key is alone", func() error {
		log, err := readTable(ctx, c.Bootstrap())
		if err != nil {
			return err // leaders go back to the broker that was killed
		}
		left := map[string]*kgo.Record{}
		for _, r := range log {
			left[string(r.Key)] = r
		}
		for key, want := range newest { // at no time may one be missing
			if r := left[key]; r == nil || r.Offset != want.Offset || r.Partition != want.Partition || !bytes.Equal(r.Value, want.Value) || (r.Value == nil) != (want.Value == nil) {
				t.Fatalf("%s: expected %d/%d %q, found %+v", key, want.Partition, want.Offset, want.Value, r)
			}
		}
		if len(log) != len(newest) {
			return fmt.Errorf("%d records for %d keys", len(log), len(newest))
		}
		return nil
	}))
}

// readTable reads the topic whole. The last record of a partition is the newest of
// its key, and so is always there.
func readTable(ctx context.Context, bootstrap []string) (log []*kgo.Record, err error) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(bootstrap...), kgo.ConsumeTopics("table"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	ends, err := kadm.NewClient(cl).ListEndOffsets(ctx, "table")
	if err = errors.Join(err, ends.Error()); err != nil {
		return nil, err
	}
	left := 0
	ends.Each(func(o kadm.ListedOffset) {
		if o.Offset > 0 {
			left++
		}
	})
	for left > 0 {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return nil, err
		}
		fetches.EachRecord(func(r *kgo.Record) {
			log = append(log, r)
			if end, _ := ends.Lookup("table", r.Partition); r.Offset == end.Offset-1 {
				left--
			}
		})
	}
	return log, nil
}
