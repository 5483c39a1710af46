package partition

import (
	"slices"

	"thermocline/tiering/format"
	"thermocline/wal/shard"
)

// boundsStride is how many partitions Bounds and Partitions look at before they let
// the shard's goroutine in: some 20 µs.
const boundsStride = 256

// Bounds appends to dst what there is of each partition of refs, in that order.
// Each is true for itself: the shard goes on in between.
func (s *Set) Bounds(refs []format.PartitionRef, dst []Bounds) []Bounds {
	dst = slices.Grow(dst, len(refs))
	for part := range slices.Chunk(refs, boundsStride) {
		s.mu.RLock()
		for _, ref := range part {
			b := Bounds{Ref: ref}
			if p := s.applied.parts.byRef[ref]; p != nil {
				b = p.bounds()
			}
			dst = append(dst, b)
		}
		s.mu.RUnlock()
	}
	return dst
}

// Partitions appends to dst the next partitions by number after the given one (0:
// from the first on), at most limit. Numbers are never reused: whoever goes through
// them all misses none that was there all the time, and sees none twice.
func (s *Set) Partitions(after format.PartitionRef, limit int, dst []Bounds) []Bounds {
	for limit > 0 {
		s.mu.RLock()
		list := s.applied.parts.after(after)
		for _, p := range list[:min(boundsStride, len(list))] {
			if after = p.state.ref; !p.gone && p.state.standing <= leaving && limit > 0 {
				dst = append(dst, p.bounds())
				limit--
			}
		}
		s.mu.RUnlock()
		if len(list) <= boundsStride {
			break
		}
	}
	return dst
}

func (p *part) bounds() Bounds {
	st := p.state
	return Bounds{
		Ref: st.ref, Exists: true, Key: st.key, Topic: p.topic.cur.name, Config: p.topic.cur.config,
		LogStart: st.logStart, TieredEnd: st.tieredEnd, HW: p.hw, LogEnd: st.logEnd, Decided: st.decidedEnd(),
		HotBytes: st.tail.bytes, ColdBytes: st.cold.bytes, ColdFrom: st.cold.from, WrittenBytes: p.written,
		CleanedTo: max(st.cold.cleanedTo, st.logStart), CleanBytes: st.cold.cleanBytes,
	}
}

// Removals is a digest of what has been deleted, has expired or was compacted in the shard's objects,
// lent records included. It changes when more is, and is 0 while nothing ever was. Each
// incarnation has digests of its own: a restore may bring back objects that were purged.
func Removals(s *Set) (digest uint64) {
	s.mu.RLock()
	t := &s.applied.parts
	digest = uint64(t.nextRef) - 1 - uint64(len(t.byRef)) // how many partitions are gone
	incarnation := uint64(shard.IncarnationOf(s.applied.term))
	s.mu.RUnlock()
	for after, more := format.PartitionRef(0), true; more; {
		s.mu.RLock()
		list := s.applied.parts.after(after)
		for _, p := range list[:min(boundsStride, len(list))] {
			st := p.state
			// Records that were deleted in the tail count once they are in the store.
			if removed := min(st.logStart, st.tieredEnd) + st.cold.cleanedTo; !p.gone {
				digest += uint64(removed) * (uint64(st.ref)*0x9e3779b97f4a7c15 | 1)
			}
			after = st.ref
		}
		more = len(list) > boundsStride
		s.mu.RUnlock()
	}
	return digest * (incarnation*0xbf58476d1ce4e5b9<<1 | 1)
}

// HasHad tells whether the shard has ever had a partition of that number.
func (s *Set) HasHad(ref format.PartitionRef) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	next := s.applied.parts.nextRef
	return next == 0 || ref < next // 0: all numbers are used up
}
