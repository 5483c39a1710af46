package partition

import "testing"

// TestProposed: the running state is the applied one again when all that was pushed
// has come, or was lost.
func TestProposed(t *testing.T) {
	var r proposed
	var run runningProducer
	p := &part{state: &state{ref: 3}}
	batchItem := func(b []byte) item { return item{kind: itemProduce, ref: 3, body: b} }
	push := func(seq int32) (proposal, []byte) {
		b := from(9, 0, seq, 1)
		b.Stamp(int64(seq), 5)
		pr := proposal{ticket: uint64(seq) + 1, kind: itemProduce, part: p, base: int64(seq), producer: producerKey{3, 9}, first: seq, last: seq}
		r.checkBatch(p, &pr, &run, &Produce{Batch: from(9, 0, 0, 1)})
		r.pushBatch(&pr, &run, int64(seq)+1)
		return pr, b
	}
	r.begin(5, 1000)
	_, first := push(0)
	again, _ := push(1)
	prep, _, done := r.checkBatch(p, &again, &run, &Produce{Batch: from(9, 0, 0, 1)})
	want(t, "a repeated batch is told", done, true)
	want(t, "of which", prep.SameAs, 2)
	r.pushCommand(&proposal{kind: itemCoordinator, slot: 4, base: 7, producer: producerKey{id: -1}})
	want(t, "slot", r.number(4, 7), 8)
	want(t, "other slot", r.number(5, 2), 2)
	want(t, "end", p.runEnd, 2)

	_, mine := r.pop(6, batchItem(first))
	want(t, "an item of another term", mine, false)
	pr, mine := r.pop(5, batchItem(first))
	want(t, "mine", mine, true)
	want(t, "ticket", pr.ticket, 1)
	_, mine = r.pop(5, batchItem(first)) // not the next: the queue was lost
	want(t, "mine", mine, false)
	want(t, "pending", p.runPending, 0)
	want(t, "queue", r.queue.len(), 0)
	want(t, "slot", r.number(4, 7), 7)
	want(t, "dropped", r.dropped[producerKey{3, 9}].first, 1)

	third := again
	third.first, third.last = 2, 2
	prep, _, _ = r.checkBatch(p, &third, &run, &Produce{Batch: from(9, 0, 0, 1)})
	wantErr(t, prep.Err, ErrOutOfOrderSequence) // the dropped one comes first
	_, _, done = r.checkBatch(p, &again, &run, &Produce{Batch: from(9, 0, 0, 1)})
	want(t, "the dropped batch is refused", done, false)
	r.begin(5, 1000+resendMilli)
	_, _, done = r.checkBatch(p, &third, &run, &Produce{Batch: from(9, 0, 0, 1)})
	want(t, "a later one is refused for ever", done, false)
}
