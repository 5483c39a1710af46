package txn

import (
	"slices"
	"testing"
)

func TestTimeoutsAreLookedAtOnceInAnInterval(t *testing.T) {
	ts := timeouts{o: &Options{AbortInterval: 100}, open: map[string]*account{}}
	a, b, long := &account{id: "a"}, &account{id: "b"}, &account{id: "long"}
	ts.start(0, b, 10)
	ts.start(0, long, 150)
	ts.start(50, a, 10) // which does not put the look off
	for _, step := range []struct {
		now  int64
		want []*account
	}{{99, nil}, {100, []*account{a, b}}, {199, nil}, {200, []*account{long}}} {
		late := ts.overdue(step.now)
		if !slices.Equal(late, step.want) {
			t.Errorf("at %d: expected %v, found %v", step.now, step.want, late)
		}
		for _, a := range late {
			ts.stop(a)
		}
	}
	if at, ok := ts.next(); ok {
		t.Errorf("nothing is open, found a look at %d", at)
	}
}
