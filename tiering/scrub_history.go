package tiering

import (
	"context"

	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// That a shard does not refer to a segment is one log's word. If that log was rolled back, or
// rebuilt with a loss, the segment may be the only copy of acknowledged records. So an orphan is
// read before it is deleted, and goes only if its records are dead or the shard has the same.

// Verdict is what a shard says of records in a segment that it does not refer to.
type Verdict uint8

// The verdicts, from the mildest on.
const (
	// Redundant records are dead, or the shard has the same in the store.
	Redundant Verdict = iota
	// Undecided records cannot be compared yet: a later scrub looks again.
	Undecided
	// Diverged records are of another history than the shard's, which has others at their offsets or none.
	Diverged
)

// OrphanPart is what an unreferenced segment has of one partition.
type OrphanPart struct {
	*format.PartitionIndex
	// Merged: compaction may have rewritten its batches.
	Merged bool
	// LastBatch reads its last batch, which is nil if it is damaged. The function is nil once enough
	// batches of the segment have been read.
	LastBatch func() (batch.Batch, error)
}

const (
	// comparedParts bounds the partitions of one segment whose batches are read. Histories differ in
	// all that is written after they part, so a few tell as much as all.
	comparedParts = 16
	// lifeBits of a Raft index count the entries between two restores.
	lifeBits = 32
)

// withoutDiverged takes what has to stay out of orphans that are due. Beside a diverged segment
// those of its term stay, and all of the directory, which a restore of that history needs.
func (s *scrub) withoutDiverged(ctx context.Context, state *ScrubState, due map[format.Name]int64) (gone []format.Name, _ error) {
	verdicts := map[format.Name]Verdict{}
	for n, size := range due {
		// Whoever restores to a time gives up what came after it.
		if n.Kind != format.KindSegment || s.divergedTerms[n.Term] || n.Number>>lifeBits < state.Index>>lifeBits {
			continue
		}

		verdict, err := s.judge(ctx, state, n, size)
		if err != nil && !final(err) { // nobody can read a damaged one
			return nil, err
		}
		verdicts[n] = verdict
		if verdict == Diverged {
			s.divergedTerms[n.Term] = true
		}
		s.undecided = s.undecided || verdict == Undecided
	}

	for n := range due {
		switch {
		case s.divergedTerms[n.Term] || n.Kind != format.KindSegment && len(s.divergedTerms) > 0:
			s.report.Diverged++
		case verdicts[n] == Undecided || n.Kind != format.KindSegment && s.undecided:
			s.report.Young++
		default:
			gone = append(gone, n)
		}
	}
	return gone, nil
}

// judge holds a segment against the shard.
func (s *scrub) judge(ctx context.Context, state *ScrubState, n format.Name, size int64) (Verdict, error) {
	if size < format.FooterFixedLen {
		return Redundant, nil
	}

	key := format.ObjectKey(s.Cluster, n.Key())
	footer := make([]byte, format.FooterFixedLen)
	if err := readFull(ctx, s.Store, key, size-format.FooterFixedLen, footer); err != nil {
		return Redundant, err
	}

	info, data, err := format.SegmentEnd(footer)
	data += format.SegmentHeaderLen
	switch {
	case err != nil || data > size:
		return Redundant, err
	case info.LastIndex > state.Index: // an earlier term uploads nothing that a later leader lacks
		return Diverged, nil
	case s.Compare == nil && info.LastIndex > state.Manifest.TieredIndex:
		return Undecided, nil
	case s.Compare == nil:
		return Redundant, nil
	}

	rest := make([]byte, size-data)
	if err := readFull(ctx, s.Store, key, data, rest); err != nil {
		return Redundant, err
	}

	_, parts, err := format.ReadRowless(n.Key(), rest, size)
	verdict := Redundant
	reads := 0
	for i := 0; i < len(parts) && verdict != Diverged; i++ {
		part := OrphanPart{PartitionIndex: parts[i], Merged: info.Merged}
		if reads < comparedParts {
			part.LastBatch = func() (batch.Batch, error) {
				reads++
				return s.lastBatch(ctx, key, parts[i])
			}
		}
		verdict = max(verdict, s.Compare(ctx, part))
	}
	return verdict, err
}

func (s *scrub) lastBatch(ctx context.Context, key string, x *format.PartitionIndex) (last batch.Batch, err error) {
	from := x.Floor(x.LastOffset)
	p := make([]byte, max(0, x.Position+x.Length-from))
	if err := readFull(ctx, s.Store, key, from, p); err != nil {
		return nil, err
	}

	for len(p) > 0 && err == nil {
		last, p, err = batch.Next(p)
	}
	if err != nil || last == nil || last.CheckCRC() != nil {
		return nil, nil
	}
	return last, nil
}
