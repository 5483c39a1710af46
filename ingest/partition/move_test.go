package partition

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

// What follows a Freeze into the log is refused before anybody is told that it is written: acks=1
// does not wait for apply.
func TestNothingIsProposedBehindAFreeze(t *testing.T) {
	d, k := newDriver(t, Options{Shard: 7}), key(1, 0)
	d.create(k)
	freeze := &Freeze{To: 8, Keys: []Key{k}}
	_, prepared := d.prepare(&Produce{Key: k, Batch: plain(1, 1)}, freeze, &Produce{Key: k, Batch: plain(1, 1)})
	wantErr(t, prepared[0].Err, nil)
	wantErr(t, prepared[2].Err, ErrMoving)
	d.s.ResetProposed()
	_, err := d.produce(k, plain(1, 1))
	wantErr(t, err, nil)

	move := Transfer{8, d.must(freeze).(uint64)}
	_, err = MovesOf(d.s).Parcel(move)
	wantErr(t, err, ErrInvalidCommand)
	want(t, "given with a tail", d.must(&Decide{Transfer: move, Give: true}).(bool), false)
	_, err = d.produce(k, plain(1, 1))
	wantErr(t, err, nil)
}

// The golden image has a partition and a slot that were given away and are arriving again.
func TestImageOfMoves(t *testing.T) {
	a, b, k := newDriver(t, Options{Shard: 7}), newDriver(t, Options{Shard: 8}), key(1, 0)
	a.create(k)
	a.must(&CoordinatorWrite{Slot: 3, Records: []CoordinatorRecord{{"k", []byte("v")}}})
	offer := func(source, target *driver, sequence int32) *Adopt {
		source.must(&Produce{Key: k, Batch: from(5, 0, sequence, 2)})
		source.tier()
		source.must(&Freeze{To: target.s.opt.Shard, EpochStep: EpochMargin, Keys: []Key{k}, Slots: []uint32{3}})
		parcel, err := MovesOf(source.s).Parcel(Transfer{target.s.opt.Shard, 1})
		wantErr(t, err, nil)
		adopt := &Adopt{Transfer{source.s.opt.Shard, 1}, parcel}
		target.must(adopt)
		source.must(&Decide{Transfer{target.s.opt.Shard, 1}, true})
		source.must(&Depart{Transfer{target.s.opt.Shard, 1}})
		return adopt
	}
	first := offer(a, b, 0)
	b.must(&Conclude{first.Transfer, true})
	_, err := a.do(&CreatePartition{Key: k, Name: "t"})
	wantErr(t, err, ErrPartitionExists)
	offer(b, a, 2)
	_, err = b.do(first) // late: it would be told that it was given
	wantErr(t, err, ErrMoving)

	path, image := filepath.Join("testdata", "image-v6.bin"), imageOf(t, a.s)
	if *update {
		wantErr(t, os.WriteFile(path, image, 0o644), nil)
	}
	golden, err := os.ReadFile(path)
	wantErr(t, err, nil)
	want(t, "the image is the golden one", bytes.Equal(image, golden), true)
	want(t, "it is read as it was written", bytes.Equal(imageOf(t, restored(t, a.s.opt, golden)), golden), true)

	a.must(&ForgetTopic{k.Topic})
	want(t, "what is left of the topic", len(a.s.Topics())+len(MovesOf(a.s).Lent())+int(a.s.Stats().Producers), 0)
}

// A transaction that is open when its partition moves ends in the target.
func TestOpenTransactionMoves(t *testing.T) {
	a, b, k := newDriver(t, Options{Shard: 7}), newDriver(t, Options{Shard: 8}), key(1, 0)
	a.create(k)
	a.must(begin(k, 5, 0, 1))
	a.must(&Produce{Key: k, Batch: within(5, 0, 0, 2)})
	a.tier()
	a.must(&Freeze{To: 8, Keys: []Key{k}})
	_, err := a.do(end(k, 5, 0, 1, false))
	wantErr(t, err, ErrMoving)
	parcel, err := MovesOf(a.s).Parcel(Transfer{8, 1})
	wantErr(t, err, nil)
	b.must(&Adopt{Transfer{7, 1}, parcel})
	b.must(&Conclude{Transfer{7, 1}, true})
	want(t, "open", b.s.Stats().OpenTransactions, 1)
	want(t, "last stable offset", b.view(k).LSO, 0)
	b.must(end(k, 5, 0, 1, false))
	v := b.view(k)
	want(t, "last stable offset", v.LSO, 3)
	want(t, "aborted", len(v.Aborted(0, 1)), 1)
}

// Retention may have looked at a partition before it moved. Its log start is the borrower's to raise then.
func TestRetentionLeavesWhatIsLent(t *testing.T) {
	d, k := newDriver(t, Options{Shard: 7}), key(1, 0)
	d.create(k)
	d.must(&Produce{Key: k, Batch: plain(5, 1)})
	d.tier()
	starts := []LogStart{{Ref: d.view(k).Ref, Offset: 3}}
	want(t, "removals at first", Removals(d.s), 0)
	move := Transfer{8, d.must(&Freeze{To: 8, Keys: []Key{k}}).(uint64)}
	for _, step := range []any{&Decide{move, true}, &Depart{move}} {
		d.must(step)
		_, err := d.do(&MoveLogStarts{Starts: starts, Owned: true})
		wantErr(t, err, ErrMoving)
	}
	want(t, "log start of the loan", MovesOf(d.s).Lent()[0].LogStart, 0)
	d.must(&MoveLogStarts{Starts: starts})
	released := Removals(d.s)
	d.must(&ForgetTopic{k.Topic})
	if gone := Removals(d.s); released == 0 || gone == 0 || gone == released {
		t.Errorf("expected the digest of removals to change twice, found %d and %d", released, gone)
	}
}
