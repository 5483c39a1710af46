package compact

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sort"

	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// Round is what a Filter goes by.
type Round struct {
	// Newest knows the dirty part of the log.
	Newest *Map
	// DeleteRetention is delete.retention.ms.
	DeleteRetention int64
	// KeepTombstones lets a tombstone stay for DeleteRetention even if its key has a newer record. The topic's
	// table would otherwise miss it, and keep what it erases.
	KeepTombstones bool
	// Awaited, unless nil, tells that the tombstones of the batch with this last offset stay although their horizon has passed.
	Awaited func(offset, horizon int64) bool
	// Now is the time in milliseconds since 1970.
	Now func() int64
	// Aborted are the partition's aborted transactions below Newest.End.
	Aborted []format.AbortedTransaction
	// LastOf tells the last offset that an active producer wrote: its batch stays,
	// if need be empty, since it has the producer's last sequence number. nil: nobody
	// learns of producers from the log.
	LastOf func(producer int64) (offset int64, ok bool)
	// Older: the log has older records that do not come through the filter. None of them is
	// superseded by a record below OlderCleanTo.
	Older        bool
	OlderCleanTo int64
	// End, unless 0, is where what comes through the filter ends, while the log goes on elsewhere.
	End int64
	// FirstOwnEpoch tells mirrored batches: their leader epochs are lower.
	FirstOwnEpoch int32
}

// keepsForEver tells that no horizon can hold DeleteRetention. As in Kafka, tombstones then get none.
func (r *Round) keepsForEver() bool { return r.DeleteRetention > math.MaxInt64-r.Now() }

// Filter is one round's way through a partition's log, from its start. It belongs to
// one goroutine.
type Filter struct {
	r       Round
	aborted aborted
	// open tells of each producer of transactions whether it has had a batch since its last marker.
	open map[int64]bool
	keep []bool // of the batch at hand, by record
	s    Stats
}

// Stats count what went through a Filter below its Map's end.
type Stats struct {
	Records, RecordsKept int64
	Bytes, BytesKept     int64
}

// NewFilter begins a round.
func NewFilter(r Round) *Filter {
	return &Filter{r: r, aborted: byProducer(r.Aborted), open: map[int64]bool{}}
}

// Bypassed tells that the log has records before the next batch that do not come through the filter:
// tombstones and markers stay from here on.
func (f *Filter) Bypassed() { f.r.Older, f.r.OlderCleanTo = true, 0 }

// Stats returns what went through so far.
func (f *Filter) Stats() Stats { return f.s }

// Batch returns what takes the place of the log's next batch: itself, another one
// that covers the same offsets, or nil. An error says that b is damaged, or that what
// is left of it is larger than a batch may be.
func (f *Filter) Batch(b batch.Batch) (batch.Batch, error) {
	if b.BaseOffset() >= f.r.Newest.End() {
		return b, nil
	}
	out, err := f.batch(b)
	if err != nil {
		return nil, fmt.Errorf("compaction: batch at offset %d: %w", b.BaseOffset(), err)
	}
	f.s.Records += int64(b.Count())
	f.s.Bytes += int64(len(b))
	if out != nil {
		f.s.RecordsKept += int64(out.Count())
		f.s.BytesKept += int64(len(out))
	}
	return out, nil
}

