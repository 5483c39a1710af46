package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/cli"
	"thermocline/ingest/replay"
	"thermocline/metadata/settings"
	"thermocline/tiering/object"
	"thermocline/wal/batch"
)

const (
	// returnBytes are on their way into the cluster at most.
	returnBytes = 64 << 20
	// returnBatch is below what a broker takes by default.
	returnBatch = 1 << 20
)

// restoreTopic brings one topic back into a cluster that runs: it reads it as replay does,
// and publishes it anew, with partitions, timestamps, keys and headers. at is the time to
// go back to; zero: the newest that the bucket knows of.
func restoreTopic(cmd *cobra.Command, c *cli.Cluster, store object.Store, name string, at time.Time, dryRun bool) error {
	ctx, said := cmd.Context(), cmd.ErrOrStderr()
	var topic *replay.Topic
	var err error
	if at.IsZero() {
		topic, at, err = replay.FindDeleted(ctx, store, name)
	}
	if topic == nil && (err == nil || errors.Is(err, replay.ErrNoTopic)) { // at a time, or too new for a cut
		topic, err = replay.Find(ctx, store, name, at)
	}
	if err != nil {
		return err
	}
	if !at.IsZero() {
		fmt.Fprintf(said, "topic %s as it was at %s\n", cli.Shown(name), clock(at))
	}
	if dryRun {
		for _, p := range topic.Partitions {
			fmt.Fprintf(cmd.OutOrStdout(), "%s/%d  offsets %d to %d would return\n", cli.Shown(name), p.Number, p.LogStart, p.TieredEnd-1)
		}
		return tellLost(said, topic, nil)
	}
	cl, err := c.Client(ctx, kgo.DefaultProduceTopic(name), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MaxBufferedBytes(returnBytes), kgo.ProducerBatchMaxBytes(returnBatch), kgo.ProducerBatchCompression(kgo.ZstdCompression()))
	if err != nil {
		return err
	}
	defer cl.Close()
	if err := emptyTopic(ctx, kadm.NewClient(cl), topic); err != nil {
		return err
	}
	run := replay.New(store, topic, replay.Options{From: replay.Always, To: replay.Forever, ReadCommitted: true})
	stop := cli.ReportProgress(said, replayProgress(run, time.Now()))
	back := &returned{client: cl, moves: map[int32]*offsetMove{}}
	err = run.Run(ctx, back.sink)
	stop()
	if err = errors.Join(err, cl.Flush(ctx), back.failure()); err != nil {
		return fmt.Errorf("topic %s is back in part alone: delete it before you try again: %w", cli.Shown(name), err)
	}
	back.print(cmd.OutOrStdout(), name)
	return tellLost(said, topic, run.Lost())
}

// emptyTopic makes the topic as it was. One that is there must be empty: records would
// come twice.
func emptyTopic(ctx context.Context, adm *kadm.Client, t *replay.Topic) error {
	configs := map[string]*string{}
	for k, v := range t.Config {
		configs[k] = &v
	}
	delete(configs, settings.MirrorOf) // its records come from a producer now
	partitions := t.Partitions[len(t.Partitions)-1].Number + 1
	_, err := adm.CreateTopic(ctx, partitions, -1, configs, t.Name)
	if !errors.Is(err, kerr.TopicAlreadyExists) {
		return cli.Refused(err, "")
	}
	ends, err := listOffsets(ctx, func() (kadm.ListedOffsets, error) { return adm.ListEndOffsets(ctx, t.Name) })
	if err != nil {
		return err
	}
	if len(ends[t.Name]) < int(partitions) {
		return fmt.Errorf("topic %s exists with %d partitions, and had %d: delete it first", cli.Shown(t.Name), len(ends[t.Name]), partitions)
	}
	for _, p := range ends[t.Name] {
		if p.Offset > 0 {
			return fmt.Errorf("topic %s exists and has records: delete it first, or read what it had with thermocline replay", cli.Shown(t.Name))
		}
	}
	return nil
}

// offsetMove is how the offsets of a partition have changed.
type offsetMove struct {
	records           int64
	oldFirst, oldLast int64
	newFirst, newLast int64
}

// returned publishes records and notes where they have come.
type returned struct {
	client *kgo.Client
	mu     sync.Mutex
	moves  map[int32]*offsetMove
	err    error // the first
}

func (b *returned) failure() error { b.mu.Lock(); defer b.mu.Unlock(); return b.err }

func (b *returned) sink(partition int32) (replay.Sink, func() error) {
	return func(offset int64, r *batch.Record) error {
		record := &kgo.Record{Partition: partition, Timestamp: time.UnixMilli(r.Timestamp), Key: owned(r.Key), Value: owned(r.Value)}
		for _, h := range r.Headers {
			record.Headers = append(record.Headers, kgo.RecordHeader{Key: string(h.Key), Value: owned(h.Value)})
		}
		b.client.Produce(context.Background(), record, func(r *kgo.Record, err error) { b.note(r, offset, err) }) // waits while much is on its way
		return b.failure()
	}, func() error { return nil }
}

// owned is a copy; nil stays nil.
func owned(p []byte) []byte {
	if p == nil {
		return nil
	}
	return append([]byte{}, p...)
}

// note is called in the order of each partition.
func (b *returned) note(r *kgo.Record, old int64, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err != nil {
		b.err = cmp.Or(b.err, cli.Refused(err, ""))
		return
	}
	m := b.moves[r.Partition]
	if m == nil {
		m = &offsetMove{oldFirst: old, newFirst: r.Offset}
		b.moves[r.Partition] = m
	}
	m.records++
	m.oldLast, m.newLast = old, r.Offset
}

// print says how old offsets map to new ones.
func (b *returned) print(out io.Writer, topic string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	var numbers []int32
	for n := range b.moves {
		numbers = append(numbers, n)
	}
	slices.Sort(numbers)
	for _, n := range numbers {
		m := b.moves[n]
		how := fmt.Sprintf("each is %d less", m.oldFirst-m.newFirst)
		switch {
		case m.oldLast-m.oldFirst != m.newLast-m.newFirst:
			how = "without the gaps that there were"
		case m.oldFirst == m.newFirst:
			how = "as they were"
		}
		fmt.Fprintf(out, "%s/%d  %d records, offsets %d to %d are now %d to %d: %s\n", cli.Shown(topic), n, m.records, m.oldFirst, m.oldLast, m.newFirst, m.newLast, how)
	}
	fmt.Fprintf(out, "Groups that had read %s: set them where they were with thermocline group reset-offsets.\n", cli.Shown(topic))
}
