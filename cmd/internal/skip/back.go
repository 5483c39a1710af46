package skip

import (
	"thermocline/ingest/partition"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// Search looks for the offset that lies count before a partition's end, without counting offsets that were skipped.
// Else "the last 50" of a promoted partition would lie among those, and leave out all its records.
// Its caller does the fetching, and so can fetch for many partitions at once.
//
// It first looks at the offset end-count. If that was written before the last restore, a short skip may lie behind
// it. The search then bisects for the first offset of the last incarnation, which is where such a skip begins.
type Search struct {
	start, end, count int64
	// incarnation is that of the last offsets, or higher.
	incarnation uint32
	// The last incarnation begins within [low, high], and next is the offset to look at.
	low, high, next int64
	// behindGaps, if set, is where the batches end that cover next and have no records.
	behindGaps int64
}

// NewSearch begins a search in the offsets [start, end). With a leader epoch of 0 or less, it finds
// no skip that is shorter than count.
func NewSearch(start, end, count int64, leaderEpoch int32) *Search {
	s := &Search{start: start, incarnation: incarnationOf(leaderEpoch)}
	s.begin(end, count)
	return s
}

func incarnationOf(leaderEpoch int32) uint32 { return shard.IncarnationOf(uint64(max(leaderEpoch, 0))) }

func (s *Search) begin(end, count int64) {
	s.end, s.count = end, count
	s.low, s.high, s.next = s.Offset(), end, s.Offset()
}

func (s *Search) stop() { s.next = s.high }

// Wants returns the offset from which batches must be fetched, or false if the search is over.
func (s *Search) Wants() (offset int64, ok bool) {
	return max(s.next, s.behindGaps), s.end-s.count > s.start && s.next < s.high
}

// Take looks at what was fetched. Without a whole batch the search is over, since those of a skip are tiny.
func (s *Search) Take(batches []byte) {
	b, rest, err := batch.Next(batches)
	if err != nil {
		s.stop()
		return
	}

	// Batches that only cover offsets tell nothing. If they are a skip's, its marker follows them.
	for b.IsGap() && b.LastOffset()+1 < s.end {
		s.behindGaps = max(s.behindGaps, s.next+1, b.LastOffset()+1)
		if b, rest, err = batch.Next(rest); err != nil {
			return
		}
	}
	s.behindGaps = 0

	skipped, isSkip := partition.ReadSkip(b)
	switch {
	case incarnationOf(b.LeaderEpoch()) < s.incarnation:
		s.low = max(s.next, b.LastOffset()) + 1
	case isSkip && skipped.From < s.end: // After compaction, a fetch may bring the marker that was passed already.
		s.before(skipped.From, s.count-max(s.end-skipped.To, 0))
		return
	case s.low == s.Offset():
		s.stop()
		return
	default:
		s.high = s.next
	}

	if s.next = s.low + (s.high-s.low)/2; s.low >= s.high {
		s.before(s.high, s.count-(s.end-s.high))
	}
}

// before goes on with the earlier incarnations.
func (s *Search) before(end, count int64) {
	s.incarnation = max(s.incarnation, 1) - 1
	s.begin(end, count)
}

// Offset is the result, or the partition's start. Before the search is over, it may count skipped offsets.
func (s *Search) Offset() int64 { return max(s.end-s.count, s.start) }

// Back searches one partition. fetch returns the first batches from an offset on.
func Back(start, end, count int64, fetch func(offset int64) ([]byte, error)) (int64, error) {
	s := NewSearch(start, end, count, 0)
	for offset, more := s.Wants(); more; offset, more = s.Wants() {
		batches, err := fetch(offset)
		if err != nil {
			return 0, err
		}
		s.Take(batches)
	}
	return s.Offset(), nil
}
