package bench

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	apache "thermocline/localstack/kafka"
	"thermocline/wal/sleep"
)

// sharedKafka is the Apache Kafka of a run. Warming it up takes minutes, so one cluster serves all
// rows without TLS, and then another one all rows with it.
type sharedKafka struct {
	r *runner
	// running is nil until a row needs Kafka.
	running *target
	secure  bool

	// counted is Kafka's processor time during the runs that its latest figures come from.
	counted jvmTime
	// discarded is how long the other runs of that workload have taken.
	discarded time.Duration
}

// open returns the cluster without topics and with a first warm-up behind it. Closing the target
// only deletes its topics.
func (k *sharedKafka) open(ctx context.Context, secure bool) (*target, error) {
	if k.running == nil || k.secure != secure {
		if err := k.start(ctx, secure); err != nil {
			return nil, errors.Join(err, k.stop())
		}
	}

	t := *k.running
	t.close = func() error { return k.deleteTopics(ctx) }
	return &t, k.deleteTopics(ctx)
}

func (k *sharedKafka) start(ctx context.Context, secure bool) (err error) {
	if err := k.stop(); err != nil {
		return err
	}
	if _, err := apache.Jars(ctx, k.r.o.KafkaLibs); err != nil { // A download is no part of the start.
		return err
	}

	began := time.Now()
	k.secure = secure
	if secure {
		k.running, err = secureRows{k.r}.start(ctx, KafkaPlain)
	} else {
		k.running, err = k.r.kafkaCluster(ctx, "kafka", nil)
	}
	if err != nil {
		return err
	}

	if !secure {
		within, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		if err := k.r.started(within, k.running, began); err != nil {
			return err
		}
	}
	return k.warmUp(ctx, gentleLoad(ctx), k.running)
}

// stop ends the cluster, if one runs.
func (k *sharedKafka) stop() error {
	t := k.running
	*k = sharedKafka{r: k.r}
	if t == nil {
		return nil
	}
	return t.close()
}

// beside calls rows with Kafka and ours, or with ours alone in a run without a peer. It closes both.
func (k *sharedKafka) beside(ctx context.Context, secure bool, ours func() (*target, error), rows func([]*target) error) (err error) {
	var targets []*target
	defer func() {
		for _, t := range targets {
			err = joinClose(err, t)
		}
	}()

	// Kafka comes first, so that our brokers do not take from its warm-up.
	starts := []func() (*target, error){ours}
	if k.r.o.Peer == "kafka" {
		theirs := func() (*target, error) { return k.open(ctx, secure) }
		starts = slices.Insert(starts, 0, theirs)
	}

	for _, start := range starts {
		t, err := start()
		if err != nil {
			return err
		}
		targets = append(targets, t)

		if err := k.r.settled(ctx, t.seeds); err != nil {
			return err
		}
	}
	return rows(targets)
}

// withFsync makes the open cluster sync every write while rows runs. Kafka takes that up without a restart.
func (k *sharedKafka) withFsync(ctx context.Context, rows func() error) error {
	admin, err := kadm.NewOptClient(kgo.SeedBrokers(k.running.seeds...))
	if err != nil {
		return err
	}
	defer admin.Close()

	alter := func(op kadm.IncrementalOp) error {
		const setting = "log.flush.interval.messages"
		responses, err := admin.AlterBrokerConfigs(ctx, []kadm.AlterConfig{{Op: op, Name: setting, Value: new("1")}})
		for _, response := range responses {
			err = errors.Join(err, response.Err)
		}
		if err != nil {
			return fmt.Errorf("bench: changing Kafka's %s: %w", setting, err)
		}
		return nil
	}

	if err := alter(kadm.SetConfig); err != nil {
		return err
	}
	return errors.Join(rows(), alter(kadm.DeleteConfig))
}

// deleteTopics returns once their files are gone, so that they take neither room nor time from what follows.
func (k *sharedKafka) deleteTopics(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()

	admin, err := kadm.NewOptClient(kgo.SeedBrokers(k.running.seeds...), kgo.RequestTimeoutOverhead(time.Minute))
	if err != nil {
		return err
	}
	defer admin.Close()

	topics, err := admin.ListTopics(ctx)
	if err == nil && len(topics) > 0 {
		var deleted kadm.DeleteTopicResponses
		deleted, err = admin.DeleteTopics(ctx, topics.Names()...)
		err = errors.Join(err, deleted.Error())
	}
	if err != nil {
		return fmt.Errorf("bench: deleting Kafka's topics: %w", err)
	}

	for {
		left := k.partitionBytes()
		if len(left) == 0 {
			return nil
		}
		if !sleep.For(ctx, 250*time.Millisecond) {
			first := slices.Min(slices.Collect(maps.Keys(left)))
			return fmt.Errorf("bench: expected Kafka to remove its deleted partitions, found %d, such as %s: %w", len(left), first, ctx.Err())
		}
	}
}

// partitionBytes returns the size of each replica's folder, but for those of Kafka's internal topics.
func (k *sharedKafka) partitionBytes() map[string]int64 {
	sizes := map[string]int64{}
	for broker := range k.running.seeds {
		segments, _ := filepath.Glob(filepath.Join(k.running.theirs.LogDir(broker), "*", "*.log")) // The pattern is valid.
		for _, segment := range segments {
			folder := filepath.Dir(segment)
			info, err := os.Stat(segment)
			if err == nil && !strings.HasPrefix(filepath.Base(folder), "__") {
				sizes[folder] += info.Size()
			}
		}
	}
	return sizes
}

// Kafka is idle while its three brokers together take less of a core than idleCores.
const (
	idleCores  = 0.1
	idleWithin = 30 * time.Second
)

// awaitIdle lets Kafka finish what its last load has left: dirty pages, compilations and deletions.
func (k *sharedKafka) awaitIdle(ctx context.Context) error {
	if err := k.r.writeBack(ctx); err != nil {
		return err
	}

	for began := time.Now(); ctx.Err() == nil; {
		spent, err := k.watch(func() error {
			sleep.For(ctx, 500*time.Millisecond)
			return nil
		})
		if err != nil || spent.cores() < idleCores {
			return err
		}

		if time.Since(began) > idleWithin {
			k.r.say("kafka is not idle after %v: it takes %.2f cores", idleWithin, spent.cores())
			return nil
		}
	}
	return ctx.Err()
}
