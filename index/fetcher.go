package index

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"thermocline/tiering/format"
	"thermocline/wal/sleep"
)

// The limits of a Fetcher.
const (
	// patience is how long a consumer's other partitions wait for one whose records do not come.
	patience = 2 * time.Second
	// readTimeout is how long the read of such a partition goes on. With the patience before it, the error
	// comes within the 10 s that brod waits by default.
	readTimeout = 7500 * time.Millisecond
	// readsMax bounds the reads that wait for the store, of all consumers.
	readsMax = 4096
	// resultKept is how long a finished read keeps its records for the consumer's next fetch.
	resultKept = time.Second
	// membersMax bounds the partitions that are remembered of all consumers, at about 300 bytes each.
	membersMax = 200_000
	// settleTime is how long a consumer's partitions may take to arrive. librdkafka brings some half a second after the others.
	settleTime = time.Second
	// heldPause delays an empty response for partitions that are held back, since the client asks again at once.
	heldPause = 10 * time.Millisecond
)

// Source reads single partitions. If it is a *Reader, a Fetcher also tells it what will be read.
type Source interface {
	Read(ctx context.Context, req ReadRequest) (*Data, error)
}

// FetchRequest asks for the next records of all of a consumer's partitions that are in the store.
type FetchRequest struct {
	// Consumer is a number from NewConsumer. Turns are fair among the fetches that have the same.
	Consumer uint64
	Reads    []FetchRead
	// MaxBytes bounds the records of all answers. With MinOne, one first batch may exceed this and its
	// own partition's bound.
	MaxBytes int
	MinOne   bool
	// MinBytes is how much the client waits for. The room of a response is not reduced below that.
	MinBytes int
	// RoundTrip is that of the network to the client, or 0. A distant client gets larger responses.
	RoundTrip time.Duration
	// MayGrow tells that more partitions may be on their way to this consumer's fetches. Those with a
	// MaxDrift then wait for them, during the first second of a replay.
	MayGrow bool
}

// FetchRead is one partition of a fetch. Its MinOne and Tentative are not looked at.
type FetchRead struct {
	ReadRequest
	// Key names the partition in whichever shard it is. Without one, a partition that has moved counts as another.
	Key format.Key
	// MaxDrift, unless 0, holds back the batches that begin more than that after the next batch of the
	// slowest partition that has a MaxDrift.
	MaxDrift time.Duration
	// AbortedInTail is given to AddAborted.
	AbortedInTail []format.AbortedTransaction
}

// Answer is what a partition gets. It has neither Data nor Err unless the partition has had a turn.
// The Data is tentative, and the caller releases it.
type Answer struct {
	Data *Data
	Err  error
}

// Fetcher plans the cold reads of fetches. All methods are safe for concurrent use.
type Fetcher struct {
	*scope
	source    Source
	ahead     *readAhead // nil unless the source is a Reader
	consumers *table[uint64, *consumer]
	numbered  atomic.Uint64

	slots   *semaphore.Weighted // admits the goroutines that wait for the store
	waiting atomic.Int64

	processors *semaphore.Weighted // of all Plannings

	planted bug
}

// NewFetcher returns a Fetcher. Close ends it.
func NewFetcher(source Source) *Fetcher {
	f := &Fetcher{scope: &scope{}, source: source, consumers: newTable[uint64, *consumer](membersMax), slots: semaphore.NewWeighted(readsMax)}
	f.processors = planningProcessors()
	f.life, f.cancel = context.WithCancelCause(context.Background())

	if r, ok := source.(*Reader); ok {
		f.ahead = r.ahead
	}
	return f
}

// Close ends the reads that wait for the store. The source stays open.
func (f *Fetcher) Close() { f.close() }

// NewConsumer returns a number that no other consumer has. It is never 0, and need not be given back.
func (f *Fetcher) NewConsumer() uint64 { return f.numbered.Add(1) }

// Leave forgets a consumer, so that its read-ahead stops and its shares of the cache go to others. Without it,
// that takes up to 20 s. It has no effect during a Fetch of that consumer.
func (f *Fetcher) Leave(consumer uint64) {
	c, known := f.consumers.take(consumer)
	if !known || f.ahead == nil {
		return
	}

	f.ahead.withdraw(&c.listing)

	now := time.Now()
	for _, m := range c.members {
		f.ahead.traffic.uncount(&m.stream, now)
	}
}

// Waiting returns how many reads wait for the store.
func (f *Fetcher) Waiting() int { return int(f.waiting.Load()) }

