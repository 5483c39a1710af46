package replay

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"thermocline/index"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal/batch"
)

const (
	// atOnce is how many partitions are read at the same time.
	atOnce = 16
	// readBytes is what one read of a partition asks for.
	readBytes = 1 << 20
	// lateBytes without a record before To end a partition.
	lateBytes = 16 << 20
	// againAfter is the shortest time between two looks at where records are now.
	againAfter = time.Minute
)

// Bounds of time that leave nothing out.
const (
	Always  = math.MinInt64
	Forever = math.MaxInt64
)

// Options say what to read of a topic.
type Options struct {
	// From and To bound the timestamps, in Unix milliseconds: [From, To).
	From, To int64
	// ReadCommitted leaves out records of transactions that the bucket does not know to be
	// committed.
	ReadCommitted bool
	// After, if set, leaves out what a promoted site has: it tells a partition's first offset that is missing
	// there, and the transactions before it that were aborted there.
	After func(partition int32) (end int64, aborted []format.AbortedTransaction)
	// Again finds the topic once more, while its cluster lives; nil: it does not.
	Again func(context.Context) (*Topic, error)
	// Reader is tuned by these; Cluster is filled in.
	Reader index.Options
}

// Sink takes the records of one partition, in order. The record's slices are valid during
// the call alone. An error ends the replay.
type Sink func(offset int64, r *batch.Record) error

// Lost is a range of offsets that could not be read, and why.
type Lost struct {
	Partition int32
	// From is the first offset and To the one after the last.
	From, To int64
	Err      error
}

// Replay is one run. Its counters may be read at any time.
type Replay struct {
	topic  *Topic
	o      Options
	reader *index.Reader

	records, bytes atomic.Int64
	done, total    atomic.Int64 // offsets
	mu             sync.Mutex
	lost           []Lost

	moving sync.Mutex // guards what follows
	moved  map[int32]index.Partition
	looked time.Time
}

// New prepares a run over partitions of a topic.
func New(store object.Store, t *Topic, o Options) *Replay {
	o.Reader.Cluster = t.Cluster
	return &Replay{topic: t, o: o, reader: index.NewReader(store, o.Reader)}
}

// Progress is how far a run has come. Share is between 0 and 1.
type Progress struct {
	Records, Bytes int64
	Share          float64
}

// Progress tells how far it has come.
func (r *Replay) Progress() Progress {
	p := Progress{Records: r.records.Load(), Bytes: r.bytes.Load()}
	if total := r.total.Load(); total > 0 {
		p.Share = min(float64(r.done.Load())/float64(total), 1)
	}
	return p
}

// Lost lists what could not be read so far.
func (r *Replay) Lost() []Lost {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]Lost(nil), r.lost...)
}

// Run reads all partitions, and returns when they have ended. sink makes the Sink of a
// partition; what it returns besides is called when the partition has been read.
func (r *Replay) Run(ctx context.Context, sink func(partition int32) (Sink, func() error)) error {
	defer r.reader.Close()
	spans := make([]span, len(r.topic.Partitions))
	if err := r.each(ctx, func(ctx context.Context, i int) (err error) {
		spans[i], err = r.span(ctx, &r.topic.Partitions[i])
		r.total.Add(spans[i].expected - spans[i].from)
		return err
	}); err != nil {
		return err
	}
	return r.each(ctx, func(ctx context.Context, i int) error {
		put, end := sink(r.topic.Partitions[i].Number)
		p := reading{r: r, p: &r.topic.Partitions[i], span: spans[i], put: put}
		if r.o.After != nil {
			p.promoted, p.undone = r.o.After(p.p.Number)
		}
		if err := p.run(ctx); err != nil {
			return err
		}
		return end()
	})
}

// each works on several partitions at the same time.
func (r *Replay) each(ctx context.Context, fn func(context.Context, int) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(atOnce)
	for i := range r.topic.Partitions {
		g.Go(func() error { return fn(ctx, i) })
	}
	return g.Wait()
}

// span is where a partition's wanted records begin, and about where they end.
type span struct{ from, expected int64 }

func (r *Replay) span(ctx context.Context, p *Partition) (span, error) {
	s := span{p.LogStart, p.TieredEnd}
	if s.from >= s.expected {
		return s, nil
	}
	at := func(ts, otherwise int64) (int64, error) {
		found, ok, err := r.reader.OffsetForTime(ctx, p.Partition, p.LogStart, ts)
		if err != nil || !ok {
			return otherwise, err
		}
		return found.Offset, nil
	}
	var err error
	if r.o.From != Always {
		s.from, err = r.first(ctx, p)
	}
	if err == nil && r.o.To != Forever {
		s.expected, err = at(r.o.To, p.TieredEnd)
	}
	if r.o.After != nil {
		first, aborted := r.o.After(p.Number)
		for _, a := range aborted {
			first = min(first, a.FirstOffset)
		}
		s.from = max(s.from, first)
	}
	s.expected = max(s.expected, s.from)
	return s, err
}

// first is where the records from a time on may begin. It goes by the directory alone: a look-up of
// the record would pass over what is lost, which then nobody would name.
func (r *Replay) first(ctx context.Context, p *Partition) (int64, error) {
	from, passed, err := r.reader.FirstSince(ctx, p.Partition, r.o.From)
	if err != nil || !passed {
		return from, err
	}
	last := p.LogStart
	err = r.reader.EachExtent(ctx, p.Partition, p.LogStart, func(x *index.Extent) bool {
		if x.Lost {
			from = min(from, last)
		} else {
			last = max(x.FirstOffset, p.LogStart)
		}
		return last < from
	})
	return from, err
}

