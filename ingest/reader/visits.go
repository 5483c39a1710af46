package reader

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"thermocline/ingest/partition"
)

// Visits tells a leader whether the consumers that it has sent to a reader have arrived. Their offsets
// cannot tell that if the topic has a drift, since the reader holds back the partitions that are ahead.
//
// A consumer is known by its partition and offset, which are the same at both brokers. The zero value is ready for use.
type Visits struct {
	// A reader uses refused, and a leader the others.
	expected, arrived, served, refused recentOffsets
	// active is when a consumer was last expected or reported, at any offset.
	active atomic.Pointer[time.Time]
}

// Visit is what a reader reports of a fetch.
type Visit byte

const (
	// NoVisit reports nothing.
	NoVisit Visit = iota
	// Arrived reports a fetch of a consumer that has yet to get records there.
	Arrived
	// Served reports a fetch of a consumer that gets records there, perhaps only of other partitions.
	Served
)

// Expect notes that a consumer has been sent to a reader.
func (v *Visits) Expect(key partition.Key, offset int64, now time.Time) {
	v.expected.note(position{key, offset}, now)
	v.active.Store(&now)
}

// Active tells whether any consumer has been at a reader lately, and so may return.
func (v *Visits) Active(now time.Time) bool {
	active := v.active.Load()
	return active != nil && now.Sub(*active) < offsetsKept
}

// report takes what a reader says of its fetches. It keeps the offsets that were expected.
func (v *Visits) report(parts []partQuestion, now time.Time) {
	if !slices.ContainsFunc(parts, func(p partQuestion) bool { return p.visit != NoVisit }) {
		return
	}
	v.active.Store(new(now))

	for _, p := range parts {
		switch at := (position{p.key, p.offset}); {
		case p.visit == NoVisit || !v.expected.has(at, now):
		case p.visit == Served:
			v.served.note(at, now)
		default:
			v.arrived.note(at, now)
		}
	}
}

// Last returns when readers have last reported each kind of visit, or the zero time.
func (v *Visits) Last(key partition.Key, offset int64) (arrived, served time.Time) {
	at := position{key, offset}
	return v.arrived.last(at), v.served.last(at)
}

// Refuse notes that this reader has sent a consumer back because it could not read the store.
func (v *Visits) Refuse(key partition.Key, offset int64, now time.Time) {
	v.refused.note(position{key, offset}, now)
}

// Refused tells whether that has happened lately. The reader then reports no such fetch, so that the leader serves it.
func (v *Visits) Refused(key partition.Key, offset int64, now time.Time) bool {
	return v.refused.has(position{key, offset}, now)
}

const (
	// offsetsKept is how long an offset counts as recent.
	offsetsKept = time.Minute
	// maxOffsets is how many newer offsets may come before one is dropped early.
	maxOffsets = 100_000
)

type position struct {
	key    partition.Key
	offset int64
}

// recentOffsets remembers when offsets were last noted. It drops the older of two maps as a whole.
type recentOffsets struct {
	mu           sync.Mutex
	newer, older map[position]time.Time
	newerSince   time.Time
}

func (r *recentOffsets) note(at position, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if len(r.newer) >= maxOffsets || now.Sub(r.newerSince) >= offsetsKept {
		r.older = r.newer
		r.newer = map[position]time.Time{}
		r.newerSince = now
	}
	r.newer[at] = now
}

func (r *recentOffsets) last(at position) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()

	if noted, found := r.newer[at]; found {
		return noted
	}
	return r.older[at]
}

func (r *recentOffsets) has(at position, now time.Time) bool {
	return now.Sub(r.last(at)) < offsetsKept
}
