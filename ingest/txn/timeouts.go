package txn

import (
	"maps"
	"slices"
)

// timeouts has the accounts whose transaction is ongoing, and finds those that take too long.
// As in Kafka it looks at all of them once in AbortInterval.
type timeouts struct {
	o    *Options
	open map[string]*account
	look int64 // when next, if any is open
}

// start gives a's transaction another left ms.
func (t *timeouts) start(now int64, a *account, left int64) {
	if len(t.open) == 0 {
		t.look = now + t.o.AbortInterval
	}
	a.deadline = now + left
	t.open[a.id] = a
}

func (t *timeouts) stop(a *account) { delete(t.open, a.id) }

// next is when overdue may find something.
func (t *timeouts) next() (int64, bool) { return t.look, len(t.open) > 0 }

// overdue lists, by transactional id, the accounts whose time is over.
func (t *timeouts) overdue(now int64) (late []*account) {
	if at, ok := t.next(); !ok || now < at {
		return nil
	}
	t.look = now + t.o.AbortInterval
	for _, id := range slices.Sorted(maps.Keys(t.open)) {
		if a := t.open[id]; a.deadline < now {
			late = append(late, a)
		}
	}
	return late
}
