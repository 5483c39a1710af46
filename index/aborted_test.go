package index_test

import (
	"context"
	"errors"
	"math/rand"
	"slices"
	"testing"
	"time"

	"thermocline/index"
	"thermocline/tiering"
	"thermocline/tiering/compact"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/tieringtest"
	"thermocline/wal/batch"
)

// transacted fills a store with random transactional logs: segments, runs, and merged
// segments when gather is more than 0; those leave out what lies together already.
func transacted(t *testing.T, rng *rand.Rand, rounds, partitions int, gather, together int64) (*bucket, *tiering.Sealer) {
	t.Helper()
	b := &bucket{shard: tieringtest.New(1), mem: memory.New(memory.Options{}), limit: map[format.PartitionRef]int64{}}
	b.store = object.NewCounted(b.mem)
	s, err := tiering.Start(tiering.Options{Cluster: cluster, Shard: 1, Term: 1, Source: b.shard, Committer: b.shard, Store: b.mem,
		SegmentBytes: 1 << 40, SegmentAge: time.Hour, Tick: time.Hour, PaceFactor: -1, GatherBytes: gather, PieceBytes: together})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Stop)
	for i := range rounds {
		loud := format.PartitionRef(rng.Intn(partitions)) // so that some segments lose more than others
		for range 1 + rng.Intn(8) {
			var refs []format.PartitionRef
			next := map[format.PartitionRef]batch.Batch{}
			for ref := range format.PartitionRef(partitions) {
				p := b.shard.Partition(ref)
				if next[ref] = p.Transact(rng, 4); i > rounds-8 {
					next[ref] = p.End(rng)
				}
				if next[ref] != nil && (ref == loud || rng.Intn(4) == 0) {
					refs = append(refs, ref)
				}
			}
			b.shard.Epoch += int32(rng.Intn(5) / 4) // several extents in a segment
			b.shard.Append(refs, func(ref format.PartitionRef, _ int64) batch.Batch { return next[ref] })
		}
		if err := s.Roll(background(t)); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Settle(background(t)); err != nil {
		t.Fatal(err)
	}
	if gather > 0 && together > 1 && s.Stats().GatheredBytes == 0 {
		t.Fatal("nothing was merged")
	}
	return b, s
}

// seen reads all committed records from an offset on, in answers of some size, as a
// consumer does, and returns their batches.
func seen(t *testing.T, r *index.Reader, p index.Partition, from, stable int64, size int) (out []batch.Batch) {
	t.Helper()
	for at := from; at < min(stable, p.TieredEnd); {
		d, err := r.Read(background(t), index.ReadRequest{Partition: p, Offset: at, MaxBytes: size, MinOne: true, UpTo: stable, Committed: true})
		if err != nil {
			t.Fatalf("partition %d, offset %d: %v", p.Ref, at, err)
		}
		for _, a := range d.Aborted {
			if a.LastOffset < at || a.FirstOffset >= d.NextOffset {
				t.Fatalf("offsets %d to %d: %+v has nothing to do with them", at, d.NextOffset, a)
			}
		}
		visible, err := tieringtest.Visible(d.Pieces, d.Aborted)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, visible...)
		at = d.NextOffset
		d.Release()
	}
	return out
}

// offsets lists those of the records that a reader from an offset on sees.
func offsets(t *testing.T, from int64, batches []batch.Batch) (out []int64) {
	t.Helper()
	for _, b := range batches {
		if err := batch.Iterate(b, func(r batch.Record) bool {
			if at := b.BaseOffset() + int64(r.OffsetDelta); at >= from {
				out = append(out, at)
			}
			return true
		}); err != nil {
			t.Fatal(err)
		}
	}
	return out
}

