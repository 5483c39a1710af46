package partition

import (
	"fmt"
	"testing"

	"thermocline/tiering/format"
)

// uploadedOf is what a sealed range says of itself once it is a segment.
func uploadedOf(d *driver, r *SealRange) Uploaded {
	u := Uploaded{Row: rowOf(r)}
	for i := range r.Partitions {
		p := &r.Partitions[i]
		x := &format.PartitionIndex{Ref: p.Ref, Key: p.Key, Topic: p.Topic, FirstOffset: p.Batches[0].First, LastOffset: p.Batches[len(p.Batches)-1].Last,
			Aborted: p.Aborted, Open: p.Open, Shared: p.Shared}
		for _, b := range p.Batches {
			x.Length += int64(b.Len)
		}
		u.Partitions = append(u.Partitions, Written{PartitionIndex: x})
	}
	return u
}

// seal commits what there is, and tells of it as a store would.
func seal(d *driver) Uploaded {
	d.t.Helper()
	_, r := d.tier()
	return uploadedOf(d, r)
}

// A state as of some entry lives on with the segments that were uploaded after it:
// without what is not in the store, and above all that was given out.
func TestRevive(t *testing.T) {
	d := newDriver(t, Options{})
	a, b, late := key(1, 0), key(2, 0), key(3, 0)
	d.create(a, b)
	d.must(&Produce{Key: a, Batch: from(9, 0, 0, 2)})
	seal(d)
	d.must(&Produce{Key: a, Batch: from(9, 0, 2, 1)}) // uploaded later
	d.must(&Produce{Key: b, Batch: from(9, 0, 0, 1)}) // uploaded later
	d.must(&AllocateProducerIDs{Count: 5})
	image := imageOf(t, d.s)
	later := []Uploaded{seal(d)}
	d.create(late)
	d.must(&Produce{Key: late, Batch: plain(3, 9)})
	d.must(&Produce{Key: a, Batch: from(9, 0, 3, 1)})
	later = append(later, seal(d))
	later[1].Partitions[0].Newest = []ProducedBatch{{ID: 9, First: 3, Last: 3, Offset: 3}}

	s := restored(t, Options{Shard: 7}, image)
	_, err := s.Revive(nil, Beginning{Index: 1, Term: 9})
	wantErr(t, err, ErrInvalidCommand)
	lost, err := s.Revive(later, Beginning{Index: 1 << 32, Term: 1_000_005, ProducerIDs: 1_000_000})
	wantErr(t, err, nil)
	want(t, "lost", len(lost), 0)
	life := newDriver(t, Options{})
	life.s = restored(t, Options{Shard: 7}, imageOf(t, s))
	life.sm, life.index, life.term = life.s, 1<<32, 1_000_006
	life.sm.SetHW(life.index, true)
	for k, end := range map[Key]int64{a: 4, b: 1, late: 3} {
		v := life.view(k)
		want(t, "tiered end", v.TieredEnd, end)
		want(t, "log end", v.LogEnd, end)
		want(t, "high watermark", v.HW, end)
	}
	want(t, "segments", len(life.s.Manifest().Segments), 3)
	want(t, "tiered index", life.s.Manifest().TieredIndex, uint64(1<<32))
	want(t, "producer id", life.must(&AllocateProducerIDs{Count: 1}).(int64)&(1<<producerIDBits-1), int64(1_000_005))

	// What was under way is sent again: written once. And the producer goes on.
	again, err := life.produce(a, from(9, 0, 3, 1))
	wantErr(t, err, nil)
	want(t, "the same record", again.BaseOffset, int64(3))
	next, err := life.produce(a, from(9, 0, 4, 1))
	wantErr(t, err, nil)
	want(t, "the next record", next.BaseOffset, int64(4))
	want(t, "epoch", next.Epoch, int32(1_000_006))
	life.tier() // begins right behind, however far the index has gone on
	life.create(key(4, 0))
	want(t, "numbers go on", life.view(key(4, 0)).Ref > life.view(late).Ref, true)
}

