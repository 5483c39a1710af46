package delivery

import "fmt"

// Type says what a member has done with a record. The numbers are those of Kafka's protocol.
type Type int8

// The types of acknowledgements.
const (
	Gap Type = iota
	Accept
	Release
	Reject
	Renew
)

// Ack acknowledges the offsets from First to Last.
type Ack struct {
	First, Last int64
	Type        Type
}

// Counts says how many records a call has given each outcome.
type Counts struct {
	ByType [Renew + 1]int64
	// Expired lost their lock, and Exhausted were archived at the delivery limit.
	Expired, Exhausted int64
	// ExhaustedOffset is the offset of the last that was exhausted.
	ExhaustedOffset int64
}

// Acknowledge carries out ascending acknowledgements: all of them, or none. Those below the start
// offset succeed, as in Kafka.
func (m *Machine) Acknowledge(now int64, l Limits, member string, acks []Ack) (counts Counts, err error) {
	// All are checked before any is carried out.
	for _, a := range acks {
		if n := len(m.spans); n > 0 && a.Last > m.spans[n-1].last {
			return counts, fmt.Errorf("offset %d: %w", a.Last, ErrNeverAcquired)
		}
		for from := max(a.First, m.start); from <= a.Last; {
			run := m.at(from)
			if run.member != member {
				return counts, fmt.Errorf("offset %d: %w", from, ErrNotAcquired)
			}
			from = run.last + 1
		}
	}

	for _, a := range acks {
		m.change(max(a.First, m.start), a.Last, func(run span) state {
			if run.member != member {
				return run.state
			}

			counts.ByType[a.Type] += run.last - run.first + 1
			switch a.Type {
			case Renew:
				run.deadline = now + l.LockMillis
				return run.state
			case Release:
				return released(run, l, &counts)
			}
			return finished
		})
	}
	return counts, nil
}

// Expire releases the records whose locks have run out.
func (m *Machine) Expire(now int64, l Limits) Counts {
	counts, n := m.releaseWhere(l, func(s state) bool { return s.deadline <= now })
	counts.Expired = n
	return counts
}

// Leave releases the records of a member whose session has ended.
func (m *Machine) Leave(l Limits, member string) Counts {
	counts, n := m.releaseWhere(l, func(s state) bool { return s.member == member })
	counts.ByType[Release] = n
	return counts
}

func (m *Machine) releaseWhere(l Limits, is func(state) bool) (counts Counts, n int64) {
	if len(m.spans) == 0 {
		return counts, 0
	}

	m.change(m.start, m.spans[len(m.spans)-1].last, func(run span) state {
		if run.member == "" || !is(run.state) {
			return run.state
		}
		n += run.last - run.first + 1
		return released(run, l, &counts)
	})
	return counts, n
}

// released gives a record up only if it has failed alone. Others are at the limit only if that was
// lowered after they had been acquired, and they get one more attempt.
func released(run span, l Limits, counts *Counts) state {
	if run.alone && int(run.deliveries) >= l.Deliveries {
		counts.Exhausted += run.last - run.first + 1
		counts.ExhaustedOffset = run.last
		return finished
	}
	return state{deliveries: run.deliveries}
}
