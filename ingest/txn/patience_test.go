package txn

import "testing"

func TestRequestsWaitBehindOneThatEndsTheNextTransaction(t *testing.T) {
	var p patience
	a, first, second := &account{}, &request{}, &request{}
	p.add(1, a, first)
	p.add(2, a, second)
	if p.woken() != nil {
		t.Fatal("a request goes on before the end is told")
	}
	if p.wake(a); p.woken() != first {
		t.Fatal("the first request does not go on first")
	}
	if a.state = prepareCommit; p.woken() != nil || p.over(1+holdTime) != nil {
		t.Fatal("the second does not wait")
	}
	if p.over(2+holdTime) != second || p.add(2+holdTime, a, second) {
		t.Error("the second waits for longer than its time")
	}
	if p.weight != 0 || len(a.waiting) != 0 {
		t.Errorf("nobody waits, found the weight %d and %d requests", p.weight, len(a.waiting))
	}
}
