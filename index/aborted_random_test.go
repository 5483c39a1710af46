package index_test

import (
	"errors"
	"flag"
	"fmt"
	"math/rand"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
	"thermocline/tiering"
	"thermocline/tiering/compact"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/tieringtest"
	"thermocline/wal/batch"
)

var patchworks = flag.Int("patchworks", 24, "how many random logs TestEveryRangeOfAPatchwork tries")

// patchwork is a transactional log, partition 0, of which any stretches can be merged while
// those between stay: deleting a neighbour empties just the segments that it was written to.
type patchwork struct {
	bucket
	t       *testing.T
	store   *faulty.Store
	sealer  *tiering.Sealer
	log     *tieringtest.Partition
	hidden  []string // objects that the store does not find for now
	cleaned int64
	lent    []*stretch // what the log has left behind when it moved
	start   int64
}

// inPatchwork runs fn with an empty one, on a clock by which objects soon count as lost.
func inPatchwork(t *testing.T, fn func(*patchwork)) {
	synctest.Test(t, func(t *testing.T) {
		w := &patchwork{t: t}
		w.shard, w.mem = tieringtest.New(1), memory.New(memory.Options{})
		w.store, w.log = faulty.New(w.mem, 1), w.shard.Partition(0)
		var err error
		w.sealer, err = tiering.Start(tiering.Options{Cluster: cluster, Shard: 1, Term: 1, Source: w.shard, Committer: w.shard, Store: w.store,
			SegmentBytes: 1 << 40, SegmentAge: time.Hour, Tick: time.Hour, PaceFactor: -1, GatherBytes: 4 << 10, PieceBytes: 1,
			AttemptTimeout: time.Millisecond, BackoffMin: 10 * time.Millisecond, BackoffMax: 10 * time.Millisecond})
		w.must(err)
		defer w.sealer.Stop()
		fn(w)
	})
}

func (w *patchwork) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// refused tells whether something has failed, which it may only for a hidden object.
func (w *patchwork) refused(err error) bool {
	w.t.Helper()
	if len(w.hidden) == 0 || !errors.Is(err, object.ErrNotFound) {
		w.must(err)
	}
	return err != nil
}

func plain(size int) batch.Batch {
	return batch.NewBuilder(batch.BuilderOptions{}).Add(1, []byte("plain"), make([]byte, size)).Build()
}

func (w *patchwork) write(b batch.Batch, refs ...format.PartitionRef) {
	w.shard.Append(refs, func(format.PartitionRef, int64) batch.Batch { return b })
}

// seal ends a segment with b and a record of each neighbour, and returns its key.
func (w *patchwork) seal(b batch.Batch, neighbours ...format.PartitionRef) string {
	w.write(b, w.log.Ref)
	return w.sealOthers(neighbours...)
}

// sealOthers is seal without a further batch of the log.
func (w *patchwork) sealOthers(neighbours ...format.PartitionRef) (key string) {
	w.write(plain(1), neighbours...)
	w.shard.OnCommit = func(row format.SegmentRow) (bool, error) { key = row.Key; return true, nil }
	w.must(w.sealer.Roll(background(w.t)))
	synctest.Wait()
	return key
}

// merge merges the segments that have records of a neighbour, after all are put into runs.
func (w *patchwork) merge(neighbour format.PartitionRef) {
	w.shard.Delete(neighbour)
	w.insist(func() error { return w.sealer.Reclaim(background(w.t)) })
}

// compact cleans the log below an offset; markers go as soon as they may.
func (w *patchwork) compact(upTo int64) {
	aborted := w.log.Aborted(0, w.log.Next)
	w.cleaned = max(w.cleaned, upTo)
	newest := compact.NewMap(upTo, 0, nil)
	w.insist(func() error {
		filter := compact.NewFilter(compact.Round{Newest: newest, Now: func() int64 { return 1 }, Aborted: aborted})
		return w.sealer.Clean(background(w.t), map[format.PartitionRef]*tiering.Cleaning{0: {UpTo: upTo, Filter: filter.Batch}})
	})
}

// drop cleans the log below upTo with a filter that takes just the batches at these offsets.
func (w *patchwork) drop(upTo int64, gone ...int64) {
	filter := func(b batch.Batch) (batch.Batch, error) {
		if slices.Contains(gone, b.BaseOffset()) {
			return nil, nil
		}
		return b, nil
	}
	w.must(w.sealer.Clean(background(w.t), map[format.PartitionRef]*tiering.Cleaning{0: {UpTo: upTo, Filter: filter}}))
}

