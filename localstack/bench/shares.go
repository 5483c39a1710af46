package bench

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	rowShareRate  = "share group: 50 workers on 3 partitions, 100 B"
	rowShareCPU   = "share group: broker CPU"
	rowShareDelay = "share group: produce to acquire p99 at 2,000/s"

	shareWorkers, sharePartitions = 50, 3
	// shareBacklog is how many records wait when the workers begin a round.
	shareBacklog = 300_000
	// stampBytes is the length of the values that sendStamped writes.
	stampBytes = 8
)

// shareRows are the rows of share groups.
type shareRows struct{ *runner }

func (r shareRows) local(ctx context.Context, t *target) error {
	if !r.wantedAny(rowShareRate, rowShareDelay) {
		return nil
	}

	// One Kafka serves both of its columns, and each needs a new group.
	topic := "queue-" + strings.ReplaceAll(t.column, " ", "-")
	if err := CreateTopic(ctx, t.seeds, topic, sharePartitions); err != nil {
		return err
	}
	return r.measure(ctx, t, topic)
}

// remote measures a cluster that is running already, with a topic and a group that it deletes.
func (r shareRows) remote(ctx context.Context, admin *kadm.Client, topic string, replicas int16) (err error) {
	if !r.wantedAny(rowShareRate, rowShareDelay) {
		return nil
	}

	versions, err := admin.ApiVersions(ctx)
	if err != nil {
		return err
	}
	for _, v := range versions {
		if _, ok := v.KeyMaxVersion(kmsg.AlterShareGroupOffsets.Int16()); !ok {
			r.say("broker %d has no share groups: their rows are left out", v.NodeID)
			return v.Err
		}
	}

	if _, err := admin.CreateTopic(ctx, sharePartitions, replicas, nil, topic); err != nil {
		return fmt.Errorf("creating the topic %s: %w", topic, err)
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
		defer cancel()
		if _, failed := admin.DeleteGroup(ctx, topic); failed != nil && !refused(failed) && !errors.Is(failed, kerr.GroupIDNotFound) {
			r.say("the share group %s is left, delete it yourself: %v", topic, failed)
		}
		if _, failed := admin.DeleteTopic(ctx, topic); failed != nil {
			err = errors.Join(err, fmt.Errorf("the topic %s is left, delete it yourself: %w", topic, failed))
		}
	}()

	err = r.measure(ctx, &target{column: yours, seeds: r.o.Bootstrap}, topic)
	if refused(err) {
		r.say("the rows of share groups are left out: %v", err)
		return nil
	}
	return err
}

// refused tells whether share groups are turned off, or not for this user.
func refused(err error) bool {
	return errors.Is(err, kerr.UnsupportedVersion) || errors.Is(err, kerr.GroupAuthorizationFailed)
}

func (r shareRows) measure(ctx context.Context, t *target, topic string) error {
	patience := 5*time.Minute + 4*r.o.Duration
	if t.theirs != nil {
		patience = 2 * (patience + r.o.WarmUp)
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	q, err := openQueue(ctx, topic, append([]kgo.Opt{kgo.SeedBrokers(t.seeds...)}, r.o.Client...))
	if err != nil {
		return err
	}
	defer q.close()

	if _, _, err := q.rounds(ctx, shareBacklog, r.o.Duration/2, nil); err != nil {
		return err
	}

	var cpu float64
	rate, err := measureOnce(ctx, r.runner, t, rowShareRate, nil, func() (rate float64, err error) {
		rate, cpu, err = q.rounds(ctx, shareBacklog, r.o.Duration, t.pids)
		return rate, err
	})
	if err != nil {
		return err
	}
	r.put(t.column, rowShareRate, "records/s", rate, true)
	if t.pids != nil {
		r.put(t.column, rowShareCPU, "us/record", cpu*1e6, false)
	}

	if !r.wanted(rowShareDelay) {
		return nil
	}
	delays, err := measureOnce(ctx, r.runner, t, rowShareDelay, nil, func() (Delays, error) {
		return q.paced(ctx, 2000, min(r.o.Duration, 10*time.Second)*3/2)
	})
	if err == nil {
		r.putDelays(t.column, rowShareDelay, delays[len(delays)/3:])
	}
	return err
}

// queue is a topic with a share group of the same name, whose workers accept every record.
type queue struct {
	writer *kgo.Client
	sent   int64
	cancel context.CancelCauseFunc
	ctx    context.Context // of the workers; its cause is their first error
	work   sync.WaitGroup
	// gate is locked while a backlog is written. Workers pass it between two polls.
	gate     sync.RWMutex
	received atomic.Int64

	mu     sync.Mutex
	seen   [sharePartitions][]bool // by offset
	delays Delays
}

func openQueue(ctx context.Context, topic string, client []kgo.Opt) (_ *queue, err error) {
	q := &queue{}
	// The batches are those of Java's producer: a batch is the least that a fetch acquires.
	q.writer, err = kgo.NewClient(append([]kgo.Opt{
		kgo.DefaultProduceTopic(topic),
		kgo.ProducerLinger(0),
		kgo.ProducerBatchMaxBytes(16 << 10),
		kgo.MaxBufferedRecords(100_000),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()),
	}, client...)...)
	if err != nil {
		return nil, err
	}

	q.ctx, q.cancel = context.WithCancelCause(ctx)
	err = q.await(func() (bool, error) {
		err := startAtZero(ctx, q.writer, topic)
		if kerr.IsRetriable(err) {
			return false, nil
		}
		return true, err
	})

	for i := 0; i < shareWorkers && err == nil; i++ {
		var cl *kgo.Client
		// As in Java's consumer, only a poll makes a fetch: acknowledgements would wait behind one that is made ahead.
		cl, err = kgo.NewClient(append([]kgo.Opt{
			kgo.ShareGroup(topic), kgo.ConsumeTopics(topic), kgo.MaxConcurrentFetches(0), kgo.FetchMaxWait(500 * time.Millisecond),
		}, client...)...)
		if err == nil {
			q.work.Go(func() { q.serve(cl) })
		}
	}

	if err != nil {
		q.close()
		return nil, fmt.Errorf("starting the share group %s: %w", topic, err)
	}
	return q, nil
}

