package index_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand"
	"slices"
	"testing"
	"testing/synctest"

	"thermocline/index"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/wal/batch"
)

// A store refuses single objects that a rule has moved into an archive class.
func TestASegmentThatIsRefusedOrHangsStopsNoOther(t *testing.T) {
	for _, failure := range []error{object.ErrDenied, object.ErrUnavailable} {
		synctest.Test(t, func(t *testing.T) { readBesideAFailingSegment(t, failure) })
	}
}

// failingReader gets the failure for each request of one object.
func failingReader(t *testing.T, b *bucket, key string, failure error) *index.Reader {
	store := faulty.New(b.mem, 1)
	store.SetHook(func(op faulty.Op) error {
		if op.Key == format.ObjectKey(cluster, key) {
			return object.NewError("get", op.Key, failure, nil)
		}
		return nil
	})
	return newReader(t, store, index.Options{})
}

func readBesideAFailingSegment(t *testing.T, failure error) {
	b := fill(t, 1, 3, 1, small)
	recent := b.shard.Manifest().LevelZero()
	if len(recent) < 2 {
		t.Fatalf("expected several segments that are in no run, found %d", len(recent))
	}

	r, p := failingReader(t, b, recent[len(recent)-1].Key, failure), b.partition(0)
	if got := replay(t, r, p, 0, 1, 1); len(got) == 0 || !bytes.HasPrefix(b.want(0, 0, p.TieredEnd), got) {
		t.Errorf("expected the first batch, found %d other bytes", len(got))
	}

	if _, err := r.Aborted(t.Context(), p, 0, 1); err != nil {
		t.Errorf("the transactions of the first batch: %v", err)
	}
	if _, err := r.Aborted(t.Context(), p, 0, p.TieredEnd); !errors.Is(err, failure) {
		t.Errorf("the transactions of all batches: expected the store's error, found %v", err)
	}

	_, err := r.Read(t.Context(), index.ReadRequest{Partition: p, Offset: p.TieredEnd - 1, MaxBytes: 1, MinOne: true})
	if !errors.Is(err, failure) {
		t.Errorf("that segment: expected the store's error, found %v", err)
	}
}

// uncompressed needs no decoder, which tests in simulated time cannot share.
func uncompressed(rng *rand.Rand, _ format.PartitionRef, next int64) batch.Batch {
	b := batch.NewBuilder(batch.BuilderOptions{BaseOffset: next})
	for i := range 1 + rng.Int63n(3) {
		b.Add(1000+10*(next+i)+rng.Int63n(30), nil, []byte("v"))
	}
	return b.Build()
}

// lookUps returns the answer of each kind of look-up, or "" for one that has failed.
func lookUps(t *testing.T, r *index.Reader, p index.Partition) (answers []string) {
	note := func(err error, answer ...any) {
		if err != nil {
			answer = nil
		}
		answers = append(answers, fmt.Sprint(answer...))
	}

	for _, ts := range []int64{0, 1000 + 10*p.TieredEnd, 1 << 40} {
		found, ok, err := r.OffsetForTime(t.Context(), p, 0, ts)
		note(err, found, ok)
	}
	for epoch := range int32(4) {
		found, end, ok, err := r.EpochEnd(t.Context(), p, epoch)
		note(err, found, max(end, p.LogStart), ok) // as a broker takes it
	}

	found, ok, err := r.MaxTimestamp(t.Context(), p, 0)
	note(err, found, ok)
	return answers
}

// A group that resumes looks up its leader epoch, and a job that begins at a time looks that up.
func TestLookUpsWaitOnlyForSegmentsThatHaveTheirPartition(t *testing.T) {
	for _, failure := range []error{object.ErrDenied, object.ErrUnavailable} {
		cases := map[bool]int{}
		for seed := range int64(4) {
			synctest.Test(t, func(t *testing.T) {
				b := fill(t, seed, 3+4*int(seed), 6, uncompressed)
				for _, row := range b.shard.Manifest().LevelZero() {
					lookUpBeside(t, b, row, failure, cases)
				}
			})
		}

		if cases[false] == 0 || cases[true] == 0 {
			t.Errorf("expected partitions that a segment has and lacks, found %v", cases)
		}
	}
}

// lookUpBeside counts in cases how many partitions the failing segment has and lacks.
func lookUpBeside(t *testing.T, b *bucket, row format.SegmentRow, failure error, cases map[bool]int) {
	sound, failing := b.reader(t, index.Options{}), failingReader(t, b, row.Key, failure)

	for _, ref := range b.shard.Refs() {
		p := b.partition(ref)
		want := lookUps(t, sound, p)

		has := false
		for _, x := range sound.Known(&row) {
			has = has || x.Partition == ref
		}
		cases[has]++

		for i, got := range lookUps(t, failing, p) {
			if got != want[i] && (got != "" || !has) {
				t.Errorf("%s (%v), partition %d, look-up %d: expected %q, found %q", row.Key, failure, ref, i, want[i], got)
			}
		}
	}
}

// The segment stays for the records of other partitions.
func TestLookUpsPassASegmentWhoseRecordsAreTrimmed(t *testing.T) {
	b := fill(t, 1, 3, 2, uncompressed)
	recent, sound := b.shard.Manifest().LevelZero(), b.reader(t, index.Options{})

	p := b.partition(0)
	lookUps(t, sound, p) // The reader gets to know the directories.
	p.LogStart = sound.Known(&recent[1])[0].FirstOffset

	want, got := lookUps(t, sound, p), lookUps(t, failingReader(t, b, recent[0].Key, object.ErrDenied), p)
	if !slices.Equal(got, want) {
		t.Errorf("expected %q, found %q", want, got)
	}
}

func TestAWithheldMarkerCostsNoMoreRecordsThanALostOne(t *testing.T) {
	for seed := range int64(4) {
		synctest.Test(t, func(t *testing.T) {
			b, sealer := transacted(t, rand.New(rand.NewSource(seed)), 15, 1, 0, 0)
			defer sealer.Stop()

			for _, row := range b.shard.Manifest().LevelZero() {
				lost := readable(t, failingReader(t, b, row.Key, object.ErrNotFound), b.partition(0))
				refused := readable(t, failingReader(t, b, row.Key, object.ErrDenied), b.partition(0))
				if !slices.Equal(refused, lost) {
					t.Errorf("seed %d, %s: expected records at the offsets %v, found some at %v", seed, row.Key, lost, refused)
				}
			}
		})
	}
}

// readable lists the offsets at which a read of committed records succeeds.
func readable(t *testing.T, r *index.Reader, p index.Partition) (offsets []int64) {
	for offset := range p.TieredEnd {
		d, err := r.Read(t.Context(), index.ReadRequest{Partition: p, Offset: offset, MaxBytes: 1 << 20, MinOne: true, Committed: true})
		if err == nil {
			offsets = append(offsets, offset)
			d.Release()
		}
	}
	return offsets
}
