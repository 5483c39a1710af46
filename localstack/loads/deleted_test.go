//go:build loads

package loads

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/observe"
	"thermocline/localstack/faults"
	"thermocline/localstack/processes"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/storeurl"
)

// topics is how many are deleted at once.
var topics = flag.Int("topics", 5000, "topics that one request deletes")

const (
	// watched is how long producers are measured before the deletion.
	watched = 20 * time.Second
	steady  = "steady"
)

// TestTopicsAreDeletedAtOnce deletes thousands of topics beside producers: these get no
// error, their latency is told with and without, and in the end neither the shards' state
// nor the bucket has anything of the topics left.
func TestTopicsAreDeletedAtOnce(t *testing.T) {
	bucket := "file://" + t.TempDir()
	c, ctx := cluster(t, "store.url", bucket, "tiering.segment.ms", "1s", "tiering.delete.delay.ms", "2s")
	must(t, faults.CreateTopic(ctx, c, steady, 6, nil))
	const others = metadata.CoordinatorSlots + 6 // those of the internal topic, and of steady
	must(t, faults.Until(ctx, "all brokers have the partitions", func() error { return figure(c, "thermocline_partitions", others) }))
	names := manyTopics(t, ctx, c)
	must(t, faults.Until(ctx, "all records are in the store", func() error { return figure(c, "thermocline_partitions_hot", 0) }))

	acks := produceSteadily(t, ctx, c)
	wait(ctx, watched)
	without := acks.take()
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()...))
	must(t, err)
	defer cl.Close()
	begun := time.Now()
	deleted, err := patient(cl).DeleteTopics(ctx, names...)
	must(t, errors.Join(err, deleted.Error()))
	t.Logf("%d topics deleted: answered after %v", len(names), time.Since(begun).Round(time.Millisecond))
	must(t, faults.Until(ctx, "the shards have dropped their partitions", func() error { return figure(c, "thermocline_partitions", others) }))
	t.Logf("… gone from the shards' state after %v", time.Since(begun).Round(time.Millisecond))
	during := acks.take()
	must(t, reclaim(ctx, c))
	left, err := garbage(c)
	must(t, err)
	must(t, faults.Until(ctx, "their objects are gone", func() error {
		now, err := garbage(c)
		for n := range now {
			if left[n] {
				return fmt.Errorf("%v waits to be deleted", n)
			}
		}
		return err
	}))
	t.Logf("… and from the bucket after %v", time.Since(begun).Round(time.Millisecond))
	after := acks.take()
	acks.stop()
	t.Logf("acks before: %s", without)
	t.Logf("acks while the topics leave the shards: %s", during)
	t.Logf("acks while their objects leave the bucket: %s", after)

	deleted, err = patient(cl).DeleteTopics(ctx, steady)
	must(t, errors.Join(err, deleted.Error()))
	must(t, faults.Until(ctx, "the last partitions are gone", func() error { return figure(c, "thermocline_partitions", others-6) }))
	must(t, faults.Until(ctx, "the bucket has no data", func() error { return errors.Join(reclaim(ctx, c), empty(ctx, c, bucket)) }))
}

// patient is an admin client whose requests may take minutes.
func patient(cl *kgo.Client) *kadm.Client {
	adm := kadm.NewClient(cl)
	adm.SetTimeoutMillis(int32((5 * time.Minute).Milliseconds()))
	return adm
}

// manyTopics makes the topics that are to go, with a record in each.
func manyTopics(t *testing.T, ctx context.Context, c *processes.Cluster) (names []string) {
	t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()...))
	must(t, err)
	defer cl.Close()
	for i := range *topics {
		names = append(names, fmt.Sprintf("gone-%04d", i))
	}
	begun := time.Now()
	var work sync.WaitGroup
	for part := range slices.Chunk(names, (len(names)+15)/16) {
		work.Go(func() {
			for few := range slices.Chunk(part, 50) {
				made, err := patient(cl).CreateTopics(ctx, 1, -1, nil, few...)
				if err = errors.Join(err, made.Error()); err != nil {
					t.Error(err)
				}
			}
		})
	}
	work.Wait()
	t.Logf("%d topics created: %v", len(names), time.Since(begun).Round(time.Millisecond))
	var records []*kgo.Record
	for _, name := range names {
		records = append(records, &kgo.Record{Topic: name, Value: make([]byte, 1000)})
	}
	must(t, cl.ProduceSync(ctx, records...).FirstErr())
	return names
}