// reading is one partition being read.
type reading struct {
	r *Replay
	p *Partition
	span
	put Sink

	// Below the offset promoted only the undone transactions are wanted.
	promoted int64
	undone   []format.AbortedTransaction

	late int64 // bytes since the last record before To
	err  error // of the sink
}

func (p *reading) run(ctx context.Context) error {
	for at, end := p.from, p.p.TieredEnd; at < end && p.late < lateBytes; {
		data, err := p.r.reader.Read(ctx, index.ReadRequest{
			Partition: p.p.Partition, Offset: at, UpTo: end, MaxBytes: readBytes, MinOne: true, Committed: p.r.o.ReadCommitted,
		})
		if err != nil {
			if at, err = p.skip(ctx, at, err); err != nil {
				return err
			}
			continue
		}
		err = p.take(at, data)
		next := data.NextOffset
		data.Release()
		if err != nil {
			return err
		}
		if next <= at {
			if at, err = p.skip(ctx, at, errors.New("no object of the bucket has them")); err != nil {
				return err
			}
			continue
		}
		p.r.done.Add(max(min(next, p.expected)-min(at, p.expected), 0))
		at = next
	}
	return nil
}

// elsewhere tells whether a partition's records may be somewhere else by now. Brokers move
// them into larger objects, and delete the former ones an hour later.
func (r *Replay) elsewhere(ctx context.Context, p *Partition) (bool, error) {
	if r.o.Again == nil {
		return false, nil
	}
	r.moving.Lock()
	defer r.moving.Unlock()
	if r.moved[p.Number].Manifest == p.Manifest || r.moved == nil {
		if time.Since(r.looked) < againAfter {
			return false, nil
		}
		t, err := r.o.Again(ctx)
		if err != nil {
			return false, err
		}
		r.moved, r.looked = map[int32]index.Partition{}, time.Now()
		for _, p := range t.Partitions {
			if t.ID == r.topic.ID && p.Manifest != nil { // else the name is another topic's by now
				r.moved[p.Number] = p.Partition
			}
		}
	}
	now, ok := r.moved[p.Number]
	if ok {
		p.Partition = now
	}
	return ok, nil
}

// skip goes on behind what is lost. What may come back is an error.
func (p *reading) skip(ctx context.Context, at int64, why error) (int64, error) {
	if ctx.Err() != nil || index.Retriable(why) || errors.Is(why, index.ErrClosed) {
		return at, why
	}
	if moved, err := p.r.elsewhere(ctx, p.p); err != nil || moved {
		return max(at, p.p.LogStart), err
	}
	next := p.p.TieredEnd
	err := p.r.reader.EachExtent(ctx, p.p.Partition, at, func(x *index.Extent) bool {
		if !x.Lost && x.FirstOffset > at {
			next = x.FirstOffset
			return false
		}
		return true
	})
	if err != nil {
		return at, err
	}
	p.r.mu.Lock()
	defer p.r.mu.Unlock()
	if n := len(p.r.lost); n > 0 && p.r.lost[n-1].Partition == p.p.Number && p.r.lost[n-1].To == at {
		p.r.lost[n-1].To = next
	} else {
		p.r.lost = append(p.r.lost, Lost{p.p.Number, at, next, why})
	}
	p.r.done.Add(max(min(next, p.expected)-min(at, p.expected), 0))
	return next, nil
}

// take hands the wanted records of an answer on.
func (p *reading) take(from int64, data *index.Data) error {
	for _, piece := range data.Pieces {
		for len(piece) > 0 {
			b, rest, err := batch.Next(piece)
			if err != nil {
				return err
			}
			piece = rest
			if p.late += int64(len(b)); b.FirstTimestamp() < p.r.o.To {
				p.late = 0
			}
			if b.IsControl() || p.r.o.ReadCommitted && b.IsTransactional() && (among(data.Aborted, b) || among(p.p.Unended, b)) {
				continue
			}
			if b.BaseOffset() < p.promoted && (!b.IsTransactional() || !among(p.undone, b)) {
				continue
			}
			if err := p.records(b, from); err != nil {
				return err
			}
		}
	}
	return nil
}

// among tells whether b belongs to one of the transactions.
func among(list []format.AbortedTransaction, b batch.Batch) bool {
	return slices.ContainsFunc(list, func(a format.AbortedTransaction) bool {
		return a.ProducerID == b.ProducerID() && a.FirstOffset <= b.BaseOffset() && b.BaseOffset() <= a.LastOffset
	})
}

func (p *reading) records(b batch.Batch, from int64) error {
	err := batch.Iterate(b, func(r batch.Record) bool {
		offset := b.BaseOffset() + int64(r.OffsetDelta)
		if r.Timestamp < p.r.o.To {
			p.late = 0
		}
		if offset < from || r.Timestamp < p.r.o.From || r.Timestamp >= p.r.o.To {
			return true
		}
		p.r.records.Add(1)
		p.r.bytes.Add(int64(len(r.Key) + len(r.Value)))
		p.err = p.put(offset, &r)
		return p.err == nil
	})
	return errors.Join(p.err, err)
}