// Fetch gives turns to partitions, and returns an answer for each read of the request. It waits for the
// store, but only for a bounded time. When ctx ends, it answers at once with what it has.
//
// stalled tells that no partition has records because the store is late. The reads go on, and a
// later call finds them.
func (f *Fetcher) Fetch(ctx context.Context, req FetchRequest) (answers []Answer, stalled bool) {
	c, known := f.consumers.take(req.Consumer)
	if !known {
		c = newConsumer(time.Now())
	}
	defer func() { f.consumers.put(req.Consumer, c, len(c.members)) }()

	members := c.enter(req.Reads, time.Now())
	req.MaxBytes = responseBytes(&req, members)
	c.settling = req.MayGrow && time.Since(c.began) < settleTime
	if f.planted == forgetsAbsent {
		c.absent = nil
	}

	for {
		p := &pass{Fetcher: f, req: &req, consumer: c, members: members, answers: make([]Answer, len(members)), planning: f.Planning()}
		p.run(ctx)

		if p.answered || ctx.Err() != nil || !p.learned && p.lateAt.IsZero() {
			if held := len(c.absent) > 0 || c.settling; held && !p.answered {
				sleep.For(ctx, heldPause)
			}
			return p.answers, p.stalled && !p.answered
		}

		// Nothing is held during this wait, since the reads may be waiting for room in the cache.
		if !p.learned {
			awaitUntil(ctx, c.finished, p.lateAt)
		}
	}
}

// wait runs fn, which may wait for the store, on a goroutine of its own. It returns false if there are too many.
func (f *Fetcher) wait(fn func()) bool {
	if !f.slots.TryAcquire(1) {
		return false
	}

	started := f.spawn(func() {
		defer f.slots.Release(1)
		fn()
	})
	if !started {
		f.slots.Release(1)
	}
	return started
}

// read makes one read of a fetch.
func (f *Fetcher) read(ctx context.Context, req *FetchRead) (*Data, error) {
	data, err := f.source.Read(ctx, req.ReadRequest)
	if err == nil {
		data.AddAborted(req.AbortedInTail)
	}
	return data, err
}

// pendingRead waits for the store. It outlasts a fetch that has to respond, and the next one takes it
// over. So even a consumer that hardly waits gets its records, or the reason why it cannot.
type pendingRead struct {
	req  FetchRead
	done chan struct{}
	err  error // valid once done
	// result hands the records over after done, and is closed when they are gone.
	result chan *Data
}

// startRead returns nil if too many reads wait. finished is signalled when the read is done.
func (f *Fetcher) startRead(req FetchRead, finished chan<- struct{}) *pendingRead {
	r := &pendingRead{req: req, done: make(chan struct{}), result: make(chan *Data)}
	if !f.wait(func() { f.finishRead(r, finished) }) {
		return nil
	}
	return r
}

func (f *Fetcher) finishRead(r *pendingRead, finished chan<- struct{}) {
	defer close(r.result)

	f.waiting.Add(1)
	ctx, cancel := context.WithTimeout(f.life, readTimeout)
	data, err := f.read(ctx, &r.req)
	cancel()
	f.waiting.Add(-1)

	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("no response within %v: %w", readTimeout, err)
	}
	r.err = err
	close(r.done)
	signal(finished)
	if err != nil {
		return
	}

	expired := time.NewTimer(resultKept)
	defer expired.Stop()

	select {
	case r.result <- data:
		return
	case <-expired.C:
	case <-f.life.Done():
	}
	data.Release()
}

// serves tells whether the read's records are an answer to a request.
func (r *pendingRead) serves(req *FetchRead) bool {
	was := &r.req
	sameKind := was.Committed == req.Committed && was.Files == req.Files && was.HideGaps == req.HideGaps
	return sameKind && was.Offset == req.Offset && was.end() <= req.end()
}

// end is the first offset that a request does not want.
func (r *ReadRequest) end() int64 {
	if r.UpTo <= 0 {
		return r.Partition.TieredEnd
	}
	return min(r.UpTo, r.Partition.TieredEnd)
}

// signal leaves a note in a channel with room for one.
func signal(to chan<- struct{}) {
	select {
	case to <- struct{}{}:
	default: // It has been told already.
	}
}

// awaitUntil waits until done is closed or signalled, the time has come, or ctx has ended.
func awaitUntil(ctx context.Context, done <-chan struct{}, until time.Time) {
	if closed(done) || ctx.Err() != nil || !time.Now().Before(until) {
		return
	}

	timer := time.NewTimer(time.Until(until))
	defer timer.Stop()

	select {
	case <-done:
	case <-timer.C:
	case <-ctx.Done():
	}
}

// waitingSince returns when the load began that a call without waiting has met.
func waitingSince(err error, now time.Time) time.Time {
	if wait, ok := errors.AsType[*waitError](err); ok {
		return wait.since
	}
	return now
}
