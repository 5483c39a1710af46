package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	apache "thermocline/localstack/kafka"
	"thermocline/localstack/processes"
	"thermocline/wal/sleep"
)

// The longest pause of any partition's writes when a broker goes. The client's name follows the first three.
const (
	rowPauseRestart  = "pause: rolling restart, "
	rowPauseKill     = "pause: a broker is killed, "
	rowPauseSilent   = "pause: a broker falls silent, "
	rowPauseTakeOver = rowPauseSilent + "until the others take its writes"

	franz = "franz-go"
	java  = "Java"
)

const (
	// calm is the time before each fault. It is above the 5 s that franz-go leaves between two Metadata requests.
	calm      = 6 * time.Second
	pollEvery = 50 * time.Millisecond
	// pausesWithin bounds all faults of one cluster.
	pausesWithin = 15 * time.Minute
)

// brokerControl ends and starts the brokers of a cluster, which are counted from 0.
type brokerControl interface {
	// Stop ends a broker, at once or in good order.
	Stop(broker int, kill bool) error
	// StartAgain returns once the broker serves.
	StartAgain(ctx context.Context, broker int) error
	// Freeze stops a broker's process without closing its connections.
	Freeze(broker int) error
	Bootstrap() []string
}

type ourBrokers struct{ *processes.Cluster }

func (c ourBrokers) Stop(broker int, kill bool) error {
	if kill {
		return c.Brokers[broker].Kill()
	}
	return c.Brokers[broker].Stop()
}

func (c ourBrokers) StartAgain(ctx context.Context, broker int) error {
	if err := c.RestartBroker(broker); err != nil {
		return err
	}
	return c.WaitReady(ctx)
}

func (c ourBrokers) Freeze(broker int) error { return c.Brokers[broker].Pause() }

type pauseRows struct{ *runner }

func (r pauseRows) measure(ctx context.Context) error {
	if !r.wantedAny(rowPauseRestart, rowPauseKill, rowPauseTakeOver) {
		return nil
	}

	var libs string
	if r.o.Peer == "kafka" {
		var err error
		if libs, err = apache.Jars(ctx, r.o.KafkaLibs); err != nil {
			return err
		}
	}

	ours, err := r.cluster(ctx, "pauses", nil)
	if err != nil {
		return err
	}
	err = joinClose(r.trial(ctx, Ours, ourBrokers{ours.ours}, libs), ours)
	if err != nil || libs == "" {
		return err
	}

	r.say("kafka is cold in these rows: they restart its brokers, and mostly measure timeouts")
	theirs, err := r.kafkaCluster(ctx, "kafka-pauses", nil)
	if err != nil {
		return err
	}
	return joinClose(r.trial(ctx, KafkaPlain, theirs.theirs, libs), theirs)
}

// pauseTrial takes the brokers of one cluster away while its writers go on.
type pauseTrial struct {
	*runner
	column  string
	brokers brokerControl
	writers []*writer
}

// trial measures one cluster. Java writes too, if libs names Kafka's jars.
func (r pauseRows) trial(ctx context.Context, column string, brokers brokerControl, libs string) error {
	seeds := brokers.Bootstrap()
	var writing sync.WaitGroup
	defer writing.Wait()
	ctx, cancel := context.WithTimeout(ctx, pausesWithin)
	defer cancel()

	if err := CreateTopic(ctx, seeds, pausesTopic, partitions); err != nil {
		return err
	}

	t := &pauseTrial{runner: r.runner, column: column, brokers: brokers}
	start := func(client string, write func(*writer) error) {
		w := &writer{client: client}
		t.writers = append(t.writers, w)
		writing.Go(func() {
			if err := write(w); err != nil {
				w.note(ack{}, err)
			}
		})
	}
	start(franz, func(w *writer) error { return w.writeWithFranz(ctx, seeds) })
	if libs != "" {
		start(java, func(w *writer) error { return w.writeWithJava(ctx, seeds, libs, r.o.Dir) })
	}

	if err := t.measureFault(ctx, rowPauseRestart, t.restartAll); err != nil {
		return err
	}
	if err := t.measureFault(ctx, rowPauseKill, t.kill); err != nil {
		return err
	}
	return t.measureFault(ctx, rowPauseSilent, t.silence)
}

