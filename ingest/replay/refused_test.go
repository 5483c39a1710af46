package replay

import (
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
)

func TestARefusedSegmentCostsOnlyItsOwnRecords(t *testing.T) {
	l := newLiving(t)
	var keys []string
	for i := range int64(3) {
		l.write(0, nil, 10*(i+1))
		keys = append(keys, l.upload(true))
	}
	l.snapshot()

	l.store = failing(l.store, keys[1], object.ErrDenied, math.MaxInt64)

	for _, from := range []int64{Always, 5} {
		got, r := l.replay(Options{From: from, To: Forever}, nil)
		lost := r.Lost()
		if !slices.Equal(got, []string{"0/00@10", "0/02@30"}) || len(lost) != 1 || lost[0].From != 1 || lost[0].To != 2 {
			t.Fatalf("from %d: expected all but offset 1, found %q, and as lost %+v", from, got, lost)
		}
		if why := lost[0].Err.Error(); !strings.Contains(why, object.ErrDenied.Error()) {
			t.Errorf("from %d: expected the store's refusal as the reason, found %q", from, why)
		}
	}
}

// A replay walks the directory more than once, and an object may come back in between.
func TestAnObjectThatIsAwayForAMomentIsReadOrNamed(t *testing.T) {
	l := newLiving(t)
	var keys []string
	for i := range int64(4) {
		l.write(0, nil, 10*(i+1))
		keys = append(keys, l.upload(true))
	}
	l.snapshot()
	sound := l.store

	for _, o := range []Options{{From: Always, To: Forever}, {From: 20, To: Forever}, {From: 15, To: 35}, {From: 25, To: Forever, ReadCommitted: true}} {
		l.store = sound
		want, _ := l.replay(o, nil)

		for _, key := range keys {
			for _, failure := range []error{object.ErrDenied, object.ErrNotFound} {
				for times := range int64(4) {
					l.store = sound
					got, r := l.replay(o, func() { l.store = failing(sound, key, failure, times+1) })
					if !slices.Equal(got, want) && len(r.Lost()) == 0 {
						t.Errorf("from %d, %s (%v, %d times): expected %q or a loss, found %q", o.From, key, failure, times+1, want, got)
					}
				}
			}
		}
	}
}

// failing fails the first so many requests for one object.
func failing(store object.Store, key string, failure error, times int64) object.Store {
	var asked atomic.Int64
	faults := faulty.New(store, 1)
	faults.SetHook(func(op faulty.Op) error {
		if op.Key == key && asked.Add(1) <= times {
			return object.NewError("get", op.Key, failure, nil)
		}
		return nil
	})
	return faults
}