// insist tries until what is hidden counts as lost.
func (w *patchwork) insist(try func() error) {
	for i := 0; i < 20 && w.refused(try()); i++ {
		<-time.After(4 * time.Millisecond)
	}
	synctest.Wait()
}

func (w *patchwork) hide(key string) {
	w.hidden = append(w.hidden, key)
	w.store.SetObject(format.ObjectKey(cluster, key), faulty.Ailment{Lost: true})
}

// hideRun hides both copies of a run.
func (w *patchwork) hideRun(run format.RunRow) {
	name, err := format.ParseName(run.Key)
	w.must(err)
	w.hide(run.Key)
	w.hide(name.Twin().Key())
}

// hideAny hides a run, or a segment that is in use.
func (w *patchwork) hideAny(rng *rand.Rand) {
	runs := w.shard.Manifest().Runs
	run := runs[rng.Intn(len(runs))]
	if run.Key != "" && rng.Intn(4) == 0 {
		w.hideRun(run)
		return
	}
	var keys []string
	garbage := w.shard.Garbage()
	w.must(w.mem.List(background(w.t), cluster+"/segments/", "", func(i object.Info) bool {
		if key := i.Key[len(cluster+"/"):]; !slices.ContainsFunc(garbage, func(n format.Name) bool { return n.Key() == key }) {
			keys = append(keys, key)
		}
		return true
	}))
	w.hide(keys[rng.Intn(len(keys))])
}

// check verifies the log as it is, and again when all that was hidden is back.
func (w *patchwork) check() {
	w.t.Helper()
	if w.verify(); len(w.hidden) == 0 {
		return
	}
	for _, key := range w.hidden {
		w.store.SetObject(format.ObjectKey(cluster, key), faulty.Ailment{})
	}
	w.hidden = nil
	w.verify()
}

// verify demands that a consumer is shown each batch just if it was committed.
func (w *patchwork) verify() {
	w.t.Helper()
	r, p, stable := newReader(w.t, w.store, index.Options{}), w.view(), w.log.Stable()
	ctx := background(w.t)
	for at := stable - 1; at >= w.start; at-- { // a batch has one record; answers go on into what is cached
		for _, size := range []int{1, 3000} {
			d, err := r.Read(ctx, index.ReadRequest{Partition: p, Offset: at, MaxBytes: size, MinOne: true, UpTo: stable, Committed: true})
			if w.refused(err) {
				continue
			}
			visible, err := tieringtest.Visible(d.Pieces, d.Aborted)
			w.must(err)
			if got, want := w.keyed(visible), w.keyed(w.log.Committed(at, d.NextOffset)); !slices.Equal(got, want) {
				w.t.Fatalf("from %d to %d: expected the records %v, found %v", at, d.NextOffset, want, got)
			}
			d.Release()
		}
	}
	w.verifyLists(r, p, stable)
}

// keyed lists the offsets of records that have a key: the others stand for superseded ones.
func (w *patchwork) keyed(batches []batch.Batch) (out []int64) {
	for _, b := range batches {
		w.must(batch.Iterate(b, func(r batch.Record) bool {
			if r.Key != nil {
				out = append(out, b.BaseOffset())
			}
			return true
		}))
	}
	return out
}

// verifyLists demands that the list for each range is whole, as far as nothing was compacted.
func (w *patchwork) verifyLists(r *index.Reader, p index.Partition, stable int64) {
	w.t.Helper()
	ctx, truth := background(w.t), w.log.Aborted(0, w.log.Next)
	for from := w.start; from < stable; from++ {
		var want []format.AbortedTransaction
		for last := max(from, w.cleaned); last < stable; last++ {
			for _, a := range truth {
				if a.ProducerID == w.log.Batches[last].ProducerID() && a.FirstOffset <= last && last < a.LastOffset {
					want = append(want, a)
				}
			}
			list, err := r.Aborted(ctx, p, from, last+1)
			if !w.refused(err) && !slices.Equal(index.Join(list, want), list) {
				w.t.Fatalf("from %d to %d: expected at least %+v, found %+v", from, last+1, want, list)
			}
		}
	}
}

