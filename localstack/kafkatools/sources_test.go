//go:build kafkatools

package kafkatools

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/localstack/faults"
	"thermocline/localstack/processes"
)

const (
	sources  = 64
	samplers = 4
)

// TestManySourcesCopyOnce has all the time what TestConnectCopiesOnce has once: a task
// takes over from one that is in the middle of a transaction (testdata/Sources.java), and
// a new consumer reads across that place. All consumers must find each line once, in
// order, in whole transactions and at the same offset, also while brokers are in trouble.
func TestManySourcesCopyOnce(t *testing.T) {
	libs, dir, c, ctx := tables(t)
	must(t, faults.CreateTopic(ctx, c, "lines", sources, nil))
	must(t, faults.CreateTopic(ctx, c, "positions", sources, map[string]string{"cleanup.policy": "compact"}))
	java(t, libs, filepath.Join(dir, "sources.log"), "testdata/Sources.java", strings.Join(c.Bootstrap(), ","), fmt.Sprint(sources), dir)
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	a := &audience{cluster: c, fail: fail}
	var all sync.WaitGroup
	var over atomic.Bool
	all.Go(func() { a.readAll(ctx) })
	for range samplers {
		all.Go(func() {
			for ctx.Err() == nil && !over.Load() {
				a.sample(ctx)
			}
		})
	}
	input(t, ctx, c, changeable, func() { <-time.After(time.Second) }, func() {})
	over.Store(true)
	must(t, os.WriteFile(filepath.Join(dir, "stop"), nil, 0o644))
	all.Wait()
	a.readAll(ctx)
	counts, err := os.ReadFile(filepath.Join(dir, "counts"))
	t.Logf("the sources: %s; %d consumers read %d lines", counts, a.consumers.Load(), a.lines.Load())
	must(t, errors.Join(context.Cause(ctx), err))
}

// ledger is what consumers have found in one partition.
type ledger struct {
	mu      sync.Mutex
	offsets []int64 // by line
	open    string  // the last line's transaction, if that has more
}

// check takes the record that a consumer got in place of a line.
func (l *ledger) check(line int, r *kgo.Record) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	number, rest, _ := strings.Cut(string(r.Value), " ")
	left, transaction, _ := strings.Cut(rest, " ")
	switch {
	case line < len(l.offsets) && r.Offset != l.offsets[line]:
		return fmt.Errorf("expected line %d, which was read at offset %d before", line, l.offsets[line])
	case number != strconv.Itoa(line):
		return fmt.Errorf("expected line %d", line)
	case line < len(l.offsets):
		return nil
	case l.open != "" && transaction != l.open:
		return fmt.Errorf("expected the rest of transaction %s", l.open)
	}
	l.offsets, l.open = append(l.offsets, r.Offset), transaction
	if left == "0" {
		l.open = ""
	}
	return nil
}

// stretch is what a consumer has yet to read of a partition: the lines [line, end), which
// lie from offset on. The source's last line ends it, too.
type stretch struct {
	offset    int64
	line, end int
}

// pick returns a stretch at the beginning, in the recent past or anywhere. It may begin
// within any transaction.
func (l *ledger) pick() *stretch {
	const lines = 1000
	l.mu.Lock()
	defer l.mu.Unlock()
	var s stretch
	if n := len(l.offsets); n > 0 {
		last := l.offsets[n-1]
		s.offset = []int64{0, rand.N(last + 1), max(0, last-rand.Int64N(lines)), max(0, last-rand.Int64N(5*lines))}[rand.N(4)]
	}
	s.line, _ = slices.BinarySearch(l.offsets, s.offset)
	s.end = min(s.line+lines, max(len(l.offsets), 1))
	return &s
}

// audience is all consumers of the topic lines. The first to find a fault calls fail.
type audience struct {
	cluster          *processes.Cluster
	fail             func(error)
	ledgers          [sources]ledger
	consumers, lines atomic.Int64
}

// readAll reads every partition from its first line to its last.
func (a *audience) readAll(ctx context.Context) {
	all := map[int32]*stretch{}
	for p := range int32(sources) {
		all[p] = &stretch{end: math.MaxInt}
	}
	a.read(ctx, all, 1<<20)
}

// sample reads in a few partitions, with answers from one batch to a mebibyte long.
func (a *audience) sample(ctx context.Context) {
	some := map[int32]*stretch{}
	for range 1 + rand.N(8) {
		p := rand.Int32N(sources)
		some[p] = a.ledgers[p].pick()
	}
	a.read(ctx, some, 256<<rand.N(13))
}

