package skip

import (
	"thermocline/ingest/partition"
	"thermocline/wal/batch"
)

// Search looks for the offset that lies count before a partition's end, without counting offsets that were skipped.
// Else "the last 50" of a promoted partition would lie among those, and leave out all its records.
// Its caller does the fetching, and so can fetch for many partitions at once.
type Search struct {
	start, end, count int64
	// next is the first offset that has not been looked at.
	next int64
}

// NewSearch begins a search in the offsets [start, end).
func NewSearch(start, end, count int64) *Search {
	return &Search{start: start, end: end, count: count, next: end - count}
}

// Wants returns the offset from which batches must be fetched, or false if the search is over.
func (s *Search) Wants() (offset int64, ok bool) {
	return s.next, s.end-s.count > s.start && s.next < s.end
}

// Take looks at what was fetched. Without a whole batch the search is over, since those of a skip are tiny.
func (s *Search) Take(batches []byte) {
	b, rest, err := batch.Next(batches)
	if err != nil {
		s.next = s.end
		return
	}

	// Batches that only cover offsets tell nothing. If they are a skip's, its marker follows them.
	for b.IsGap() {
		s.next = max(s.next, b.LastOffset()) + 1
		if b, rest, err = batch.Next(rest); err != nil || s.next >= s.end {
			return
		}
	}

	skipped, found := partition.ReadSkip(b)
	if !found || skipped.From > s.end-s.count {
		s.next = s.end
		return
	}
	*s = *NewSearch(s.start, skipped.From, s.count-max(s.end-skipped.To, 0))
}

// Offset is the result, or the partition's start. Before the search is over, it may count skipped offsets.
func (s *Search) Offset() int64 { return max(s.end-s.count, s.start) }

// Back searches one partition. fetch returns the first batches from an offset on.
func Back(start, end, count int64, fetch func(offset int64) ([]byte, error)) (int64, error) {
	s := NewSearch(start, end, count)
	for offset, more := s.Wants(); more; offset, more = s.Wants() {
		batches, err := fetch(offset)
		if err != nil {
			return 0, err
		}
		s.Take(batches)
	}
	return s.Offset(), nil
}
