package tables

import (
	"slices"
	"time"
)

// maxMarks bounds a lag's memory. With more, every second one is forgotten.
const maxMarks = 8

// lag measures for how long the oldest record that a table lacks has been in the topic, at least.
// Records' own timestamps would not tell: they may be anything.
type lag struct {
	marks []mark
	// measured is false while the table may lack records from before the first mark, whose age only its former writer knew.
	measured bool
}

// mark is the partitions' ends at some time.
type mark struct {
	at   time.Time
	ends []int64
}

func (l *lag) note(now time.Time, bounds []*Bounds) {
	if n := len(l.marks); n > 0 && now.Sub(l.marks[n-1].at) < max(commitEvery, now.Sub(l.marks[0].at)/maxMarks) {
		return
	}

	if len(l.marks) == maxMarks {
		for i := range maxMarks / 2 {
			l.marks[i] = l.marks[2*i]
		}
		l.marks = slices.Delete(l.marks, maxMarks/2, maxMarks)
	}

	m := mark{at: now, ends: make([]int64, len(bounds))}
	for p, b := range bounds {
		if b != nil {
			m.ends[p] = b.End
		}
	}
	l.marks = append(l.marks, m)
}

// settle forgets the marks that the table has reached.
func (l *lag) settle(next []int64) {
	before := len(l.marks)
	l.marks = slices.DeleteFunc(l.marks, func(m mark) bool {
		for p, end := range m.ends {
			if p >= len(next) || next[p] < end {
				return false
			}
		}
		return true
	})

	l.measured = l.measured || len(l.marks) < before
}

// since is when the table fell behind, or the zero time.
func (l *lag) since() time.Time {
	if len(l.marks) == 0 {
		return time.Time{}
	}
	return l.marks[0].at
}