// Transactions that have not ended in what the store has never do: for readers they are
// aborted, for as long as anything of them is there.
func TestReviveEndsTransactions(t *testing.T) {
	d := newDriver(t, Options{})
	a, b := key(1, 0), key(2, 0)
	d.create(a, b)
	write := func(k Key, id int64, number uint64, sequence int32) {
		d.must(begin(k, id, 0, number))
		d.must(&Produce{Key: k, Batch: within(id, 0, sequence, 1)})
	}
	write(a, 1, 1, 0) // offset 0: its end is lost
	write(a, 2, 1, 0) // 1: is committed in the store
	write(b, 3, 1, 0) // 0: ends in a later segment
	seal(d)
	d.must(end(a, 2, 0, 1, true)) // 2
	write(a, 2, 2, 1)             // 3: open
	image := imageOf(t, d.s)
	d.must(end(b, 3, 0, 1, true)) // 1
	later := []Uploaded{seal(d)}
	d.must(end(a, 1, 0, 1, true))
	d.must(end(a, 2, 0, 2, true))

	s := restored(t, Options{Shard: 7}, image)
	_, err := s.Revive(later, Beginning{Index: 1 << 32, Term: 1_000_005, ProducerIDs: 1_000_000})
	wantErr(t, err, nil)
	s.Abort(mustView(t, s, b).Ref, 3, 0, 1)
	life := newDriver(t, Options{})
	life.s = restored(t, Options{Shard: 7}, imageOf(t, s))
	life.sm, life.index, life.term = life.s, 1<<32, 1_000_006
	life.sm.SetHW(life.index, true)
	aborted := func(k Key) string { v := life.view(k); return fmt.Sprint(v.Aborted(0, 100)) }
	want(t, "last stable offset", life.view(a).LSO, int64(4))
	want(t, "aborted", aborted(a), "[{1 0 3 0} {2 3 3 3}]")
	last := life.view(a)
	want(t, "aborted for who begins at their last batch", len(last.Aborted(3, 4)), 2)
	want(t, "aborted, since others lack it", aborted(b), "[{3 0 1 0}]")
	life.must(&Produce{Key: a, Batch: plain(1, 1)})
	life.tier()
	want(t, "aborted for long", aborted(a), "[{1 0 3 0} {2 3 3 3}]")
	life.must(&DeleteRecords{Key: a, Offset: 3})
	want(t, "aborted while a record may be left", aborted(a), "[{1 0 3 0} {2 3 3 3}]")
	life.must(&DeleteRecords{Key: a, Offset: 4})
	want(t, "aborted and gone", aborted(a), "[]")
	again := restored(t, Options{Shard: 7}, imageOf(t, life.s))
	want(t, "restored again", string(imageOf(t, again)), string(imageOf(t, life.s)))
}

func mustView(t *testing.T, s *Set, k Key) View {
	t.Helper()
	v, ok := s.View(k)
	if !ok {
		t.Fatalf("no partition %v", k)
	}
	return v
}

// What a state knows of, and no segment has, is named and gone.
func TestReviveWithoutTheLastRecords(t *testing.T) {
	d := newDriver(t, Options{})
	a := key(1, 0)
	d.create(a)
	d.must(&Produce{Key: a, Batch: from(8, 0, 0, 2)})
	d.must(&Produce{Key: a, Batch: from(9, 0, 0, 1)})
	seal(d)
	d.must(&Produce{Key: a, Batch: from(9, 0, 1, 1)})
	d.must(&Produce{Key: a, Batch: from(7, 0, 0, 4)})
	s := restored(t, Options{Shard: 7}, imageOf(t, d.s))
	lost, err := s.Revive(nil, Beginning{Index: 1 << 32, Term: 1_000_005})
	wantErr(t, err, nil)
	want(t, "lost", len(lost), 1)
	want(t, "lost records", lost[0], Lost{Key: a, Topic: "topic-1", From: 3, To: 8, SinceUnixMilli: 1000, WrittenUnixMilli: d.time})
	life := newDriver(t, Options{})
	life.s = restored(t, Options{Shard: 7}, imageOf(t, s))
	life.sm, life.index, life.term = life.s, 1<<32, 1_000_006
	life.sm.SetHW(life.index, true)
	want(t, "log end", life.view(a).LogEnd, int64(3))
	for _, b := range []struct {
		id       int64
		sequence int32
		err      error
	}{{9, 1, nil}, {7, 0, nil}, {8, 2, nil}, {9, 9, ErrOutOfOrderSequence}} {
		_, err := life.produce(a, from(b.id, 0, b.sequence, 1))
		wantErr(t, err, b.err)
	}
}

