package compact

import "thermocline/wal/batch"

// Bugs are switches that open one rule each, for tests and the simulator.
type Bugs struct {
	// DropNewest: a record goes when its key is known, newer or not.
	DropNewest bool
	// EarlyHorizon: a tombstone's time begins before what it deletes is gone.
	EarlyHorizon bool
	// DropTombstones: a record without value goes at once.
	DropTombstones bool
	// DropEmptyEnd: the last batch of a round goes like any other.
	DropEmptyEnd bool
	// DropMarkers: a transaction's marker does not wait for its records.
	DropMarkers bool
	// MoveOffsets: what stays of a batch moves up to its end.
	MoveOffsets bool
}

// Planted is a Filter with bugs. They work before and after each batch, so nobody who reads
// the filter has to think of them.
type Planted struct {
	*Filter
	bugs Bugs
}

// Plant is NewFilter with bugs.
func Plant(r Round, bugs Bugs) *Planted { return &Planted{NewFilter(r), bugs} }

// Batch implements Filter's.
func (p *Planted) Batch(b batch.Batch) (batch.Batch, error) {
	if p.bugs.DropMarkers && b.IsControl() {
		p.open[b.ProducerID()] = false
	}
	out, err := p.Filter.Batch(b)
	if err != nil || out == nil || out.IsControl() {
		return out, err
	}
	switch _, waits := out.DeleteHorizon(); {
	case p.bugs.EarlyHorizon && !waits && b.LastOffset() >= p.r.Newest.End():
		return batch.Retain(out, p.r.Now()+p.r.DeleteRetention, func(batch.Record) bool { return true })
	case b.BaseOffset() >= p.r.Newest.End():
	case p.bugs.DropNewest:
		return without(out, func(r batch.Record) bool {
			_, known := p.r.Newest.Newest(r.Key)
			return known
		})
	case p.bugs.DropTombstones:
		return without(out, func(r batch.Record) bool { return r.Value == nil })
	case p.bugs.DropEmptyEnd && out.Count() == 0:
		return nil, nil
	case p.bugs.MoveOffsets && out.Count() < b.Count():
		out.Stamp(b.BaseOffset()+int64(b.Count()-out.Count()), b.LeaderEpoch())
	}
	return out, nil
}

// without takes records out of a batch; it is b itself if none goes.
func without(b batch.Batch, goes func(batch.Record) bool) (batch.Batch, error) {
	out, err := batch.Retain(b, batch.KeepHorizon, func(r batch.Record) bool { return !goes(r) })
	if err == nil && out.Count() == b.Count() {
		return b, nil
	}
	return out, err
}
