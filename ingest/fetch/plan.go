package fetch

import (
	"errors"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/index"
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
	// served is the position of the first partition with records from the tail, or -1. The session's
	// next fetch starts after it, so that none starves.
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
	cold *index.Data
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
	// retryAt, if set, is when the store is asked again for records that are late.
	retryAt time.Time
	// holdUntil, if set, keeps the fetch waiting until then even if max_wait_ms is shorter.
	holdUntil time.Time
}

func (o *outlook) add(other *outlook) {
	o.urgent = o.urgent || other.urgent
	o.full = o.full || other.full
	o.pending = o.pending || other.pending
	o.throttled = o.throttled || other.throttled
	if !other.retryAt.IsZero() {
		o.retryAt = other.retryAt
	}
	if !other.holdUntil.IsZero() {
		o.holdUntil = earliest(other.holdUntil, o.holdUntil)
	}
}

// awaitsStore tells whether records are on their way. It may also be a check that is.
func (o *outlook) awaitsStore() bool { return o.pending || o.throttled || !o.retryAt.IsZero() }

// earliest returns t, or other if that is set and earlier.
func earliest(t, other time.Time) time.Time {
	if !other.IsZero() && other.Before(t) {
		return other
	}
	return t
}

// idle tells whether the plan has nothing to send, and only new records can change that.
func (p *plan) idle() bool { return p.bytes == 0 && p.outlook == outlook{} }

// plan decides for each located partition what to send. It reads no stored bytes: it starts
// the cold read and checks in work, and uses those that have finished since an earlier pass.
// It overwrites reuse, the results of that pass.
func (h *Handler) plan(req *request, located locations, work *background, reuse []result) plan {
	working := req.wire.Working()
	defer func() { req.wire.Worked(working) }()

	out := plan{results: reuse[:0], served: -1}
	if reuse == nil && !located.incremental {
		out.results = make([]result, 0, len(located.partitions))
	}

	rules := h.newRules(req)
	room := work.beginPass()
	planning := h.coldReads.fetcher().Planning()

	var loc location
	for located.next(&loc) {
		res, wished := newResult(&loc), len(work.wish.reads)
		ahead, err := rules.apply(&loc, &res, room, work)
		if errors.Is(err, partition.ErrMoving) {
			out.moving = loc.Target
		}

		if len(res.tail) > 0 {
			room.spend(res.bytes)
			if out.served < 0 {
				out.served = loc.position
			}
		}

		out.bytes += res.bytes
		out.add(&ahead)
		out.resubscribe = out.resubscribe || loc.resubscribe
		if res.hasNews() {
			out.results = append(out.results, res)
		}

		if len(work.wish.reads) == wished {
			continue
		}
		if waited := planning.Step(); !working.IsZero() { // A quota counts only work.
			working = working.Add(waited)
		}
	}
	planning.Pause()

	work.wish.mayGrow = h.mayGrow(req, len(located.partitions), work)
	work.wish.hurried = out.bytes > 0 && out.bytes >= req.minBytes

	ahead := work.endPass(coldRoom(req, room, len(work.wish.reads)))
	if ahead.awaitsStore() && req.skipsWhenEmpty(len(located.partitions)) {
		ahead.holdUntil = req.until(storePatience)
	}

	out.add(&ahead)
	return out
}

// mayGrow tells whether a replay that begins with this fetch of so many partitions waits for more of them.
//
// Each leader sends its partitions to a reader in its own time, and nothing tells how many topics are yet to come. So each replay
// waits there, but never twice without records in between: the index takes a consumer that it has forgotten for a new one.
// At a leader only a connection's first replay waits, or a consumer near the tail might never catch up.
func (h *Handler) mayGrow(req *request, partitions int, work *background) bool {
	isReader := h.o.Leaders != nil
	if isReader && work.ready && work.read.bytes > 0 {
		req.conn.firstCold.Store(nil)
	}

	isFirst := len(work.wish.reads) > 0 && req.conn.beginsColdReads(req.began)
	staysAlone := req.roomForOne || req.skipsWhenEmpty(partitions)
	return isFirst && (isReader || !staysAlone)
}

// refuseEmpty has the client try again, where it would get nothing although there are records. All clients retry after this error.
func (p *plan) refuseEmpty() {
	for i := range p.results {
		if res := &p.results[i]; res.hasUnread() && res.bytes == 0 && res.cold == nil && !res.needsAction() {
			res.err, res.bounds = kerr.NotLeaderForPartition.Code, noBounds
		}
	}
}

// coldRoom returns how much a fetch reads of so many partitions in the store. left is the room that the tail leaves.
func coldRoom(req *request, left budget, partitions int) (maxBytes int, minOne bool) {
	// Either kind may fill a response, so they take turns in going first. Several consumers may share
	// a connection, and with a counter each of them could always meet the same kind.
	if rand.IntN(2) == 0 {
		left = budget{free: req.maxBytes, minOne: req.minOne}
	}
	return min(left.free, max(coldResponseBytes, coldBytesPerPartition*partitions, req.minBytes)), left.minOne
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
	free   int
	minOne bool // whether the next batch is sent whatever its size
}

// limit returns how many bytes a partition may take.
func (b *budget) limit(p *partitionRequest) int { return min(b.free, int(p.maxBytes)) }

func (b *budget) spend(bytes int) {
	if bytes > 0 {
		b.free = max(b.free-bytes, 0)
		b.minOne = false
	}
}
