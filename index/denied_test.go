package index_test

import (
	"bytes"
	"errors"
	"testing"
	"testing/synctest"

	"thermocline/index"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
)

// A store refuses single objects that a rule has moved into an archive class.
func TestASegmentThatIsRefusedOrHangsStopsNoOther(t *testing.T) {
	for _, failure := range []error{object.ErrDenied, object.ErrUnavailable} {
		synctest.Test(t, func(t *testing.T) { readBesideAFailingSegment(t, failure) })
	}
}

func readBesideAFailingSegment(t *testing.T, failure error) {
	b := fill(t, 1, 3, 1, small)
	recent := b.shard.Manifest().LevelZero()
	if len(recent) < 2 {
		t.Fatalf("expected several segments that are in no run, found %d", len(recent))
	}

	refused := format.ObjectKey(cluster, recent[len(recent)-1].Key)
	store := faulty.New(b.mem, 1)
	store.SetHook(func(op faulty.Op) error {
		if op.Key == refused {
			return object.NewError("get", op.Key, failure, nil)
		}
		return nil
	})

	r, p := newReader(t, store, index.Options{}), b.partition(0)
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