// measureFault puts each writer's longest wait during a fault into a row.
func (t *pauseTrial) measureFault(ctx context.Context, row string, fault func(context.Context) error) error {
	if err := t.settle(ctx); err != nil {
		return err
	}

	began := time.Now()
	if err := fault(ctx); err != nil {
		return fmt.Errorf("%s%w", row, err)
	}

	for _, w := range t.writers {
		longest, _, err := w.since(began)
		if err != nil {
			return err
		}
		t.put(t.column, row+w.client, "s", longest.Seconds(), false)
	}
	return nil
}

func (t *pauseTrial) awaitWrites(ctx context.Context) error {
	for _, w := range t.writers {
		if err := w.awaitWrites(ctx); err != nil {
			return err
		}
	}
	return nil
}

// settle waits until all replicas are in sync, each broker leads its share, and the clients have calmed down.
func (t *pauseTrial) settle(ctx context.Context) error {
	seeds := t.brokers.Bootstrap()
	admin, err := kadm.NewOptClient(kgo.SeedBrokers(seeds...), kgo.MetadataMinAge(pollEvery))
	if err != nil {
		return err
	}
	defer admin.Close()

	for !leadersAreHome(ctx, admin) {
		if !sleep.For(ctx, time.Second) {
			return fmt.Errorf("bench: waiting for the leaders to be spread: %w", ctx.Err())
		}
	}

	if err := t.awaitWrites(ctx); err != nil {
		return err
	}
	sleep.For(ctx, calm)
	return ctx.Err()
}

// leadersAreHome tells whether all replicas are in sync and the preferred ones lead. If not, it asks
// for that: Kafka would wait five minutes.
func leadersAreHome(ctx context.Context, admin *kadm.Client) bool {
	topics, err := admin.ListTopics(ctx, pausesTopic)
	if err != nil {
		return false
	}

	all := topics[pausesTopic].Partitions.Sorted()
	unsettled := slices.ContainsFunc(all, func(p kadm.PartitionDetail) bool {
		return p.Err != nil || len(p.ISR) < len(p.Replicas) || p.Leader != p.Replicas[0]
	})
	if unsettled {
		_, _ = admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, topics.TopicsSet()) // The next call tells.
	}
	return len(all) == partitions && !unsettled
}

func (t *pauseTrial) restartAll(ctx context.Context) error {
	for broker := range t.brokers.Bootstrap() {
		if err := t.brokers.Stop(broker, false); err != nil {
			return err
		}
		if err := t.brokers.StartAgain(ctx, broker); err != nil {
			return err
		}
		if err := t.settle(ctx); err != nil {
			return err
		}
	}
	return nil
}

// kill leaves the broker dead until the others have taken over.
func (t *pauseTrial) kill(ctx context.Context) error {
	const victim = 0

	if err := t.brokers.Stop(victim, true); err != nil {
		return err
	}
	if err := t.awaitWrites(ctx); err != nil {
		return err
	}
	return t.brokers.StartAgain(ctx, victim)
}

// silence freezes a broker. The writers wait for their own time-outs then, so new clients find out when the
// cluster itself has recovered.
func (t *pauseTrial) silence(ctx context.Context) error {
	const victim = 1
	others := slices.Delete(t.brokers.Bootstrap(), victim, victim+1)

	if err := t.brokers.Freeze(victim); err != nil {
		return err
	}
	began := time.Now()
	for ctx.Err() == nil && writeEverywhere(ctx, others) != nil {
		sleep.For(ctx, pollEvery)
	}
	t.put(t.column, rowPauseTakeOver, "s", time.Since(began).Seconds(), false)

	return errors.Join(t.awaitWrites(ctx), t.brokers.Stop(victim, true))
}

// writeEverywhere has a new client write to each partition, and gives up soon.
func writeEverywhere(ctx context.Context, seeds []string) error {
	const patience = 300 * time.Millisecond

	cl, err := kgo.NewClient(kgo.SeedBrokers(seeds...), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DisableIdempotentWrite())
	if err != nil {
		return err
	}
	defer cl.Close()

	results := make(chan error, partitions)
	for p := range int32(partitions) {
		cl.Produce(ctx, &kgo.Record{Topic: pausesTopic, Partition: p}, func(_ *kgo.Record, err error) { results <- err })
	}

	deadline := time.After(patience)
	for range partitions {
		select {
		case err := <-results:
			if err != nil {
				return err
			}
		case <-deadline:
			return context.DeadlineExceeded
		}
	}
	return nil
}
