package chaos

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/faults"
)

// How the operator finds out whether the cluster serves: by a topic of its own, with partitions in all shards.

const (
	// probeBytes fit into no small packet.
	probeBytes = 4 << 10
	// backlogBytes for each partition take a slow link some seconds.
	backlogBytes = 300 << 10
)

// renewProbe begins a new topic, whose oldest records are in the store.
func (o *operator) renewProbe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	o.topic = fmt.Sprint("probe-", time.Since(o.w.began).Milliseconds())
	if err := faults.CreateTopic(ctx, o.w.Cluster, o.topic, everyShard, map[string]string{futureSetting: anyFuture}); err != nil {
		return err
	}
	if err := o.write(ctx, probeBytes); err != nil {
		return err
	}
	return o.w.CLI(ctx, "topic", "roll", o.topic, "--wait", "--timeout", patience.String())
}

// probe writes to each partition, and reads its oldest record.
func (o *operator) probe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, visitMax)
	defer cancel()

	if err := o.write(ctx, probeBytes); err != nil {
		return err
	}
	return o.readOldest(ctx)
}

// writeBacklog gives a broker that is down something to catch up with.
func (o *operator) writeBacklog(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return o.write(ctx, backlogBytes)
}

// write adds a record of that size to each partition.
func (o *operator) write(ctx context.Context, size int) error {
	// A producer id may need etcd, and a partition's writes do not.
	cl, err := o.w.connect(kgo.DisableIdempotentWrite(), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1),
		kgo.WithContext(ctx), o.w.logAs("operator"))
	if err != nil {
		return err
	}
	defer cl.Close()

	acked := make(chan error, everyShard)
	for p := range int32(everyShard) {
		value := make([]byte, size)
		rand.Read(value) // so that it is not compressed
		cl.Produce(ctx, &kgo.Record{Topic: o.topic, Partition: p, Value: value}, func(_ *kgo.Record, err error) { acked <- err })
	}

	for n := range everyShard {
		select {
		case err = <-acked:
		case <-ctx.Done():
			err = ctx.Err()
		}
		if err != nil {
			return fmt.Errorf("%d of %d partitions took a record: %w", n, everyShard, err)
		}
	}
	return nil
}

func (o *operator) readOldest(ctx context.Context) error {
	oldest := map[int32]kgo.Offset{}
	for p := range int32(everyShard) {
		oldest[p] = kgo.NewOffset().At(0)
	}
	cl, err := o.w.connect(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{o.topic: oldest}), kgo.FetchMaxPartitionBytes(probeBytes),
		kgo.WithContext(ctx), o.w.logAs("operator"))
	if err != nil {
		return err
	}
	defer cl.Close()

	read := map[int32]bool{}
	for len(read) < everyShard {
		fetches := cl.PollFetches(ctx)
		for _, r := range fetches.Records() {
			if r.Offset == 0 {
				read[r.Partition] = true
				cl.RemoveConsumePartitions(map[string][]int32{o.topic: {r.Partition}})
			}
		}
		if ctx.Err() != nil {
			return errors.Join(fmt.Errorf("%d of %d partitions gave their oldest record", len(read), everyShard), fetches.Err())
		}
	}
	return nil
}