// checkCommitted reads each partition from many offsets on, and compares what a consumer
// sees with what was committed; gone tells which records compaction has taken.
func checkCommitted(t *testing.T, b *bucket, r *index.Reader, rng *rand.Rand, gone func(format.PartitionRef, int64) bool) {
	t.Helper()
	for _, ref := range b.shard.Refs() {
		whole := b.shard.Partition(ref)
		if whole.Deleted {
			continue
		}
		p, stable := b.partition(ref), min(whole.Stable(), whole.TieredEnd())
		p.Cleaned = p.TieredEnd
		for from := whole.From; from < stable; from += 1 + rng.Int63n(30) {
			want := slices.DeleteFunc(offsets(t, from, whole.Committed(from, stable)), func(at int64) bool { return gone(ref, at) })
			if got := offsets(t, from, seen(t, r, p, from, stable, []int{1, 1, 500, 1 << 20}[rng.Intn(4)])); !slices.Equal(got, want) {
				t.Fatalf("partition %d from %d to %d: expected the records %v, found %v", ref, from, stable, want, got)
			}
		}
	}
}

// TestCommittedOnly: who reads committed records gets them all and no others, wherever he
// begins: from segments as they were sealed, from merged ones, from those that stay between
// them, and from what is left of a compacted partition.
func TestCommittedOnly(t *testing.T) {
	for seed := range int64(8) {
		rng := rand.New(rand.NewSource(seed))
		b, s := transacted(t, rng, 70, 4, []int64{-1, 4 << 10, 32 << 10, 1 << 20}[seed%4], []int64{1 << 20, 1}[seed/4])
		r := b.reader(t, index.Options{})
		cleaned := map[format.PartitionRef]*compact.Map{}
		gone := func(ref format.PartitionRef, at int64) bool {
			m := cleaned[ref]
			if m == nil || at >= m.End() {
				return false
			}
			return superseded(t, b.shard.Partition(ref), m, at)
		}
		checkCommitted(t, b, r, rng, gone)
		b.shard.Delete(1)
		if err := s.Reclaim(background(t)); err != nil {
			t.Fatal(err)
		}
		checkCommitted(t, b, r, rng, gone)
		for range 2 {
			parts := map[format.PartitionRef]*tiering.Cleaning{}
			for _, ref := range []format.PartitionRef{0, 2} {
				p := b.shard.Partition(ref)
				aborted := p.Aborted(0, p.Next)
				m := compact.NewMap(0, 1<<20, aborted)
				for _, x := range p.Batches {
					if upTo := rng.Int63n(p.Next); x.BaseOffset() > upTo && m.End() > 0 {
						break
					}
					if _, err := m.Add(x); err != nil {
						t.Fatal(err)
					}
				}
				if old := cleaned[ref]; old != nil && old.End() > m.End() {
					continue
				}
				cleaned[ref] = m
				filter := compact.NewFilter(compact.Round{Newest: m, Now: func() int64 { return 1 }, DeleteRetention: -1, Aborted: aborted})
				parts[ref] = &tiering.Cleaning{UpTo: m.End(), Filter: filter.Batch}
			}
			if err := s.Clean(background(t), parts); err != nil {
				t.Fatal(err)
			}
			checkCommitted(t, b, r, rng, gone)
		}
	}
}

// superseded tells whether a record has a newer one of its key in what was cleaned.
func superseded(t *testing.T, p *tieringtest.Partition, m *compact.Map, at int64) (yes bool) {
	for _, b := range p.Batches {
		if b.BaseOffset() <= at && at <= b.LastOffset() {
			if err := batch.Iterate(b, func(r batch.Record) bool {
				if b.BaseOffset()+int64(r.OffsetDelta) == at {
					newest, ok := m.Newest(r.Key)
					yes = ok && newest > at
				}
				return true
			}); err != nil {
				t.Fatal(err)
			}
		}
	}
	return yes
}

// ofProducer is a batch of producer 7's transaction.
func ofProducer(key string, size int) batch.Batch {
	return batch.NewBuilder(batch.BuilderOptions{Transactional: true, Producer: &batch.Producer{ID: 7, Epoch: 1}}).Add(1, []byte(key), make([]byte, size)).Build()
}

