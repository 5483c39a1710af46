// Package fair has a queue in which flows take turns by bytes (weighted fair queueing).
//
// Each flow keeps its order. A small item of a flow that has nothing waiting leaves before the
// backlog of the others, and no item waits for longer than its share of the bytes takes.
package fair

import (
	"slices"
	"sort"
)

// Queue is not safe for concurrent use. Its zero value is empty. The caller bounds it.
type Queue[T any] struct {
	// items[head:] wait, in the order of their ends.
	items []item[T]
	head  int
	bytes int

	// now is the virtual time: the bytes that a flow would have sent that had always been busy.
	now uint64
	// flows are those that have an item waiting.
	flows map[uint64]backlog
}

// backlog is what waits of one flow.
type backlog struct {
	bytes int
	// end is that of its last item.
	end uint64
}

type item[T any] struct {
	value T
	flow  uint64
	bytes int
	// end is the virtual time at which its last byte would leave.
	end uint64
}

// Len is the number of items.
func (q *Queue[T]) Len() int { return len(q.items) - q.head }

// Bytes is the sum of their sizes.
func (q *Queue[T]) Bytes() int { return q.bytes }

// Has tells whether an item of a flow waits.
func (q *Queue[T]) Has(flow uint64) bool { return q.flows[flow].end != 0 }

// Flows is the number of those that have an item waiting.
func (q *Queue[T]) Flows() int { return len(q.flows) }

// FlowBytes is all that waits of a flow.
func (q *Queue[T]) FlowBytes(flow uint64) int { return q.flows[flow].bytes }

// ContainsFunc tells whether an item waits for which f is true.
func (q *Queue[T]) ContainsFunc(f func(T) bool) bool {
	return slices.ContainsFunc(q.items[q.head:], func(it item[T]) bool { return f(it.value) })
}

// Push adds an item behind the others of its flow.
func (q *Queue[T]) Push(flow uint64, bytes int, value T) {
	if q.flows == nil {
		q.flows = map[uint64]backlog{}
	}
	before := q.flows[flow]
	end := max(q.now, before.end) + uint64(max(bytes, 1))
	q.flows[flow] = backlog{bytes: before.bytes + bytes, end: end}

	waiting := q.items[q.head:]
	at := sort.Search(len(waiting), func(i int) bool { return waiting[i].end > end })
	q.items = slices.Insert(q.items, q.head+at, item[T]{value: value, flow: flow, bytes: bytes, end: end})
	q.bytes += bytes
}

// NextFlowBytes is all that waits of the flow whose turn it is. The queue must not be empty.
func (q *Queue[T]) NextFlowBytes() int { return q.FlowBytes(q.items[q.head].flow) }

// Pop removes the item whose turn it is. The queue must not be empty.
func (q *Queue[T]) Pop() (value T, bytes int) {
	next := q.items[q.head]
	q.items[q.head] = item[T]{}
	q.head++
	q.bytes -= next.bytes

	// Time passes with every item, so a large one cannot be overtaken by small ones for ever.
	share := uint64(next.bytes/len(q.flows) + 1)
	q.now = min(q.now+share, next.end)

	if left := q.flows[next.flow]; left.end == next.end {
		delete(q.flows, next.flow)
	} else {
		q.flows[next.flow] = backlog{bytes: left.bytes - next.bytes, end: left.end}
	}

	if q.head >= q.Len() {
		q.items = slices.Delete(q.items, 0, q.head)
		q.head = 0
	}
	return next.value, next.bytes
}

// PopAll appends all items to list, in their order.
func (q *Queue[T]) PopAll(list []T) []T {
	for q.Len() > 0 {
		value, _ := q.Pop()
		list = append(list, value)
	}
	return list
}