// A restore or recovery may bring back records that were purged. The same removal must then count as a new one.
func TestRemovalsOfEachIncarnationDiffer(t *testing.T) {
	d, k := newDriver(t, Options{Shard: 7}), key(1, 0)
	d.create(k)
	d.must(&Produce{Key: k, Batch: plain(5, 1)})
	d.tier()
	revived := func(term uint64) uint64 {
		s := restored(t, d.s.opt, imageOf(t, d.s))
		_, err := s.Revive(nil, Beginning{Index: 1 << 32, Term: term})
		wantErr(t, err, nil)
		return Removals(s)
	}
	want(t, "removals if there were none", revived(1_000_005), 0)
	d.must(&ForgetTopic{k.Topic})
	digests := map[uint64]bool{0: true, Removals(d.s): true, revived(1_000_005): true, revived(2_000_005): true}
	want(t, "different digests, with 0", len(digests), 4)
	want(t, "after an election", revived(1_000_006), revived(1_000_005))
}

// A marker has no timestamp, so a loss that begins with one is dated by the leader's clock.
func TestReviveWithoutTheLastMarker(t *testing.T) {
	d := newDriver(t, Options{})
	a := key(1, 0)
	d.create(a)
	d.must(begin(a, 9, 0, 1))
	d.must(&Produce{Key: a, Batch: within(9, 0, 0, 2)})
	seal(d)
	d.must(end(a, 9, 0, 1, true))

	s := restored(t, Options{Shard: 7}, imageOf(t, d.s))
	lost, err := s.Revive(nil, Beginning{Index: 1 << 32, Term: 1_000_005})
	wantErr(t, err, nil)

	want(t, "lost", len(lost), 1)
	want(t, "lost marker", lost[0], Lost{Key: a, Topic: "topic-1", From: 2, To: 3, SinceUnixMilli: d.time, WrittenUnixMilli: d.time})
}

// The store has all of transaction 1, and the records of transaction 2.
func TestATransactionIsFinishedOnlyWithItsMarkerInTheStore(t *testing.T) {
	d, k := newDriver(t, Options{}), key(1, 0)
	d.create(k)
	d.must(begin(k, 9, 0, 1))
	d.must(&Produce{Key: k, Batch: within(9, 0, 0, 1)})
	d.must(end(k, 9, 0, 1, true))
	d.must(begin(k, 9, 0, 2))
	d.must(&Produce{Key: k, Batch: within(9, 0, 1, 1)})
	seal(d)

	finished := func() (last uint64) {
		s := restored(t, Options{Shard: 7}, imageOf(t, d.s))
		_, err := s.Revive(nil, Beginning{Index: 1 << 32, Term: 1_000_005})
		wantErr(t, err, nil)

		StoredOf(s).EachFinished(func(_ Key, _ bool, _ int64, number uint64) { last = number })
		return last
	}
	want(t, "while it is open", finished(), uint64(1))

	d.must(end(k, 9, 0, 2, true))
	want(t, "while its marker begins the tail", finished(), uint64(1))

	seal(d)
	want(t, "after the upload", finished(), uint64(2))
}
