package partition

import (
	"bytes"
	"os"
	"testing"
)

func clientsCommands(k Key) []any {
	return []any{
		&Produce{Key: k, Batch: plain(1, 5)},
		&BeginTransaction{Key: k, ProducerID: 9, Number: 1},
		&EndTransaction{Key: k, ProducerID: 9, Number: 1},
		&CoordinatorWrite{Slot: 40, Records: []CoordinatorRecord{{Key: "k", Value: []byte("v")}}},
		&ShareWrite{Key: k, Op: ResetShare, Share: Share{Group: "g"}},
		&DeleteRecords{Key: k, Offset: 1},
		&AllocateProducerIDs{Count: 1},
		&Freeze{To: 9, Keys: []Key{k}},
	}
}

func TestAClosedShardChangesNothingThatClientsSee(t *testing.T) {
	d, k := newDriver(t, Options{Shard: 1}), key(1, 0)
	d.create(k)
	d.must(&Produce{Key: k, Batch: plain(3, 5)})

	// A producer with acks=1 has its response before the Close is applied.
	closing, _ := d.prepare(&Close{Token: 7})
	for _, cmd := range clientsCommands(k) {
		_, prepared := d.prepare(cmd)
		wantErr(t, prepared[0].Err, ErrClosed)
	}
	d.apply(closing)

	for _, cmd := range clientsCommands(k) {
		_, err := d.do(cmd)
		wantErr(t, err, ErrClosed)
	}
	d.tier()
	want(t, "the tiered end", d.view(k).TieredEnd, 3)

	d.must(&Close{})
	for _, cmd := range clientsCommands(k) {
		d.must(cmd)
	}
}

func TestApplyRefusesWhatWasPreparedWithoutTheClose(t *testing.T) {
	d, k := newDriver(t, Options{Shard: 1}), key(1, 0)
	d.create(k)

	late, _ := d.prepare(&Produce{Key: k, Batch: plain(1, 5)})
	d.s.applied.closed = 7
	wantErr(t, d.apply(late)[0].err, ErrClosed)
	want(t, "the log end", d.view(k).LogEnd, 0)
}

func TestImageOfAClosedShard(t *testing.T) {
	const path = "testdata/image-v9.bin"
	d := sample(t)
	open := imageOf(t, d.s)[4]

	d.must(&Close{Token: 1798446016000})
	if *update {
		wantErr(t, os.WriteFile(path, imageOf(t, d.s), 0o644), nil)
	}
	golden, err := os.ReadFile(path)
	wantErr(t, err, nil)
	want(t, "the image is the golden one", bytes.Equal(imageOf(t, d.s), golden), true)
	want(t, "the token", ClosedFor(restored(t, d.s.opt, golden)), 1798446016000)

	d.must(&Close{})
	want(t, "the version once it is open again", imageOf(t, d.s)[4], open)
}

func TestSkipsCoverTheirOffsets(t *testing.T) {
	for _, count := range []int64{1, 2, 1<<31 - 1, 1 << 31, 1<<31 + 1, 1e12} {
		d, k := newDriver(t, Options{Shard: 1}), key(1, 0)
		d.create(k)
		d.must(&Produce{Key: k, Batch: plain(3, 5)})
		skip := Skip{Key: k, From: 3, To: 3 + count, NowUnixMilli: 1000}

		next := skip.From
		for _, b := range skip.Batches() {
			want(t, "a batch's first offset", b.BaseOffset(), next)
			want(t, "only the last is a marker", b.IsControl(), b.LastOffset() == skip.To-1)
			next = b.LastOffset() + 1
		}
		want(t, "the end of the batches", next, skip.To)

		for _, cmd := range skip.Commands() {
			d.must(cmd)
		}
		want(t, "the last stable offset", d.view(k).LSO, skip.To)
	}
}
