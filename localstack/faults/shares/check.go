package shares

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"thermocline/localstack/faults/history"
)

// The types of an acknowledgement, as the protocol numbers them.
const (
	accept, release, reject, renew int8 = 1, 2, 3, 4
)

// Request is who sent a request for a partition, and when, counted from History.Began.
type Request struct {
	Worker       int
	Partition    int32
	Call, Return time.Duration
}

// Delivery is a record that a fetch has acquired for the Count-th time.
type Delivery struct {
	Request
	history.Entry
	Count int16
}

// Ack is the acknowledgement of one record.
type Ack struct {
	Request
	Offset  int64
	Type    int8
	Outcome history.Outcome
}

// Start says that the group's start offset had reached Offset when the request returned.
type Start struct {
	Request
	Offset int64
}

// History is all that the workers of a group have seen.
type History struct {
	Began      time.Time
	Deliveries []Delivery
	Acks       []Ack
	// Lost are the fetches without a response. Each may have acquired records.
	Lost   []Request
	Starts []Start
}

type position struct {
	partition int32
	offset    int64
}

// maxFindings bounds the error of Check.
const maxFindings = 20

// Check compares the history of a group that has finished all records with the logs, whose offsets
// begin at 0 and are dense:
//
//   - What was delivered is what the log has, and no delivery count is beyond the limit.
//   - No fetch delivered a record whose accept or reject had been confirmed when it began.
//   - No record was skipped: it was accepted or rejected, or has reached the delivery limit.
//
// A record may be with two workers at once, and its delivery count may repeat: a new leader knows
// nothing of the locks. unproven counts the records that only a request with an unknown
// outcome can have finished.
func Check(h History, logs map[int32][]history.Entry) (unproven int, err error) {
	confirmed, perhaps := h.finished()
	var found []error

	highest := map[position]int16{}
	for _, d := range h.Deliveries {
		at := position{d.Partition, d.Offset}
		highest[at] = max(highest[at], d.Count)

		ack, finished := confirmed[at]
		switch log := logs[d.Partition]; {
		case d.Offset < 0 || d.Offset >= int64(len(log)) || log[d.Offset] != d.Entry:
			found = append(found, fmt.Errorf("not in the log: %s", describe(d)))
		case d.Count < 1 || d.Count > deliveryLimit:
			found = append(found, fmt.Errorf("a delivery count outside 1 to %d: %s", deliveryLimit, describe(d)))
		case finished && (ack.Return < d.Call || ack.Request == d.Request): // a fetch applies its acknowledgements first
			found = append(found, fmt.Errorf("delivered again: %s; worker %d's acknowledgement was confirmed at %v", describe(d), ack.Worker, ack.Return))
		}
	}

	for partition, log := range logs {
		for _, e := range log {
			at := position{partition, e.Offset}
			if _, ok := confirmed[at]; ok || highest[at] == deliveryLimit {
				continue
			}
			if perhaps[at] || int(highest[at])+h.lostFetches(partition, e) >= deliveryLimit {
				unproven++
				continue
			}
			found = append(found, fmt.Errorf("skipped: partition %d, offset %d, after %d deliveries", partition, e.Offset, highest[at]))
		}
	}

	if len(found) > maxFindings {
		found = append(found[:maxFindings], fmt.Errorf("and %d more", len(found)-maxFindings))
	}
	return unproven, errors.Join(found...)
}

func describe(d Delivery) string {
	return fmt.Sprintf("partition %d, offset %d (%v), delivery %d, to worker %d by a fetch from %v to %v", d.Partition, d.Offset, d.ID, d.Count, d.Worker, d.Call, d.Return)
}

// finished gives each record's first confirmed accept or reject, and the records with one
// whose outcome is unknown.
func (h *History) finished() (confirmed map[position]Ack, perhaps map[position]bool) {
	confirmed = map[position]Ack{}
	perhaps = map[position]bool{}
	for _, a := range h.Acks {
		at := position{a.Partition, a.Offset}
		switch first, again := confirmed[at]; {
		case a.Type != accept && a.Type != reject:
		case a.Outcome == history.Unknown:
			perhaps[at] = true
		case a.Outcome == history.Acked && (!again || a.Return < first.Return):
			confirmed[at] = a
		}
	}
	return confirmed, perhaps
}

// lateness is how long after its worker gave up a fetch is taken to be able to acquire records.
const lateness = 10 * time.Second

// lostFetches counts the fetches that may have delivered a record to nobody: those without
// a response between its creation and the time when the start offset was seen beyond it.
func (h *History) lostFetches(partition int32, e history.Entry) (n int) {
	created := time.UnixMilli(e.UnixMilli).Sub(h.Began)
	passed := slices.IndexFunc(h.Starts, func(s Start) bool { return s.Partition == partition && s.Offset > e.Offset })

	for _, r := range h.Lost {
		if r.Partition == partition && r.Return+lateness >= created && (passed < 0 || r.Call < h.Starts[passed].Return) {
			n++
		}
	}
	return n
}