// TestMarkerIsCompactedOutOfASegmentThatStays: the segment still tells of the aborted
// transaction, which must not cost its producer's later records.
func TestMarkerIsCompactedOutOfASegmentThatStays(t *testing.T) {
	b, s := transacted(t, nil, 0, 1, 1<<20, 1)
	for i, x := range []batch.Batch{
		ofProducer("a", 1), tieringtest.Marker(7, 1, true), ofProducer("b", 1), tieringtest.Marker(7, 1, false),
		ofProducer("c", 1), tieringtest.Marker(7, 1, true), ofProducer("d", 50_000), tieringtest.Marker(7, 1, true),
	} {
		if i == 6 {
			b.shard.Epoch++ // another extent
		}
		b.shard.Append([]format.PartitionRef{0}, func(format.PartitionRef, int64) batch.Batch { return x })
	}
	withoutAborted := func(x batch.Batch) (batch.Batch, error) {
		if at := x.BaseOffset(); at == 2 || at == 3 {
			return nil, nil
		}
		return x, nil
	}
	if err := errors.Join(s.Roll(background(t)), s.Clean(background(t), map[format.PartitionRef]*tiering.Cleaning{0: {UpTo: 6, Filter: withoutAborted}})); err != nil {
		t.Fatal(err)
	}
	r, p := b.reader(t, index.Options{}), b.partition(0)
	p.Cleaned = 6
	for from := int64(6); from >= 0; from-- { // answers go on into what is cached
		want := slices.DeleteFunc([]int64{0, 4, 6}, func(at int64) bool { return at < from })
		if got := offsets(t, from, seen(t, r, p, from, 8, 1<<20)); !slices.Equal(got, want) {
			t.Errorf("from %d: expected the records %v, found %v", from, want, got)
		}
	}
}

// TestTransactionThatARestoreGaveUp: its marker commits. The producer's next transaction is
// seen whole, wherever answers end.
func TestTransactionThatARestoreGaveUp(t *testing.T) {
	log := [][]byte{ofProducer("a", 1), tieringtest.Marker(7, 1, true), ofProducer("b", 1), ofProducer("c", 1), tieringtest.Marker(7, 1, true)}
	for i, b := range log {
		batch.Batch(b).Stamp(int64(i), 0)
	}
	end := int64(len(log))
	for most := int64(1); most <= end; most++ {
		var got []int64
		for at := int64(0); at < end; {
			next := min(at+most, end)
			piece := slices.Concat(log[at:next]...)
			d := index.Data{Pieces: [][]byte{piece}, Bytes: len(piece), NextOffset: next}
			if at <= 1 {
				d.AddAborted([]format.AbortedTransaction{{ProducerID: 7, LastOffset: 1}})
			}
			visible, err := tieringtest.Visible(d.Pieces, d.Aborted)
			if err != nil || d.NextOffset <= at || d.Bytes != len(slices.Concat(d.Pieces...)) {
				t.Fatalf("from %d: %+v, %v", at, d, err)
			}
			got, at = append(got, offsets(t, at, visible)...), d.NextOffset
		}
		if !slices.Equal(got, []int64{2, 3}) {
			t.Errorf("%d batches in an answer: expected the records 2 and 3, found %v", most, got)
		}
	}
}

// A partition moves in the middle of a transaction, and its new shard compacts before the former
// one does: the way from the records to their marker leads through compacted segments.
func TestAbortIsFoundBehindACompactedStretch(t *testing.T) {
	b, s := transacted(t, nil, 0, 1, 4<<10, 1)
	write := func(batches ...batch.Batch) {
		for _, x := range batches {
			b.shard.Append([]format.PartitionRef{0}, func(format.PartitionRef, int64) batch.Batch { return x })
		}
		if err := s.Roll(background(t)); err != nil {
			t.Fatal(err)
		}
	}
	write(ofProducer("aborted", 1))
	lender := b.shard.Manifest()
	b.shard.SetLogStart(0, 1)
	other := batch.NewBuilder(batch.BuilderOptions{Transactional: true, Producer: &batch.Producer{ID: 8, Epoch: 1}}).Add(1, nil, make([]byte, 4<<10)).Build()
	write(other, tieringtest.Marker(8, 1, true), plain(4<<10), tieringtest.Marker(7, 1, false))
	for round := range 3 {
		p := b.partition(0)
		p.LogStart, p.Loans, p.Lenders = 0, []format.Loan{{Shard: 2, End: 1}}, map[uint32]*format.Manifest{2: lender}
		if got := offsets(t, 0, seen(t, b.reader(t, index.Options{}), p, 0, 5, 1)); !slices.Equal(got, []int64{1, 3}) {
			t.Fatalf("after %d rounds: expected the records 1 and 3, found %v", round, got)
		}
		same := func(x batch.Batch) (batch.Batch, error) { return x, nil }
		if err := s.Clean(background(t), map[format.PartitionRef]*tiering.Cleaning{0: {From: 1, UpTo: 5, Filter: same}}); err != nil {
			t.Fatal(err)
		}
	}
}