// startAtZero makes the group begin at the first record, however late its workers come.
func startAtZero(ctx context.Context, cl *kgo.Client, topic string) error {
	t := kmsg.AlterShareGroupOffsetsRequestTopic{Topic: topic}
	for p := range int32(sharePartitions) {
		t.Partitions = append(t.Partitions, kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: p})
	}

	resp, err := (&kmsg.AlterShareGroupOffsetsRequest{GroupID: topic, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{t}}).RequestWith(ctx, cl)
	if err != nil {
		return err
	}

	code := resp.ErrorCode
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			code = cmp.Or(code, p.ErrorCode)
		}
	}
	return kerr.ErrorForCode(code)
}

func (q *queue) close() {
	q.cancel(nil)
	q.work.Wait()
	q.writer.Close()
}

// serve counts records when the broker has responded to their acknowledgement.
func (q *queue) serve(cl *kgo.Client) {
	defer cl.Close()
	for q.ctx.Err() == nil {
		fetches := cl.PollFetches(q.ctx)
		if err := fetches.Err(); err != nil {
			q.cancel(err)
		}

		fresh := q.take(fetches)
		cl.MarkAcks(kgo.AckAccept)
		if err := cl.FlushAcks(q.ctx); err != nil {
			q.cancel(err)
		}

		q.gate.RLock()
		q.received.Add(fresh)
		q.gate.RUnlock()
	}
}

// take counts the records that come for the first time, and notes the delays of those with a stamp.
func (q *queue) take(fetches kgo.Fetches) (fresh int64) {
	now := time.Now().UnixNano()
	q.mu.Lock()
	defer q.mu.Unlock()

	for r := range fetches.RecordsAll() {
		seen := &q.seen[r.Partition]
		for int64(len(*seen)) <= r.Offset {
			*seen = append(*seen, false)
		}
		if (*seen)[r.Offset] {
			continue
		}

		(*seen)[r.Offset] = true
		fresh++
		if len(r.Value) == stampBytes {
			q.delays = append(q.delays, time.Duration(now-int64(binary.BigEndian.Uint64(r.Value))))
		}
	}
	return fresh
}

func (q *queue) await(done func() (bool, error)) error {
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for {
		if ok, err := done(); ok {
			return err
		}

		select {
		case <-q.ctx.Done():
			return fmt.Errorf("bench: the workers have received %d of %d records: %w", q.received.Load(), q.sent, context.Cause(q.ctx))
		case <-tick.C:
		}
	}
}

func (q *queue) drained() (bool, error) { return q.received.Load() >= q.sent, nil }

// rounds writes a backlog while the workers wait, and has them empty it, again and again for about d.
// It returns their records per second, and the brokers' processor seconds per record meanwhile.
func (q *queue) rounds(ctx context.Context, backlog int, d time.Duration, pids []int) (rate, cpu float64, err error) {
	var records int
	var took time.Duration
	for began := time.Now(); records == 0 || time.Since(began) < d; records += backlog {
		q.gate.Lock()
		written := kgo.AbortingFirstErrPromise(q.writer)
		value := make([]byte, 100)
		for range backlog {
			q.writer.Produce(ctx, &kgo.Record{Value: value}, written.Promise())
		}
		q.sent += int64(backlog)
		unwritten := written.Err()

		before, unread := CPUSeconds(pids...)
		start := time.Now()
		q.gate.Unlock()

		if err := cmp.Or(unwritten, unread); err != nil {
			return 0, 0, err
		}
		if err := q.await(q.drained); err != nil {
			return 0, 0, err
		}

		took += time.Since(start)
		after, err := CPUSeconds(pids...)
		if err != nil {
			return 0, 0, err
		}
		cpu += after - before
	}
	return float64(records) / took.Seconds(), cpu / float64(records), nil
}

// paced measures from handing a record to the producer until a worker's poll returns it.
func (q *queue) paced(ctx context.Context, rate int, d time.Duration) (Delays, error) {
	n := max(int(float64(rate)*d.Seconds()), 1)
	q.sent += int64(n)
	if err := sendStamped(ctx, q.writer, n, rate); err != nil {
		return nil, err
	}

	err := q.await(q.drained)
	q.mu.Lock()
	defer q.mu.Unlock()
	delays := q.delays
	q.delays = nil
	return delays, err
}