// read has a new consumer read the stretches.
func (a *audience) read(ctx context.Context, left map[int32]*stretch, fetchBytes int32) {
	from, stalls := map[int32]kgo.Offset{}, map[int32]*time.Timer{}
	for p, s := range left {
		from[p] = kgo.NewOffset().At(s.offset)
		stalls[p] = time.AfterFunc(stall, func() {
			a.fail(fmt.Errorf("partition %d: no committed record for %v%s", p, stall, standing(a.cluster, "lines")))
		})
		defer stalls[p].Stop()
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(a.cluster.Bootstrap()...), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"lines": from}),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ConsumeResetOffset(kgo.NoResetOffset()), kgo.FetchMaxPartitionBytes(fetchBytes),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.FetchMaxWait(500*time.Millisecond))
	if err != nil {
		a.fail(err)
		return
	}
	defer cl.Close()
	a.consumers.Add(1)
	for len(left) > 0 && ctx.Err() == nil {
		cl.PollFetches(ctx).EachPartition(func(f kgo.FetchTopicPartition) {
			p, s := f.Partition, left[f.Partition]
			if s == nil || ctx.Err() != nil {
				return
			}
			if err := a.advance(s, &f.FetchPartition); err != nil {
				a.fail(fmt.Errorf("partition %d, read from %v in answers of %d bytes up to offset %d, at %s: %w\n%s", p, from[p], fetchBytes, s.offset,
					time.Now().Format(time.StampMilli), err, batches(cl, "lines", p, max(0, s.offset-150))))
			} else if s.line >= s.end {
				delete(left, p)
				stalls[p].Stop()
				cl.PauseFetchPartitions(map[string][]int32{"lines": {p}})
			} else if len(f.Records) > 0 {
				stalls[p].Reset(stall)
			}
		})
	}
}

// advance checks one answer, and takes its lines off s.
func (a *audience) advance(s *stretch, f *kgo.FetchPartition) error {
	if loss := new(kgo.ErrDataLoss); errors.As(f.Err, &loss) || errors.Is(f.Err, kerr.OffsetOutOfRange) {
		return f.Err // other errors are of brokers that are away
	}
	for _, r := range f.Records {
		if err := a.ledgers[f.Partition].check(s.line, r); err != nil {
			return fmt.Errorf("offset %d is %q: %w; the answer shows offsets %d to %d, with last stable offset %d and high watermark %d",
				r.Offset, r.Value, err, f.Records[0].Offset, f.Records[len(f.Records)-1].Offset, f.LastStableOffset, f.HighWatermark)
		}
		s.offset, s.line = r.Offset+1, s.line+1
		if string(r.Key) == "last" {
			s.end = s.line
		}
	}
	a.lines.Add(int64(len(f.Records)))
	return nil
}

// batches describes a partition from an offset on, as its leader serves it now: merges
// and compaction will soon have changed that.
func batches(cl *kgo.Client, topic string, partition int32, offset int64) string {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	text := fmt.Sprintf("%s-%d from offset %d:\n", topic, partition, offset)
	for shown, more := 0, true; more && shown < 40; {
		var answer *kmsg.FetchResponseTopicPartition
		if err := faults.Until(ctx, "the leader answers", func() (err error) {
			answer, err = fetchCommitted(ctx, cl, topic, partition, offset)
			return err
		}); err != nil {
			return text + err.Error() + "\n"
		}
		text += fmt.Sprintf(" an answer; aborted (producer, first offset): %v\n", answer.AbortedTransactions)
		more = false
		var b kmsg.RecordBatch
		for rest := answer.RecordBatches; b.ReadFrom(rest) == nil; rest = rest[12+b.Length:] {
			offset, shown, more = b.FirstOffset+int64(b.LastOffsetDelta)+1, shown+1, true
			text += fmt.Sprintf("  %d-%d producer %d epoch %d sequence %d leader epoch %d: %s\n",
				b.FirstOffset, offset-1, b.ProducerID, b.ProducerEpoch, b.FirstSequence, b.PartitionLeaderEpoch, beginning(&b))
		}
	}
	return text
}

// beginning is the first value of an uncompressed batch, or which marker it is.
func beginning(b *kmsg.RecordBatch) string {
	const control = 1 << 5
	var r kmsg.Record
	var marker kmsg.ControlRecordKey
	switch {
	case r.ReadFrom(b.Records) != nil:
		return "no record"
	case b.Attributes&control != 0 && marker.ReadFrom(r.Key) == nil:
		return marker.Type.String()
	}
	return string(r.Value)
}

// fetchCommitted sends one Fetch to a partition's leader.
func fetchCommitted(ctx context.Context, cl *kgo.Client, topic string, partition int32, offset int64) (*kmsg.FetchResponseTopicPartition, error) {
	topics, err := kadm.NewClient(cl).ListTopics(ctx, topic)
	if err != nil {
		return nil, err
	}
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = partition, offset, 8<<10
	req := kmsg.NewPtrFetchRequest()
	req.IsolationLevel, req.MaxWaitMillis, req.MinBytes = 1, 1000, 1
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, TopicID: topics[topic].ID, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	resp, err := req.RequestWith(ctx, cl.Broker(int(topics[topic].Partitions[partition].Leader)))
	if err != nil {
		return nil, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, fmt.Errorf("expected one partition, found %+v", resp)
	}
	answer := &resp.Topics[0].Partitions[0]
	return answer, kerr.ErrorForCode(answer.ErrorCode)
}