// next is a marker, a record of one of two producers' transactions, or a plain one.
func (w *patchwork) next(rng *rand.Rand) batch.Batch {
	n, size := rng.Intn(10), rng.Intn(1500)
	if end := w.log.End(rng); end != nil && n < 3 {
		return end
	}
	if n > 6 {
		return plain(size)
	}
	return batch.NewBuilder(batch.BuilderOptions{Transactional: true, Producer: &batch.Producer{ID: rng.Int63n(2), Epoch: 1}}).
		Add(1, []byte("key"), make([]byte, size)).Build()
}

// TestEveryRangeOfAPatchwork: however a log is merged and compacted, and whichever objects are
// away meanwhile, a reader gets the truth or an error, and the truth once they are back.
func TestEveryRangeOfAPatchwork(t *testing.T) {
	for seed := range *patchworks {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inPatchwork(t, func(w *patchwork) { w.random(rand.New(rand.NewSource(int64(seed))), seed&1 > 0, seed&2 > 0) })
		})
	}
}

func (w *patchwork) random(rng *rand.Rand, loses, compacts bool) {
	const neighbours = 5
	for range 22 {
		for rng.Intn(4) == 0 {
			w.write(w.next(rng), 0)
			w.shard.Epoch += rng.Int31n(2)
		}
		with := format.PartitionRef(1 + rng.Intn(neighbours))
		key := w.seal(w.next(rng), []format.PartitionRef{with, with%neighbours + 1}[:rng.Intn(3)]...)
		if loses && rng.Intn(16) == 0 {
			w.hide(key)
		}
	}
	w.verify()
	for _, n := range rng.Perm(neighbours) {
		w.merge(format.PartitionRef(1 + n))
		if compacts {
			w.compact(rng.Int63n(w.log.Stable() + 1))
		}
		if w.check(); loses && compacts && n == 0 {
			w.drop(w.cleaned) // by a filter that does not know what is back
			w.verify()
		}
		if loses {
			w.hideAny(rng)
		}
	}
}

// TestPatchworksThatHideAMarker has the shortest log for each way in which records and their
// marker can come apart.
func TestPatchworksThatHideAMarker(t *testing.T) {
	record, abort, commit := ofProducer("a", 1), tieringtest.Marker(7, 1, false), tieringtest.Marker(7, 1, true)
	for name, story := range map[string]func(*patchwork){
		"a merge ends with plain records that were merged before": func(w *patchwork) {
			w.write(record, 0)
			w.seal(commit, 2)
			w.seal(record)
			w.seal(plain(1), 1, 2)
			w.seal(abort)
			w.merge(1)
			w.merge(2)
		},
		"a second merge is cut before a marker that is away": func(w *patchwork) {
			w.seal(ofProducer("a", 2500), 2)
			w.seal(ofProducer("b", 1500), 1, 2)
			marker := w.seal(abort)
			w.seal(ofProducer("c", 1500), 1)
			w.seal(commit)
			w.merge(1)
			w.hide(marker)
			w.merge(2)
		},
		"a merge spans a merged segment that has another in its gap": func(w *patchwork) {
			w.seal(record, 3)
			w.seal(record, 1)
			w.seal(commit)
			w.seal(record, 1)
			w.seal(plain(1), 2, 3)
			w.seal(abort)
			w.merge(1)
			w.merge(2)
			w.merge(3)
		},
		"the marker is away": func(w *patchwork) {
			w.seal(record)
			w.hide(w.seal(abort))
			w.seal(record)
			w.seal(commit)
		},
		"the records were away when their run was made": func(w *patchwork) {
			w.hide(w.seal(record))
			w.seal(abort)
			w.merge(1)
		},
		"the marker is still away, and the segment behind it is back": func(w *patchwork) {
			w.seal(record)
			marker := w.seal(abort)
			w.hide(marker)
			w.write(record, 0)
			w.hide(w.seal(commit))
			w.merge(1)
			w.check()
			w.hide(marker)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inPatchwork(t, func(w *patchwork) { story(w); w.check() })
		})
	}
}

