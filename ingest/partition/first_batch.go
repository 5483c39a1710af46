package partition

import "errors"

// ErrOvertakes refuses a batch that would be its producer's first in a partition, although an earlier one may be on its way.
// Its producer sends both again.
var ErrOvertakes = errors.New("partition: an earlier batch of the producer has not been written")

// arrivalMilli is for how long after a move a batch may still wait in the former shard's queue, or for its retry.
const arrivalMilli = 60 * 1000

// doubts tells whether to refuse a sequence with which an unknown producer does not begin.
//
// Say that batch 0 waits for its turn at the former leader, and Java's producer sends batch 1 to this one. If 1
// were written, 0 could never be. Java retries in order, so 1 comes again only after 0. A producer that was merely
// forgotten sends the same batch again, which is then taken.
func (r *proposed) doubts(p *part, pr *proposal) bool {
	if p.arrivedAt == 0 || r.now-p.arrivedAt >= arrivalMilli {
		return false
	}
	if first, refused := r.doubted[pr.producer]; refused && first == pr.first {
		return false
	}

	if r.doubted == nil || len(r.doubted) >= maxDropped {
		r.doubted = map[producerKey]int32{}
	}
	r.doubted[pr.producer] = pr.first
	return true
}
