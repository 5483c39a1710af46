package partition

import (
	"fmt"
	"math"

	"thermocline/tiering/format"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// After a loss, a partition can leave out the offsets that the lost records may have had. Batches without
// records cover them, as they cover the holes of a mirrored log, so no reader takes them for a loss.
// The last offset has the marker of an empty transaction: some clients do not tell their applications
// of an empty batch, which then wait for the log's end.

// skipProducer is the producer of that marker.
const skipProducer = batch.SkipProducer

// Skip is a stretch of offsets that a partition leaves out.
type Skip struct {
	Key Key
	// From is the first of them, and To the offset of the next record.
	From, To     int64
	LeaderEpoch  int32
	NowUnixMilli int64
}

// number is that of the marker's transaction. It rises from skip to skip, and tells readers where this one begins.
func (s Skip) number() uint64 { return uint64(s.From) + 1 }

// ReadSkip returns the offsets of the Skip that a batch ends, if it ends one.
func ReadSkip(b batch.Batch) (Skip, bool) {
	if !b.IsControl() || b.ProducerID() != skipProducer {
		return Skip{}, false
	}
	m, err := ReadMarker(b)
	return Skip{From: int64(m.Number) - 1, To: b.BaseOffset() + 1}, err == nil
}

// MayHaveSkips is false for a log that has never gone on after a loss.
func (v *View) MayHaveSkips() bool { return shard.IncarnationOf(uint64(max(v.Epoch, 0))) > 0 }

func (s Skip) gaps() (list []batch.Batch) {
	for at := s.From; at < s.To-1; at += math.MaxInt32 {
		list = append(list, batch.Gap(at, s.To-1, s.LeaderEpoch))
	}
	return list
}

// Batches are what a segment has of it.
func (s Skip) Batches() []batch.Batch {
	m := Marker{ProducerID: skipProducer, Number: s.number(), Partitions: 1}
	marker := m.build(s.NowUnixMilli)
	marker.Stamp(s.To-1, s.LeaderEpoch)
	return append(s.gaps(), marker)
}

// Commands append it to a log, wherever that ends by then.
func (s Skip) Commands() (list []any) {
	for _, gap := range s.gaps() {
		list = append(list, &Produce{Key: s.Key, Batch: gap})
	}
	return append(list, &EndTransaction{Key: s.Key, ProducerID: skipProducer, Number: s.number(), Partitions: 1})
}

// Create adds an empty partition to a state that is not in use, unless the shard has or has had it.
func (s Stored) Create(c *CreatePartition) error {
	if s.a.parts.absent(c) != nil {
		return nil
	}
	_, err := s.a.parts.create(c)
	return err
}

// AddGaps commits a segment of skipped offsets to a revived state. The segment has the Raft index at which the
// new life begins, which no entry has.
func (s Stored) AddGaps(u *Uploaded) error {
	a := s.a
	for _, w := range u.Partitions {
		if p := a.parts.byRef[w.Ref]; p == nil || p.state.logEnd != w.FirstOffset {
			return fmt.Errorf("gap of %s/%d: it begins at offset %d, which is not the log's end: %w", w.Topic, w.Key.Partition, w.FirstOffset, ErrNotNextOffset)
		}
	}

	a.store.reach(a.index - 1)
	return a.adopt(u, a.index, map[format.PartitionRef][]format.OpenTransaction{})
}

// AllowSequenceGaps lets each idempotent producer go on with a later sequence, once. After a loss it continues
// behind records that were acknowledged and are gone, and librdkafka ends for good if that is refused.
// A batch that the partition remembers is still recognized when it is sent again.
func (s Stored) AllowSequenceGaps() {
	a := s.a
	for _, p := range a.parts.where(func(*part) bool { return true }) {
		for i := range p.state.producers.count {
			if known := p.state.producers.at(i); known.number == 0 { // Transactional producers are fenced.
				pr, _ := p.ownProducer(a.parts.gen, known.id)
				pr.free = true
				a.transactional = true // Only that version of an image has the flag.
			}
		}
	}
}

// Abandoned lists the transactions of a partition that a restore has aborted.
func (s Stored) Abandoned(k Key) (list []format.AbortedTransaction) {
	p := s.a.parts.byKey[k]
	if p == nil || p.state.transactions == nil {
		return nil
	}

	for _, t := range p.state.transactions.abandoned {
		list = append(list, format.AbortedTransaction{ProducerID: t.producer, FirstOffset: t.first, LastOffset: t.marker})
	}
	return list
}

// FirstAborted returns where the earliest transaction begins that this restore has aborted. Abandoned also has those of earlier ones.
func (s Stored) FirstAborted(k Key) (offset int64, found bool) {
	if p := s.a.parts.byKey[k]; p != nil {
		offset, found = s.a.revival.firstAborted[p.state.ref]
	}
	return offset, found
}

func (r *revival) noteAborted(ref format.PartitionRef, first int64) {
	if r.firstAborted == nil {
		r.firstAborted = map[format.PartitionRef]int64{}
	}
	if known, found := r.firstAborted[ref]; !found || first < known {
		r.firstAborted[ref] = first
	}
}
