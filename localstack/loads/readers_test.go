//go:build loads

package loads

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/faults"
	"thermocline/localstack/processes"
)

// Each reader has one slow connection to the store, so that ten fit on a small machine.
const (
	readerLink  = "?latency=30ms&bandwidth=4MB&connections=1"
	readerRack  = "analysts"
	firstReader = 11

	replayPartitions, replayRecords, replayBytes = 10, 2400, 64_000 // records of each; bytes of each
)

// TestTenReaders: one consumer replays while readers are added, from one to ten, another while
// they are killed. Each gets each record once and in order, and every reader has its share of the work.
func TestTenReaders(t *testing.T) {
	url := "file://" + t.TempDir()
	c, ctx := cluster(t, "store.url", url)
	fillStore(t, ctx, c)
	readers := map[int32]*processes.Reader{}
	grow := func(to int) {
		for node := firstReader + len(readers); len(readers) < to; node++ {
			r, err := c.StartReader(ctx, node, readerRack, "store.url", url+readerLink, "cold.connections", "1", "cold.cache.bytes", "64MiB")
			must(t, err)
			t.Cleanup(func() { must(t, r.Kill()) })
			readers[int32(node)] = r
		}
	}
	grow(1)
	must(t, faults.Until(ctx, "every broker sends consumers to the reader", func() error {
		_, body, err := faults.Get(readers[firstReader].HTTP + "/readyz")
		if err == nil && body != "ready\n" {
			err = errors.New(body)
		}
		return err
	}))
	growing, stop := context.WithCancel(ctx)
	defer stop()
	r := startReplay(t, growing, c)
	for _, n := range []int{1, 2, 5, 10} {
		grow(n)
		r.measure(t, ctx, readers)
	}
	stop()
	r = startReplay(t, ctx, c)
	for _, i := range rand.Perm(len(readers))[:5] {
		node := int32(firstReader + i)
		wait(ctx, rand.N(2*time.Second))
		must(t, readers[node].Kill())
		delete(readers, node)
	}
	r.measure(t, ctx, readers)
	for _, reader := range readers {
		must(t, reader.Kill())
	}
	must(t, faults.Until(ctx, "the leaders serve the rest", func() error {
		if n := r.records.Load(); n != replayPartitions*replayRecords {
			return fmt.Errorf("%d records", n)
		}
		return nil
	}))
}

// fillStore writes the topic, and brings it into the store.
func fillStore(t *testing.T, ctx context.Context, c *processes.Cluster) {
	must(t, faults.CreateTopic(ctx, c, "replayed", replayPartitions, nil))
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedRecords(500))
	must(t, err)
	defer cl.Close()
	value := make([]byte, replayBytes)
	for n := range int32(replayPartitions * replayRecords) {
		cl.Produce(ctx, &kgo.Record{Topic: "replayed", Partition: n % replayPartitions, Value: value}, func(_ *kgo.Record, err error) {
			if err != nil {
				t.Error(err)
			}
		})
	}
	must(t, cl.Flush(ctx))
	_, err = processes.Command(ctx, binary, "topic", "roll", "replayed", "--wait", "-b", c.Bootstrap()[0])
	must(t, err)
}

// replay is a consumer with default settings in the readers' rack.
type replay struct {
	records atomic.Int64

	mu          sync.Mutex
	last        map[int32]int32 // by partition: the port that has sent its newest batch
	fromWriters int             // bytes
}

func startReplay(t *testing.T, ctx context.Context, c *processes.Cluster) *replay {
	r := &replay{last: map[int32]int32{}}
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()...), kgo.ConsumeTopics("replayed"), kgo.Rack(readerRack), kgo.WithHooks(r))
	must(t, err)
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() {
		defer cl.Close()
		var next [replayPartitions]int64
		for fetches := cl.PollFetches(ctx); ctx.Err() == nil; fetches = cl.PollFetches(ctx) {
			if err := fetches.Err(); err != nil {
				t.Error(err)
			}
			fetches.EachRecord(func(rec *kgo.Record) {
				if rec.Offset != next[rec.Partition] {
					t.Errorf("partition %d: expected offset %d, found %d", rec.Partition, next[rec.Partition], rec.Offset)
				}
				next[rec.Partition] = rec.Offset + 1
				r.records.Add(1)
			})
		}
	})
	return r
}

// OnFetchBatchRead implements kgo.HookFetchBatchRead.
func (r *replay) OnFetchBatchRead(from kgo.BrokerMetadata, _ string, partition int32, m kgo.FetchBatchMetrics) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.last[partition] = from.Port; from.NodeID < firstReader {
		r.fromWriters += m.UncompressedBytes
	}
}

// measure waits until the readers have equal shares of the partitions, and tells the rate then.
func (r *replay) measure(t *testing.T, ctx context.Context, readers map[int32]*processes.Reader) {
	const lasts = 8 * time.Second
	start := time.Now()
	within, cancel := context.WithTimeout(ctx, 45*time.Second)
	defer cancel()
	must(t, faults.Until(within, "the readers have equal shares", func() error {
		r.mu.Lock()
		defer r.mu.Unlock()
		shares := map[string]int{}
		for _, port := range r.last {
			shares[fmt.Sprint("127.0.0.1:", port)]++
		}
		for _, reader := range readers {
			if len(readers) > 1 && shares[reader.Kafka] != replayPartitions/len(readers) || shares[reader.Kafka] == 0 {
				return fmt.Errorf("%s at %s: %v; the writers have sent %d bytes", reader.Name, reader.Kafka, shares, r.fromWriters)
			}
		}
		return nil
	}))
	settled, before := time.Since(start), r.records.Load()
	wait(ctx, lasts)
	rate := float64((r.records.Load()-before)*replayBytes) / 1e6 / lasts.Seconds()
	r.mu.Lock()
	defer r.mu.Unlock()
	t.Logf("readers %v: equal shares after %.1f s, then %.1f MB/s, %.2f for each; the writers have sent %d MB so far",
		slices.Sorted(maps.Keys(readers)), settled.Seconds(), rate, rate/float64(len(readers)), r.fromWriters/1e6)
}
