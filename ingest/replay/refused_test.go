package replay

import (
	"slices"
	"strings"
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

	store := faulty.New(l.store, 1)
	store.SetHook(func(op faulty.Op) error {
		if op.Key == keys[1] {
			return object.NewError("get", op.Key, object.ErrDenied, nil)
		}
		return nil
	})
	l.store = store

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
