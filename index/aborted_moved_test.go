package index_test

import (
	"fmt"
	"math"
	"math/rand"
	"slices"
	"testing"

	"thermocline/index"
	"thermocline/tiering"
	"thermocline/tiering/compact"
	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// stretch is what a patchwork has left behind with a move. All lie in one shard, each under a number
// of its own, but readers know each by a manifest of another age.
type stretch struct {
	format.Loan
	published *format.Manifest
	cleanedTo int64
}

// view is the log as its owner tells readers of it.
func (w *patchwork) view() index.Partition {
	p := w.partition(w.log.Ref)
	p.LogStart, p.Cleaned, p.Lenders = w.start, p.TieredEnd, map[uint32]*format.Manifest{}
	for _, s := range w.lent {
		p.Loans, p.Lenders[s.Shard] = append(p.Loans, s.Loan), s.published
	}
	return p
}

// move lets the log go on under another number, with its open transactions.
func (w *patchwork) move() {
	old := w.log
	w.log = w.shard.Partition(old.Ref + 1000)
	w.log.Next, w.log.Batches = old.Next, slices.Clone(old.Batches)
	w.lent = append(w.lent, &stretch{Loan: format.Loan{Shard: uint32(w.log.Ref), Ref: old.Ref, End: old.Next}, published: w.shard.Manifest()})
}

// trim moves the log start, which ends the loans below it.
func (w *patchwork) trim(start int64) {
	w.start = start
	w.shard.SetLogStart(w.log.Ref, start)
	for _, s := range w.lent {
		w.shard.SetLogStart(s.Ref, min(start, s.End))
	}
	w.lent = slices.DeleteFunc(w.lent, func(s *stretch) bool { return s.End <= start })
}

// compactStretch cleans one stretch, the owner's if it is none of the lent ones, by what the store
// tells of aborted transactions.
func (w *patchwork) compactStretch(i int, upTo int64) {
	aborted, err := newReader(w.t, w.store, index.Options{}).Aborted(background(w.t), w.view(), w.start, upTo)
	w.must(err)
	round := compact.Round{Newest: compact.NewMap(upTo, 0, nil), Now: func() int64 { return 1 }, Aborted: aborted, Older: i > 0, OlderCleanTo: math.MaxInt64}
	ref, cleaning := w.log.Ref, tiering.Cleaning{UpTo: upTo}
	for _, s := range w.lent[:i] {
		cleaning.From, round.OlderCleanTo = s.End, min(round.OlderCleanTo, s.cleanedTo)
	}
	if i < len(w.lent) {
		s := w.lent[i]
		ref, round.End, s.cleanedTo = s.Ref, s.End, max(s.cleanedTo, upTo)
	}
	cleaning.Filter, w.cleaned = compact.NewFilter(round).Batch, max(w.cleaned, upTo)
	w.must(w.sealer.Clean(background(w.t), map[format.PartitionRef]*tiering.Cleaning{ref: &cleaning}))
}

// nextOrSuperseded is next, or a record of a transaction that compaction takes even if it commits.
func (w *patchwork) nextOrSuperseded(rng *rand.Rand) batch.Batch {
	if rng.Intn(5) > 0 {
		return w.next(rng)
	}
	return batch.NewBuilder(batch.BuilderOptions{Transactional: true, Producer: &batch.Producer{ID: rng.Int63n(3), Epoch: 1}}).
		Add(1, nil, make([]byte, rng.Intn(4000))).Build()
}

// TestPatchworksThatMove: readers get the truth while a log is written, moved, trimmed, merged and
// compacted in any order and amid transactions, however far lenders and their snapshots are behind.
func TestPatchworksThatMove(t *testing.T) {
	for seed := range *patchworks {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inPatchwork(t, func(w *patchwork) { w.wander(rand.New(rand.NewSource(int64(seed)))) })
		})
	}
}

func (w *patchwork) wander(rng *rand.Rand) {
	oldest := format.PartitionRef(1) // of the neighbours that are left
	for range 8 {
		for range 1 + rng.Intn(6) {
			for rng.Intn(3) == 0 {
				w.write(w.nextOrSuperseded(rng), w.log.Ref)
				w.shard.Epoch += rng.Int31n(2)
			}
			with := oldest + format.PartitionRef(rng.Intn(3))
			w.seal(w.nextOrSuperseded(rng), []format.PartitionRef{with, with + 1}[:rng.Intn(3)]...)
		}
		if rng.Intn(3) == 0 {
			w.move()
		}
		for range rng.Intn(8) {
			switch n, i, stable := rng.Intn(12), rng.Intn(len(w.lent)+1), w.log.Stable(); {
			case n == 0:
				w.trim(w.start + rng.Int63n(w.log.Next-w.start)/2)
			case n < 4:
				w.merge(oldest)
				oldest++
			case n < 7 && i < len(w.lent):
				w.lent[i].published = w.shard.Manifest()
			case stable > w.start:
				w.compactStretch(i, stable-rng.Int63n(stable-w.start)/2)
			}
		}
		w.verify()
	}
}