// A merged segment ends with nothing open, but the marker in its gap is listed on a damaged page.
func TestMarkerOnALostPage(t *testing.T) {
	inPatchwork(t, func(w *patchwork) {
		w.seal(ofProducer("a", 1), 1)
		for range format.PageLen / 32 { // more extents than a page has
			w.write(plain(1), 0)
			w.shard.Epoch++
		}
		w.sealOthers()
		w.seal(tieringtest.Marker(7, 1, false))
		w.write(ofProducer("b", 1), 0)
		w.seal(tieringtest.Marker(7, 1, true), 1)
		w.merge(1)
		name, err := format.ParseName(w.shard.Manifest().Runs[0].Key)
		w.must(err)
		for _, key := range []string{name.Key(), name.Twin().Key()} {
			w.mem.Corrupt(format.ObjectKey(cluster, key), format.PageLen+100)
		}
		if list, err := newReader(w.t, w.store, index.Options{}).Aborted(background(w.t), w.partition(0), 0, 1); !errors.Is(err, format.ErrCorrupt) {
			w.t.Errorf("expected the page's error, found %v, %v", list, err)
		}
	})
}

// Aborted records that compaction could not see are still aborted when they come back.
func TestCompactionPassesOverLostRecords(t *testing.T) {
	for name, lose := range map[string]func(w *patchwork, key string){
		"in their run":        func(w *patchwork, key string) { w.merge(1); w.hide(key) },
		"amid a run":          func(w *patchwork, key string) { w.hide(key) },
		"at the end of a run": func(w *patchwork, key string) { w.hide(key); w.merge(1) },
		"with their run":      func(w *patchwork, _ string) { w.merge(1); w.hideRun(w.shard.Manifest().Runs[0]) },
	} {
		t.Run(name, func(t *testing.T) {
			inPatchwork(t, func(w *patchwork) {
				lose(w, w.seal(ofProducer("a", 1)))
				w.seal(batch.NewBuilder(batch.BuilderOptions{Transactional: true, Producer: &batch.Producer{ID: 8}}).Add(1, []byte("b"), make([]byte, 4000)).Build())
				w.seal(tieringtest.Marker(8, 0, true))
				w.seal(plain(4000)) // the marker is in a later merged segment
				w.seal(tieringtest.Marker(7, 1, false))
				w.compact(5)
				w.compact(5)
				w.check()
				w.drop(5) // a round that meets no new transaction does not ask which were aborted
				w.check()
			})
		})
	}
}

// A read that begins in a gap of compaction does not take a lost segment for more of that gap.
func TestLostSegmentBehindAGap(t *testing.T) {
	inPatchwork(t, func(w *patchwork) {
		w.seal(ofProducer("a", 1))
		w.seal(tieringtest.Marker(7, 1, false))
		lost := w.seal(plain(1))
		w.seal(plain(1))
		w.drop(2, 0, 1)
		w.cleaned = 2
		w.hide(lost)
		w.check()
	})
}

// Nor does one that has only a mirror's hidden batch between that gap and the lost segment.
func TestLostSegmentBehindAHiddenGap(t *testing.T) {
	inPatchwork(t, func(w *patchwork) {
		w.seal(plain(1))
		w.seal(batch.Gap(0, 1, 0))
		w.drop(2, 0)
		w.hide(w.seal(plain(1)))
		w.seal(plain(1))
		p := w.partition(0)
		p.Cleaned = p.TieredEnd
		d, err := newReader(w.t, w.store, index.Options{}).Read(background(w.t), index.ReadRequest{Partition: p, MaxBytes: 1000, HideGaps: true})
		if !w.refused(err) {
			w.t.Errorf("expected an error for offset 2, found an answer up to %d", d.NextOffset)
		}
	})
}

// A segment that is lost for good does not stop the readers, nor the compaction, of a log that had
// nothing in it.
func TestCompactionAroundTheLossOfOthers(t *testing.T) {
	for before := range 10 { // at the log's start, amid a run, at its end, at the start of the next
		inPatchwork(t, func(w *patchwork) {
			for i := range 10 {
				if i == before {
					w.hide(w.sealOthers(1))
				}
				w.write(ofProducer("a", 1), 0)
				w.seal(ofProducer("b", 1))
			}
			w.seal(tieringtest.Marker(7, 1, false))
			for range 3 {
				w.compact(w.log.Next)
			}
			w.hidden = nil // it is no excuse
			w.verify()
		})
	}
}