// A lender compacts in the middle of a read: records of before are not judged by the log of after.
func TestLenderCompactsDuringARead(t *testing.T) {
	b, s := transacted(t, nil, 0, 1, 1<<20, 1)
	for _, x := range []batch.Batch{ofProducer("aborted", 1), tieringtest.Marker(7, 1, false), ofProducer("a", 1), tieringtest.Marker(7, 1, true)} {
		b.shard.Append([]format.PartitionRef{0}, func(format.PartitionRef, int64) batch.Batch { return x })
	}
	withoutAborted := func(x batch.Batch) (batch.Batch, error) {
		if x.BaseOffset() < 2 {
			return nil, nil
		}
		return x, nil
	}
	err := s.Roll(background(t))
	next := b.shard.Manifest()
	if err := errors.Join(err, s.Clean(background(t), map[format.PartitionRef]*tiering.Cleaning{0: {UpTo: 4, Filter: withoutAborted}})); err != nil {
		t.Fatal(err)
	}
	r := b.reader(t, index.Options{Lender: func(context.Context, uint32) (m *format.Manifest, _ error) {
		m, next = next, b.shard.Manifest()
		return m, nil
	}})
	p := index.Partition{Manifest: &format.Manifest{Shard: 2}, TieredEnd: 4, Cleaned: 4, Loans: []format.Loan{{Shard: 1, End: 4}}}
	if got := offsets(t, 0, seen(t, r, p, 0, 4, 1<<20)); !slices.Equal(got, []int64{2}) {
		t.Errorf("expected record 2, found %v", got)
	}
}

// TestMarkerStaysBetweenWhatIsMergedTwice: the first merge leaves a gap around the marker, and
// the second may end a segment just before that gap.
func TestMarkerStaysBetweenWhatIsMergedTwice(t *testing.T) {
	for first := 100; first < 4000; first += 400 {
		b, s := transacted(t, nil, 0, 1, 4<<10, 1)
		for _, segment := range []struct {
			batch batch.Batch
			refs  []format.PartitionRef
		}{
			{ofProducer("a", first), []format.PartitionRef{0, 2}},
			{ofProducer("b", 1500), []format.PartitionRef{0, 1, 2}},
			{tieringtest.Marker(7, 1, false), []format.PartitionRef{0}},
			{ofProducer("c", 1500), []format.PartitionRef{0, 1}},
			{tieringtest.Marker(7, 1, true), []format.PartitionRef{0}},
		} {
			b.shard.Append(segment.refs, func(ref format.PartitionRef, _ int64) batch.Batch {
				if ref == 0 {
					return segment.batch
				}
				return ofProducer("other", 1)
			})
			if err := s.Roll(background(t)); err != nil {
				t.Fatal(err)
			}
		}
		for _, ref := range []format.PartitionRef{1, 2} {
			b.shard.Delete(ref)
			if err := s.Reclaim(background(t)); err != nil {
				t.Fatal(err)
			}
			if got := offsets(t, 0, seen(t, b.reader(t, index.Options{}), b.partition(0), 0, 5, 1)); !slices.Equal(got, []int64{3}) {
				t.Errorf("first batch of %d bytes, merge %d: expected record 3 alone, found %v", first, ref, got)
			}
		}
	}
}