func (f *Filter) batch(b batch.Batch) (batch.Batch, error) {
	if err := b.CheckCRC(); err != nil { // what is written again gets a new one
		return nil, err
	}

	// A mirrored batch brings its horizon along, while readers here may still get what it deletes. So its time begins anew.
	if b.LeaderEpoch() < f.r.FirstOwnEpoch && b.LastOffset() >= f.r.Newest.From() {
		b = batch.WithoutHorizon(b)
	}

	// 0.3.0 has written a horizon below 0 where the sum had overflowed.
	horizon, waits := b.DeleteHorizon()
	if waits && horizon < 0 {
		b, waits = batch.WithoutHorizon(b), false
	}

	// All that it deletes has gone, or goes in this round.
	spent := b.LastOffset() < f.r.Newest.End() && (!f.r.Older || b.LastOffset() < f.r.OlderCleanTo)
	due := waits && spent && horizon <= f.r.Now()
	if due && f.r.Awaited != nil {
		due = !f.r.Awaited(b.LastOffset(), horizon)
	}
	v, err := f.judge(b, due)
	switch {
	case err != nil:
		return nil, err
	case v.kept == 0 && !f.staysEmpty(b):
		return nil, nil
	case v.deletes && !waits && spent && !f.r.keepsForEver():
		return f.retain(b, f.r.Now()+f.r.DeleteRetention)
	case v.kept == b.Count():
		return b, nil
	default:
		return f.retain(b, batch.KeepHorizon)
	}
}

// verdict is what a batch has that stays.
type verdict struct {
	kept    int
	deletes bool // a tombstone, or a marker whose transaction has no batch left
}

// judge fills f.keep. due says that the batch's delete horizon has passed.
func (f *Filter) judge(b batch.Batch, due bool) (verdict, error) {
	var v verdict
	lives, seen := f.open[b.ProducerID()]
	if lives = lives || f.r.Older && !seen; b.IsTransactional() || b.IsControl() {
		f.open[b.ProducerID()] = !b.IsControl()
	}
	gone := f.aborted.has(b)
	f.keep = f.keep[:0]
	err := batch.Iterate(b, func(r batch.Record) bool {
		keep, deletes := !gone, r.Value == nil
		if b.IsControl() {
			deletes = !lives && b.ProducerID() != batch.SkipProducer
		} else if keep {
			spared := deletes && r.Key != nil && f.r.KeepTombstones
			keep = spared || f.newest(b.BaseOffset()+int64(r.OffsetDelta), r.Key)
		}
		if keep = keep && !(deletes && due); keep {
			v.kept++
			v.deletes = v.deletes || deletes
		}
		f.keep = append(f.keep, keep)
		return true
	})
	return v, err
}

// newest tells whether a record is the newest of its key, as far as is known.
func (f *Filter) newest(offset int64, key []byte) bool {
	if key == nil {
		return offset >= f.r.Newest.End()
	}
	newest, ok := f.r.Newest.Newest(key)
	return !ok || offset >= newest
}

// staysEmpty tells whether a batch stays although it has lost all its records.
func (f *Filter) staysEmpty(b batch.Batch) bool {
	if b.LastOffset() >= f.r.Newest.End()-1 || b.LastOffset() == f.r.End-1 {
		return true
	}
	if f.r.LastOf == nil || b.ProducerID() == batch.NoProducer {
		return false
	}
	last, ok := f.r.LastOf(b.ProducerID())
	return ok && last == b.LastOffset()
}

// retain makes b again with the records that judge has kept.
func (f *Filter) retain(b batch.Batch, horizon int64) (batch.Batch, error) {
	i := -1
	return batch.Retain(b, horizon, func(batch.Record) bool {
		i++
		return f.keep[i]
	})
}

// aborted are a partition's aborted transactions, of each producer by offset.
type aborted map[int64][]format.AbortedTransaction

func byProducer(list []format.AbortedTransaction) aborted {
	a := aborted{}
	for _, t := range list {
		a[t.ProducerID] = append(a[t.ProducerID], t)
	}
	for _, of := range a {
		slices.SortFunc(of, func(x, y format.AbortedTransaction) int { return cmp.Compare(x.FirstOffset, y.FirstOffset) })
	}
	return a
}

// has tells whether b has records of one of them.
func (a aborted) has(b batch.Batch) bool {
	if !b.IsTransactional() || b.IsControl() {
		return false
	}
	of := a[b.ProducerID()]
	i := sort.Search(len(of), func(i int) bool { return of[i].FirstOffset > b.BaseOffset() })
	return i > 0 && b.LastOffset() <= of[i-1].LastOffset
}