// The search for markers fails only for an object that may have one, and ends when nothing is open.
func TestLossThatHidesNoMarker(t *testing.T) {
	for _, inRun := range []bool{false, true} {
		inPatchwork(t, func(w *patchwork) {
			w.seal(plain(1))
			w.hide(w.sealOthers(2))
			w.seal(ofProducer("a", 1))
			w.seal(tieringtest.Marker(7, 1, false))
			later := w.seal(ofProducer("b", 1))
			w.seal(tieringtest.Marker(7, 1, true))
			if inRun {
				w.merge(1)
			}
			w.hide(later)
			if list, err := newReader(w.t, w.store, index.Options{}).Aborted(background(w.t), w.partition(0), 0, 2); len(list) != 1 || err != nil {
				w.t.Errorf("expected one transaction, found %v, %v", list, err)
			}
		})
	}
}

// What was open before a lost segment is not carried across it: the search for its marker would not end.
func TestNothingStaysOpenAcrossALoss(t *testing.T) {
	inPatchwork(t, func(w *patchwork) {
		w.seal(ofProducer("a", 1), 2)
		w.hide(w.seal(tieringtest.Marker(7, 1, true)))
		w.seal(plain(1), 1)
		w.seal(plain(1), 1, 2)
		later := w.seal(plain(1))
		w.merge(1)
		w.merge(2)
		w.hide(later)
		if list, err := newReader(w.t, w.store, index.Options{}).Aborted(background(w.t), w.partition(0), 2, 3); len(list) != 0 || err != nil {
			w.t.Errorf("expected no transaction, found %v, %v", list, err)
		}
	})
}

// Of a transaction that began behind a lost segment compaction leaves nothing.
func TestMarkersGoBehindALoss(t *testing.T) {
	inPatchwork(t, func(w *patchwork) {
		w.hide(w.seal(plain(1)))
		for _, b := range []batch.Batch{plain(1), ofProducer("a", 1), tieringtest.Marker(7, 1, false), plain(1)} {
			w.seal(b)
		}
		for range 3 {
			w.compact(5)
		}
		if list, err := newReader(w.t, w.store, index.Options{}).Aborted(background(w.t), w.partition(0), 1, 5); len(list) != 0 || err != nil {
			w.t.Errorf("expected no transaction, found %v, %v", list, err)
		}
	})
}

// An epoch that began with a move, and is compacted away, does not end where the loan does.
func TestEpochCompactedAwayBehindALoan(t *testing.T) {
	inPatchwork(t, func(w *patchwork) {
		w.seal(plain(1))
		lender := w.shard.Manifest()
		w.shard.SetLogStart(0, 1)
		for w.shard.Epoch = 5; w.shard.Epoch <= 6; w.shard.Epoch++ {
			w.seal(plain(1))
		}
		w.drop(3, 1)
		p := w.partition(0)
		p.LogStart, p.Loans, p.Lenders = 0, []format.Loan{{Shard: 2, End: 1}}, map[uint32]*format.Manifest{2: lender}
		if _, end, _, err := newReader(w.t, w.store, index.Options{}).EpochEnd(background(w.t), p, 5); end != 2 || err != nil {
			w.t.Errorf("expected the end 2, found %d, %v", end, err)
		}
	})
}

// The only segment that knows of an abort was merged twice, and cannot be read while the others are merged.
func TestMarkerInAnUnreadableSegmentThatWasMergedTwice(t *testing.T) {
	inPatchwork(t, func(w *patchwork) {
		w.seal(ofProducer("a", 2500), 3, 4)
		w.seal(plain(1500), 3, 4)
		w.seal(tieringtest.Marker(7, 1, false), 1, 2)
		w.seal(ofProducer("b", 1), 2)
		w.seal(tieringtest.Marker(7, 1, true), 3, 4)
		w.merge(1)
		w.merge(2)
		var key string
		w.must(newReader(w.t, w.store, index.Options{}).EachExtent(background(w.t), w.view(), 2, func(x *index.Extent) bool { key = x.Key(); return false }))
		w.hide(key)
		w.merge(3)
		if _, err := newReader(w.t, w.store, index.Options{}).Aborted(background(w.t), w.view(), 0, 1); !errors.Is(err, object.ErrNotFound) {
			w.t.Errorf("expected the segment's error, found %v", err)
		}
		w.merge(4)
		w.check()
	})
}
