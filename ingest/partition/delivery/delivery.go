// Package delivery decides which member of a share group (KIP-932) gets which records of one
// partition. It has no clock, I/O or randomness: time comes with each call, in milliseconds.
//
//	               Acquire                    Accept, Reject, Gap
//	available ───────────────► acquired ────────────────────────────► finished
//	    ▲                       │    │                                   ▲
//	    └───────────────────────┘    └───────────────────────────────────┘
//	    Release, Expire or Leave      the same, at the delivery limit
//
// The partition's leader opens the group's share (partition.OpenShare), and makes a Machine of the
// result. Locks exist only there. Everything else is stored whole, by proposing what Store returns.
// The driver keeps four rules:
//
//   - It proposes each write before it calls the machine again. A write then contains all earlier
//     ones, so a failed write needs no undo.
//   - An acknowledgement is answered when a write that followed it has been acknowledged.
//   - Acquired records are sent when a quorum has confirmed the leader after they were acquired,
//     and Serves holds after that.
//   - A record that is acquired for its last attempt is sent without records of other partitions.
//
// So a record whose acceptance was answered is finished in every machine that can still deliver.
package delivery

import (
	"errors"
	"math"
	"slices"
	"sort"

	"thermocline/ingest/partition"
)

// Why an acknowledgement is refused.
var (
	ErrNotAcquired   = errors.New("the member does not hold the record: its lock has expired, or the partition's leader has changed")
	ErrNeverAcquired = errors.New("the record lies beyond all that this leader has delivered")
)

// maxWindow bounds how far beyond the start offset records are acquired, even to complete a batch.
// It leaves room for one finished span behind them.
const maxWindow = partition.MaxShareSpans - 1

// Limits are a group's settings.
type Limits struct {
	LockMillis int64 // share.record.lock.duration.ms
	Deliveries int   // share.delivery.count.limit
	Window     int   // share.partition.max.record.locks
}

// Machine is the delivery state of one group in one partition.
type Machine struct {
	key   partition.Key
	group string
	epoch partition.ShareEpoch
	// start is the first unfinished offset.
	start int64
	// spans are ascending. What lies in none is available, and has never been delivered.
	spans []span
}

type span struct {
	first, last int64
	state
}

type state struct {
	// deliveries counts the current one too, or is partition.ShareFinished.
	deliveries int16
	member     string // empty unless acquired
	deadline   int64
	// alone is set if it was acquired for its last attempt, and so without other records.
	alone bool
}

var finished = state{deliveries: partition.ShareFinished}

func (s state) available() bool { return s.member == "" && s != finished }

// New returns the machine of a share that has just been opened.
func New(key partition.Key, opened *partition.Share) *Machine {
	m := &Machine{key: key, group: opened.Group, epoch: opened.Epoch, start: opened.Start}
	for _, s := range opened.Spans {
		m.spans = append(m.spans, span{first: s.First, last: s.Last, state: state{deliveries: s.Deliveries}})
	}
	return m
}

// Serves tells whether the share in a view is still the one that the machine has opened.
func (m *Machine) Serves(v *partition.View) bool {
	s := v.Share(m.group)
	return s != nil && s.Epoch == m.epoch
}

// Store returns the write of all that outlives the leader. A delivery that is under way does not
// count, so that changes of leader do not use up a record's attempts.
func (m *Machine) Store() *partition.ShareWrite {
	w := &partition.ShareWrite{Key: m.key, Op: partition.StoreShare, Share: partition.Share{Group: m.group, Epoch: m.epoch, Start: m.start}}

	for _, s := range m.spans {
		if s.member != "" {
			s.deliveries--
		}

		switch n := len(w.Spans); {
		case s.deliveries == 0:
		case n > 0 && w.Spans[n-1].Last+1 == s.first && w.Spans[n-1].Deliveries == s.deliveries:
			w.Spans[n-1].Last = s.last
		default:
			w.Spans = append(w.Spans, partition.ShareSpan{First: s.first, Last: s.last, Deliveries: s.deliveries})
		}
	}
	return w
}

// Spans counts what the machine keeps in memory.
func (m *Machine) Spans() int { return len(m.spans) }

// Deadline returns when the next lock expires, or false if there is none.
func (m *Machine) Deadline() (at int64, ok bool) {
	for _, s := range m.spans {
		if s.member != "" && (!ok || s.deadline < at) {
			at, ok = s.deadline, true
		}
	}
	return at, ok
}

// InFlight counts the records that members have acquired.
func (m *Machine) InFlight() (records int64) {
	for _, s := range m.spans {
		if s.member != "" {
			records += s.last - s.first + 1
		}
	}
	return records
}

// Holder returns the member that has a record's lock, or else "".
func (m *Machine) Holder(offset int64) string { return m.at(offset).member }

// Trim finishes what retention or DeleteRecords has removed.
func (m *Machine) Trim(logStart int64) {
	if logStart > m.start {
		m.set(m.start, logStart-1, finished)
	}
}

// at returns the run of equal offsets that begins at offset.
func (m *Machine) at(offset int64) span {
	if offset < m.start {
		return span{first: offset, last: m.start - 1, state: finished}
	}

	switch i := m.index(offset); {
	case i == len(m.spans):
		return span{first: offset, last: math.MaxInt64 - 1}
	case m.spans[i].first > offset:
		return span{first: offset, last: m.spans[i].first - 1}
	default:
		return span{first: offset, last: m.spans[i].last, state: m.spans[i].state}
	}
}

// index returns the position of the first span that ends at offset or later.
func (m *Machine) index(offset int64) int {
	return sort.Search(len(m.spans), func(i int) bool { return m.spans[i].last >= offset })
}

// change gives each run in [first, last] the state that fn returns for it.
func (m *Machine) change(first, last int64, fn func(span) state) {
	for first <= last {
		run := m.at(first)
		run.last = min(run.last, last)
		if next := fn(run); next != run.state {
			m.set(run.first, run.last, next)
		}
		first = run.last + 1
	}
}

// set gives the offsets in [first, last] one state, and moves the start over what is finished.
func (m *Machine) set(first, last int64, to state) {
	// The neighbours are taken along, since they may merge with the new span.
	from, until := m.index(first-1), m.index(last+1)
	if until < len(m.spans) && m.spans[until].first <= last+1 {
		until++
	}

	// These spans are replaced by up to three: what is left before the new one, that one, and what is left after it.
	var buf [3]span
	pieces := buf[:0]
	middle := span{first: first, last: last, state: to}
	if from < until && m.spans[from].first < first {
		if before := m.spans[from]; before.state == to {
			middle.first = before.first
		} else {
			pieces = append(pieces, span{first: before.first, last: first - 1, state: before.state})
		}
	}

	after := span{last: -1}
	if from < until && m.spans[until-1].last > last {
		after = m.spans[until-1]
		after.first = last + 1
		if after.state == to {
			middle.last = after.last
			after.last = -1
		}
	}

	if to == finished && middle.first == m.start {
		m.start = middle.last + 1
	} else if to != (state{}) {
		pieces = append(pieces, middle)
	}
	if after.last >= 0 {
		pieces = append(pieces, after)
	}

	m.spans = slices.Replace(m.spans, from, until, pieces...)
}