// acks are how long producers wait, for each record.
type acks struct {
	mu   sync.Mutex
	took []time.Duration
	stop func()
}

// latency is what acks took in a time.
type latency []time.Duration

func (l latency) String() string {
	if len(l) == 0 {
		return "none"
	}
	at := func(q float64) time.Duration { return l[int(q*float64(len(l)-1))].Round(100 * time.Microsecond) }
	return fmt.Sprintf("%d, p50 %v, p99 %v, longest %v", len(l), at(0.5), at(0.99), at(1))
}

// take returns what was measured since the last take.
func (a *acks) take() latency {
	a.mu.Lock()
	defer a.mu.Unlock()
	list := a.took
	a.took = nil
	slices.Sort(list)
	return list
}

// produceSteadily has four producers write a record every ten milliseconds each.
func produceSteadily(t *testing.T, ctx context.Context, c *processes.Cluster) *acks {
	t.Helper()
	ctx, cancel := context.WithCancel(ctx)
	var work sync.WaitGroup
	a := &acks{stop: func() { cancel(); work.Wait() }}
	t.Cleanup(a.stop)
	for range 4 {
		cl, err := kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()...), kgo.DefaultProduceTopic(steady))
		must(t, err)
		work.Go(func() {
			defer cl.Close()
			tick := time.NewTicker(10 * time.Millisecond)
			defer tick.Stop()
			for ctx.Err() == nil {
				begun := time.Now()
				err := cl.ProduceSync(ctx, kgo.SliceRecord(make([]byte, 1000))).FirstErr()
				if ctx.Err() != nil {
					return
				}
				if err != nil {
					t.Errorf("a producer got an error: %v", err)
					return
				}
				a.mu.Lock()
				a.took = append(a.took, time.Since(begun))
				a.mu.Unlock()
				<-tick.C
			}
		})
	}
	return a
}

func wait(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
}

// figure compares a metric, summed over the shards, with what every broker must tell.
func figure(c *processes.Cluster, name string, want float64) error {
	for i := range c.Brokers {
		if got, err := processes.Metric(name, c.HTTP(i)); err != nil || got != want {
			return fmt.Errorf("broker %d: %s is %v, to be %v (%v)", i+1, name, got, want, err)
		}
	}
	return nil
}

// reclaim has the space of what is deleted freed now.
func reclaim(ctx context.Context, c *processes.Cluster) error {
	var hosts []string
	for i := range c.Brokers {
		hosts = append(hosts, strings.TrimPrefix(c.HTTP(i), "http://"))
	}
	out, err := faults.CLI(ctx, binary, "scrub", "--reclaim", "--http", strings.Join(hosts, ","))
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// eachShard calls fn with what each shard has in the store.
func eachShard(c *processes.Cluster, fn func(cluster string, m *observe.ShardManifest) error) error {
	for i := range c.Brokers {
		var s observe.TieringStatus
		_, body, err := faults.Get(c.HTTP(i) + "/tiering")
		if err == nil {
			err = json.Unmarshal([]byte(body), &s)
		}
		for k := range s.Shards {
			err = errors.Join(err, fn(s.Cluster, &s.Shards[k]))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// garbage names what waits to be deleted.
func garbage(c *processes.Cluster) (map[format.Name]bool, error) {
	names := map[format.Name]bool{}
	return names, eachShard(c, func(_ string, m *observe.ShardManifest) error {
		for _, n := range m.Garbage {
			names[n] = true
		}
		return nil
	})
}

// empty: neither a shard's state nor the bucket has any record, nor anything that led to one.
func empty(ctx context.Context, c *processes.Cluster, bucket string) error {
	store, err := storeurl.Open(ctx, bucket, object.Options{})
	if err != nil {
		return err
	}
	defer object.Close(store)
	return eachShard(c, func(cluster string, m *observe.ShardManifest) error {
		if len(m.Manifest.Segments) > 0 || len(m.Garbage) > 0 {
			return fmt.Errorf("shard %d: %d segments, %d objects wait to be deleted", m.Shard, len(m.Manifest.Segments), len(m.Garbage))
		}
		for _, kind := range []format.Kind{format.KindSegment, format.KindRun, format.KindList} {
			left := ""
			prefix := fmt.Sprintf("%s%d/", format.Prefix(cluster, kind), m.Shard)
			if err := store.List(ctx, prefix, "", func(o object.Info) bool { left = o.Key; return false }); err != nil {
				return err
			}
			if left != "" {
				return fmt.Errorf("the bucket still has %s", left)
			}
		}
		return nil
	})
}
