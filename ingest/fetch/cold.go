package fetch

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"thermocline/index"
	"thermocline/ingest/partition"
	"thermocline/metadata"
)

// coldReads has what the cold reads of all fetches share: the planner, the memory and the throttle.
type coldReads struct {
	o                    *Options
	fetcher              func() *index.Fetcher
	memory               *responseMemory
	throttle             index.Meter
	smallLane, largeLane lane
	failures             failureLog

	// planned sums up the planning of all reads.
	planned atomic.Int64

	// admitting makes one fetch see what the one before has charged.
	admitting sync.Mutex
}

func newColdReads(o *Options) *coldReads {
	return &coldReads{
		o:         o,
		fetcher:   sync.OnceValue(func() *index.Fetcher { return index.NewFetcher(o.Partitions.Cold) }),
		memory:    newResponseMemory(o.ColdMemory),
		throttle:  index.Meter{Pace: o.ColdPace, CreditTime: minThrottledRead, CreditBytes: distantCredit},
		smallLane: lane{index.Meter{Pace: o.ColdPace}, smallLaneShare},
		largeLane: lane{index.Meter{Pace: o.ColdPace}, largeLaneShare},
	}
}

// coldKey says where a partition's read starts.
type coldKey struct {
	partition partition.Key
	offset    int64
}

// coldWish is what a pass wants of the store: its partitions that have no answer yet.
type coldWish struct {
	keys   []coldKey
	topics []*metadata.Topic
	reads  []index.FetchRead
	// bytes sums up the partitions' limits.
	bytes int64
	// hurried is for its coldDemand.
	hurried bool
	// These are for the index.FetchRequest.
	minBytes, maxBytes int
	minOne, mayGrow    bool
	roundTrip          time.Duration
}

func (w *coldWish) add(key coldKey, topic *metadata.Topic, read index.FetchRead) {
	if len(w.reads) == cap(w.reads) { // append grows large slices by a quarter, and would copy each read five times.
		w.reads = slices.Grow(w.reads, len(w.reads))
	}

	w.keys = append(w.keys, key)
	w.topics = append(w.topics, topic)
	w.reads = append(w.reads, read)
	w.bytes += int64(read.MaxBytes)
}

func (w *coldWish) demand() coldDemand {
	return coldDemand{bytes: max(min(int64(w.maxBytes), w.bytes), 1), partitions: len(w.reads), hurried: w.hurried}
}

// coldRead is one fetch's read of all its partitions that are in the store. Its goroutine
// has it until done is closed, and the fetch from then on.
type coldRead struct {
	all    *coldReads
	cancel context.CancelFunc
	done   chan struct{}

	answers map[coldKey]*coldAnswer
	bytes   int
	// minOne tells that it had the right to the one batch that may exceed the limits.
	minOne bool
	// stalledUntil is set if it has nothing because the store is late. Then it is tried again.
	stalledUntil time.Time

	// memory is taken from coldReads.memory. unsent bytes have been charged to the throttle, and are in no response yet.
	memory, unsent int64
	lane           *lane
}

type coldAnswer struct {
	index.Answer
	// pass is the last one that has used it. A request may name a partition twice.
	pass int
}

// start begins a read that admit has allowed. wake is signalled when it is done.
func (c *coldReads) start(connected context.Context, consumer uint64, wish coldWish, grant coldGrant, wake signal) *coldRead {
	ctx, cancel := context.WithCancel(connected)
	r := &coldRead{all: c, cancel: cancel, done: make(chan struct{}), minOne: wish.minOne}
	r.memory, r.unsent, r.lane = grant.bytes, grant.bytes, grant.lane
	req := index.FetchRequest{
		Consumer: consumer, Reads: wish.reads, RoundTrip: wish.roundTrip,
		MinBytes: wish.minBytes, MaxBytes: int(grant.bytes), MinOne: wish.minOne, MayGrow: wish.mayGrow,
	}

	c.o.Wire.Go(func() {
		defer wake.wake()
		defer close(r.done)

		answers, stalled := c.fetcher().Fetch(ctx, req)
		if connected.Err() != nil { // It could not leave during the fetch.
			c.fetcher().Leave(req.Consumer)
		}
		if stalled {
			r.stalledUntil = time.Now().Add(stalledRetry)
		}
		r.keep(&wish, answers)

		// A fetch that the store fails pauses anyway, and its tries must not use up the rate of sound replays.
		failed := r.bytes == 0 && slices.ContainsFunc(answers, func(a index.Answer) bool { return a.Err != nil })
		if !stalled && !failed {
			c.charge(max(grant.leastCharge-int64(r.bytes), 0), grant.lane)
		}
	})
	return r
}

// keep stores the answers, and settles memory and throttle for what they have.
func (r *coldRead) keep(wish *coldWish, answers []index.Answer) {
	r.answers = make(map[coldKey]*coldAnswer, len(answers))
	kept := make([]coldAnswer, len(answers))

	for i, answer := range answers {
		if r.answers[wish.keys[i]] != nil { // Only the first mention has an answer.
			continue
		}

		kept[i].Answer = answer
		r.answers[wish.keys[i]] = &kept[i]
		if answer.Data != nil {
			r.bytes += answer.Data.Bytes
		}
		if answer.Err != nil {
			r.all.logFailure(wish.topics[i].Name, wish.keys[i], answer.Err)
		}
	}
	r.resize(int64(r.bytes))
}

// resize corrects what the read has taken. It grows only for one batch that is larger than what was asked for.
func (r *coldRead) resize(bytes int64) {
	if bytes > r.memory {
		r.all.memory.force(bytes - r.memory)
	} else {
		r.all.memory.give(r.memory - bytes)
	}

	r.all.charge(bytes-r.unsent, r.lane)
	r.memory, r.unsent = bytes, bytes
}

func (r *coldRead) finished() bool {
	select {
	case <-r.done:
		return true
	default:
		return false
	}
}

// stop has the read answer with what is there.
func (r *coldRead) stop() {
	r.cancel()
	<-r.done
}

// noteSent makes the charge final for the first bytes of an answer, which a response has.
func (r *coldRead) noteSent(data *index.Data, p *partitionResponse) {
	next := data.NextOffset
	if p.bytes < data.Bytes {
		next = p.nextOffset()
	}

	data.Sent(p.bytes, next)
	p.pieces = data.ForResponse(p.pieces)
	r.unsent -= int64(p.bytes)
}

// release gives back all that a finished read has. Bytes that were never sent cost nothing in the end. It may be called on nil.
func (r *coldRead) release() {
	if r == nil {
		return
	}

	for _, answer := range r.answers {
		if answer.Data != nil {
			answer.Data.Release()
		}
	}
	r.resize(0)
}
