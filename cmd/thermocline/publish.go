package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/cli"
	"thermocline/cmd/input"
	"thermocline/wal/sleep"
)

// flushWithin is how long an interrupted command waits for what it has sent.
const flushWithin = 10 * time.Second

// publisher sends events and notes what becomes of them. After the first failure
// it takes no more: what was sent already may be acknowledged all the same.
type publisher struct {
	client    *kgo.Client
	rules     topicRules
	headers   []kgo.RecordHeader
	partition int32
	rate      float64
	start     time.Time
	// stop ends intake; records on their way are not given up with it.
	stop context.Context

	mu     sync.Mutex
	sent   int64
	last   input.Position // place of the newest event taken
	acked  int64
	bytes  int64
	failed []failedEvent
	silent bool // no summary: the error says it
	// closed is why the records that waited were given up.
	closed error
}

type failedEvent struct {
	at   input.Position
	size int
	err  error
}

func (p *publisher) publish(e input.Record) error {
	if err := p.pace(); err != nil {
		return err
	}
	if size := len(e.Key) + len(e.Value); size > p.rules.maxBytes {
		return fmt.Errorf("%v is too large: it has %d bytes, and %s", e.At, size, p.rules.sizeLimit())
	}
	if err := p.take(e.At); err != nil {
		return err
	}
	at := e.At
	r := &kgo.Record{Key: e.Key, Value: e.Value, Timestamp: e.Timestamp, Headers: p.headers, Partition: max(p.partition, 0)}
	p.client.Produce(context.WithoutCancel(p.stop), r, func(r *kgo.Record, err error) {
		p.mu.Lock()
		defer p.mu.Unlock()
		size := len(r.Key) + len(r.Value)
		if err != nil {
			p.failed = append(p.failed, failedEvent{at, size, cmp.Or(p.closed, err)})
			return
		}
		p.acked++
		p.bytes += int64(size)
	})
	return nil
}

// take counts an event, unless no more are taken.
func (p *publisher) take(at input.Position) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.stop.Err(); err != nil {
		return err
	}
	if len(p.failed) > 0 {
		return p.failed[0].err
	}
	p.sent++
	p.last = at
	return nil
}

// pace waits until the next record is due under --rate.
func (p *publisher) pace() error {
	if p.rate <= 0 {
		return nil
	}
	p.mu.Lock()
	due := p.start.Add(time.Duration(float64(p.sent) / p.rate * float64(time.Second)))
	p.mu.Unlock()
	t := time.NewTimer(time.Until(due))
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-p.stop.Done():
		return p.stop.Err()
	}
}

// finish waits for what is on its way, and says what was not published. read is
// how reading the input ended.
func (p *publisher) finish(read error) (err error) {
	defer func() { p.silent = err != nil && p.acked == 0 }()
	ctx, cancel := context.WithCancel(context.WithoutCancel(p.stop))
	defer cancel()
	// The signal may also come while this waits.
	defer context.AfterFunc(p.stop, func() {
		sleep.For(ctx, flushWithin)
		cancel()
	})()
	flushed := p.client.Flush(ctx)
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case len(p.failed) > 0:
		first := p.failed[0]
		err := fmt.Errorf("%d of %d records were acknowledged; %s was not%s: %w", p.acked, p.sent, first.at, others(len(p.failed)-1),
			explained(first, p.rules))
		return p.orInterrupted(err)
	case p.stop.Err() != nil:
		if p.sent == 0 {
			return cli.Interrupted{Cause: errors.New("interrupted before anything was published")}
		}
		if flushed != nil {
			return cli.Interrupted{Cause: fmt.Errorf("interrupted: %d of the %d records up to %s were acknowledged, the others may be published or not", p.acked, p.sent, p.last)}
		}
		return cli.Interrupted{Cause: fmt.Errorf("interrupted after %s: everything up to there is published, nothing behind it", p.last)}
	case flushed != nil:
		return flushed
	}
	return read
}

func (p *publisher) orInterrupted(err error) error {
	if p.stop.Err() != nil {
		return cli.Interrupted{Cause: err}
	}
	return err
}

func others(n int) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf(", nor %d behind it", n)
}

// explained says why a record was refused, and what to do about the reasons that
// people meet first.
func explained(f failedEvent, rules topicRules) error {
	err := cli.Refused(f.err, "")
	switch {
	case errors.Is(f.err, kerr.MessageTooLarge) && rules.maxBytesAssumed:
		// The client refuses a batch over the assumed limit with the same error as a broker.
		return fmt.Errorf("%w: it has %d bytes, and its batch is larger than the topic's max.message.bytes, the brokers' wal.max.bytes or this command allows: %s",
			err, f.size, rules.sizeLimit())
	case errors.Is(f.err, kerr.MessageTooLarge):
		// The record was within the limit that is known here, and the error does not tell which one its batch was over.
		return fmt.Errorf("%w: it has %d bytes, and its batch is larger than the topic's max.message.bytes or the brokers' wal.max.bytes allows", err, f.size)
	case errors.Is(f.err, kerr.UnknownTopicOrPartition):
		return fmt.Errorf("%w (create it with: thermocline topic create TOPIC)", err)
	case errors.Is(f.err, kerr.PolicyViolation):
		return fmt.Errorf("%w (a mirrored topic takes producers after thermocline mirror --cut-over)", err)
	case errors.Is(f.err, kerr.InvalidRecord):
		return fmt.Errorf("%w (records of a compacted topic need keys; timestamps must lie within message.timestamp.before.max.ms and .after.max.ms)", err)
	}
	return err
}

// progress reports once a second on a terminal, and a summary at the end.
func (p *publisher) progress(w io.Writer, quiet bool) (stop func()) {
	if quiet {
		return func() {}
	}
	return cli.ReportProgress(w, func(final bool) string {
		p.mu.Lock()
		defer p.mu.Unlock()
		secs := max(time.Since(p.start).Seconds(), 1e-9)
		n, b := p.acked, float64(p.bytes)
		verb := "publishing"
		if final {
			verb = "published"
			if p.silent {
				return ""
			}
		}
		return fmt.Sprintf("%s %s, %.1f MB, %.0f records/s, %.1f MB/s", verb, counted(n, "record"), b/1e6, float64(n)/secs, b/1e6/secs)
	})
}

// spreading places records with a key by the key, as every Kafka client does,
// and those without in turn. The client's own choice keeps to one partition
// until a batch is full, which for lines that are typed or few is for good.
type spreading struct{ byKey kgo.Partitioner }

func newSpreading() spreading { return spreading{kgo.StickyKeyPartitioner(nil)} }

// ForTopic implements kgo.Partitioner.
func (s spreading) ForTopic(topic string) kgo.TopicPartitioner {
	return &spreadingTopic{byKey: s.byKey.ForTopic(topic)}
}

// spreadingTopic is called by one goroutine at a time.
type spreadingTopic struct {
	byKey kgo.TopicPartitioner
	next  int
}

// RequiresConsistency implements kgo.TopicPartitioner: a key's partition does
// not depend on which leaders can be reached.
func (s *spreadingTopic) RequiresConsistency(r *kgo.Record) bool { return r.Key != nil }

// Partition implements kgo.TopicPartitioner.
func (s *spreadingTopic) Partition(r *kgo.Record, n int) int {
	if r.Key != nil {
		return s.byKey.Partition(r, n)
	}
	s.next++
	return s.next % n
}
