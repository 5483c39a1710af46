package delivery

// Batch is a record batch as far as delivery cares.
type Batch struct {
	First, Last int64
	// Hidden is set if it has nothing for the group: it is a marker, empty, or aborted.
	Hidden bool
}

// Want is what a member asks for.
type Want struct {
	Member  string
	Records int
	// Exact is Kafka's record_limit mode. Otherwise a batch that is begun is acquired to its end.
	Exact bool
}

// Acquired is a run of records that a member has acquired.
type Acquired struct {
	First, Last int64
	Deliveries  int16
}

// Next returns the first available offset, which may be the end of the log. It returns false while
// the window is full.
func (m *Machine) Next(l Limits) (int64, bool) {
	next := m.start
	for _, s := range m.spans {
		if s.first > next {
			break
		}
		if s.available() {
			return next, true
		}
		next = s.last + 1
	}
	return next, next-m.start < min(int64(l.Window), maxWindow)
}

// Blocker returns the member that holds the first record of a full window, or else "".
func (m *Machine) Blocker(l Limits) string {
	if _, open := m.Next(l); open {
		return ""
	}
	return m.at(m.start).member
}

// Acquire locks available records for a member. The batches are all that the log has from the
// offset from up to the last of them, in order. Offsets that they lack, and hidden batches, are
// finished on the way: then skipped is set, and the machine should be stored.
func (m *Machine) Acquire(now int64, l Limits, want Want, from int64, batches []Batch) (got []Acquired, skipped bool) {
	a := acquisition{Machine: m, limits: l, want: want, deadline: now + l.LockMillis}

	for _, b := range batches {
		last := b.First - 1
		if b.Hidden {
			last = b.Last
		}

		m.change(from, last, func(run span) state {
			if !run.available() {
				return run.state
			}
			skipped = true
			return finished
		})

		if !b.Hidden && !a.take(b, max(from, b.First)) {
			break
		}
		from = max(from, b.Last+1)
	}
	return a.got, skipped
}

// acquisition is one call of Acquire.
type acquisition struct {
	*Machine
	limits   Limits
	want     Want
	deadline int64

	got   []Acquired
	count int64
	// isolating is set once records were taken that have failed often. Nothing else joins them.
	isolating bool
}

// take acquires from one batch, and returns false if later batches are not to be looked at.
func (a *acquisition) take(b Batch, from int64) bool {
	for begun := false; from <= b.Last; {
		run := a.at(from)
		run.last = min(run.last, b.Last)
		if run.available() {
			n := min(run.last-run.first+1, a.room(b, run, begun))
			if n <= 0 {
				return false
			}
			run.last = run.first + n - 1
			begun = true
			a.lock(run)
		}
		from = run.last + 1
	}
	return true
}

// room returns how many records of an available run may be acquired.
func (a *acquisition) room(b Batch, run span, begun bool) int64 {
	wanted := int64(a.want.Records) - a.count
	window := a.start + int64(a.limits.Window) - run.first
	room := a.start + maxWindow - run.first
	if run.deliveries > 0 {
		window = room // It was within the window once, which may have been made smaller since.
	}

	if a.want.Exact {
		room = min(room, wanted, window)
	} else if !begun && (wanted <= 0 || window <= 0) {
		return 0
	}

	// A record that ends its consumer fails all that came with it. So those that have used half of
	// their attempts come in ever smaller parts, and for the last attempt alone.
	suspect := min(max((a.limits.Deliveries+1)/2, 2), a.limits.Deliveries-1)
	switch failed := int(run.deliveries); {
	case a.isolating, failed >= suspect && a.count > 0:
		return 0
	case failed < suspect:
		return room
	case failed >= a.limits.Deliveries-1:
		room = min(room, 1)
	default:
		room = min(room, max((b.Last-b.First+1)>>(failed-suspect+1), 1))
	}

	a.isolating = true
	return room
}

func (a *acquisition) lock(run span) {
	deliveries := run.deliveries + 1
	alone := int(deliveries) >= a.limits.Deliveries
	a.set(run.first, run.last, state{deliveries: deliveries, member: a.want.Member, deadline: a.deadline, alone: alone})
	a.count += run.last - run.first + 1

	if n := len(a.got); n > 0 && a.got[n-1].Last+1 == run.first && a.got[n-1].Deliveries == deliveries {
		a.got[n-1].Last = run.last
	} else {
		a.got = append(a.got, Acquired{First: run.first, Last: run.last, Deliveries: deliveries})
	}
}

// Return takes back records that were acquired and could not be sent. They lose no attempt.
func (m *Machine) Return(member string, got []Acquired) {
	for _, a := range got {
		m.change(a.First, a.Last, func(run span) state {
			if run.member != member || run.deliveries != a.Deliveries {
				return run.state
			}
			return state{deliveries: run.deliveries - 1}
		})
	}
}
