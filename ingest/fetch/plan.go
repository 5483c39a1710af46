package fetch

import (
	"errors"
	"time"

	"thermocline/ingest/internal/backend"
	"thermocline/ingest/partition"
)

// plan is what one pass over a fetch's partitions would send.
type plan struct {
	outlook
	// results has the partitions that the response must list, in the order in which they were served.
	results []result
	bytes   int
	// moving is a partition that is between two shards, if its Replica is set.
	moving backend.Target
	// served is the position after which the session's next fetch starts, if bytes is above zero.
	served int
	// resubscribe is set if a partition is no longer where the fetch subscribed to it.
	resubscribe bool
}

// result is the plan for one partition: its response, and where load finds the records. It
// keeps no View, because a fetch may wait for long.
type result struct {
	partitionResponse
	request *partitionRequest
	target  backend.Target
	// end is the first offset that the client may not read: the high watermark, or the last
	// stable offset. It is zero after most errors.
	end  int64
	tail []partition.TailRef
	cold *coldRead
}

// outlook says what waiting can bring, for one partition or for all.
type outlook struct {
	// urgent means that the client must learn something at once, such as an error.
	urgent bool
	// full means that there are more records than fit, so waiting adds none.
	full bool
	// pending means that a cold read or a check is under way, which will wake the fetch.
	pending bool
	// throttled means that a cold read could not start, and must be tried again.
	throttled bool
	// holdUntil, if set, keeps the fetch waiting until then even if max_wait_ms is shorter.
	holdUntil time.Time
}

func (o *outlook) add(other *outlook) {
	o.urgent = o.urgent || other.urgent
	o.full = o.full || other.full
	o.pending = o.pending || other.pending
	o.throttled = o.throttled || other.throttled
	if !other.holdUntil.IsZero() {
		o.holdUntil = earliest(other.holdUntil, o.holdUntil)
	}
}

// earliest returns t, or other if that is set and earlier.
func earliest(t, other time.Time) time.Time {
	if !other.IsZero() && other.Before(t) {
		return other
	}
	return t
}

// idle tells whether the plan has nothing to send, and only new records can change that.
func (p *plan) idle() bool { return p.bytes == 0 && p.outlook == outlook{} }

// pendingPolicy says what a pass does about partitions whose reads are still under way.
type pendingPolicy int

const (
	// reserveForPending keeps their share of the response free.
	reserveForPending pendingPolicy = iota
	// skipPending gives it to the others, when the fetch will not wait any more.
	skipPending
)

// plan decides for each located partition what to send. It reads no stored bytes: it starts
// cold reads and checks in work, and uses those that have finished since an earlier pass.
// It overwrites reuse, the results of that pass.
func (h *Handler) plan(req *request, located locations, work *background, policy pendingPolicy, reuse []result) plan {
	defer req.wire.Worked(req.wire.Working())

	out := plan{results: reuse[:0]}
	if reuse == nil && !located.incremental {
		out.results = make([]result, 0, len(located.partitions))
	}

	rules := h.newRules(req)
	room := budget{total: req.maxBytes, free: req.maxBytes, minOne: req.minOne}
	turn := rotation{served: -1}

	var loc location
	for located.next(&loc) {
		res := newResult(&loc)
		ahead, err := rules.apply(&loc, &res, room, work)
		if errors.Is(err, partition.ErrMoving) {
			out.moving = loc.Target
		}

		if ahead.pending && policy == reserveForPending {
			room.reserve(loc.request)
		}
		room.spend(res.bytes)

		turn.note(loc.position, &res, ahead.pending)
		out.add(&ahead)
		out.resubscribe = out.resubscribe || loc.resubscribe
		if res.hasNews() {
			out.results = append(out.results, res)
		}
	}

	out.bytes = room.spent
	out.served = turn.served
	return out
}

func newResult(loc *location) result {
	return result{partitionResponse: emptyResponse(loc.request.partition), request: loc.request, target: loc.Target}
}

// hasNews tells whether a response must list the partition. Outside of a session that is always so.
func (res *result) hasNews() bool {
	if res.bytes > 0 || res.needsAction() {
		return true
	}
	return !res.request.hasSent || res.request.sent != res.bounds
}

// hasUnread tells whether there are records that the client may read.
func (res *result) hasUnread() bool { return res.request.offset < res.end }

// budget is the room for records in a response.
type budget struct {
	total, spent int
	free         int  // what is neither spent nor reserved
	minOne       bool // whether the next batch is sent whatever its size
}

// limit returns how many bytes a partition may take.
func (b *budget) limit(p *partitionRequest) int { return min(b.free, int(p.maxBytes)) }

// limitUnreserved is limit as if nothing were reserved.
func (b *budget) limitUnreserved(p *partitionRequest) int {
	return min(b.total-b.spent, int(p.maxBytes))
}

func (b *budget) reserve(p *partitionRequest) {
	b.free = max(b.free-int(p.maxBytes), 0)
	b.minOne = false
}

func (b *budget) spend(bytes int) {
	if bytes > 0 {
		b.free = max(b.free-bytes, 0)
		b.spent = b.spent + bytes
		b.minOne = false
	}
}

// rotation finds the position after which a session's next fetch starts, so that no partition
// starves. That is the first partition with records. Since only a few cold reads fit into one
// fetch, it advances over those that were served from the store, until one was left out.
type rotation struct {
	served  int // -1 until one was
	leftOut bool
}

func (r *rotation) note(position int, res *result, pending bool) {
	switch {
	case res.bytes == 0 && !pending:
		r.leftOut = r.leftOut || res.hasUnread()
	case r.served < 0:
		r.served = position
	case res.cold != nil && !r.leftOut:
		r.served = position
	}
}
