package shard

import "testing"

// They may come from many callers, so the share of one connection does not bound them.
func TestProposalsWithoutASourceMayFillTheQueue(t *testing.T) {
	q := newQueues()
	for q.propose(&Proposal{Bytes: smallBytes}) {
	}

	if waiting := q.client.Bytes(); waiting != queueBytes {
		t.Errorf("expected room for %d bytes, found %d", queueBytes, waiting)
	}
}

func TestPassesTakeNoMoreThanTheirTickAllows(t *testing.T) {
	const batchBytes = 1000
	q := newQueues()
	for range 10 {
		q.propose(&Proposal{Source: 1, Bytes: batchBytes})
	}

	a := admission{allow: 2*batchBytes + 1}
	for pass, want := range []int{3, 0} {
		if got := q.proposals(nil, &a, passBytes); len(got) != want {
			t.Errorf("pass %d: expected %d proposals, found %d", pass, want, len(got))
		}
	}
}

// Installing it may take long, and the goroutine that borrows a turn serves other shards too.
func TestNoTurnIsBorrowedWhileASnapshotWaits(t *testing.T) {
	q := newQueues()
	q.appended(appendDone{id: 1}, true)
	q.appended(appendDone{id: 2}, false)
	if q.borrow() {
		t.Fatal("a turn is borrowed, since another append has followed the snapshot's")
	}

	q.take(&inputs{}, true, false)
	if !q.borrow() {
		t.Error("no turn is borrowed, though the snapshot's append was taken")
	}
}
