package transport

import "testing"

// The old connection has carried more. If that hid the probe's arrival, the next pause would be blamed on the MTU.
func TestTheBytesOfANewConnectionCountFromZero(t *testing.T) {
	var judge linkJudge
	observeProgress(&judge, 10)
	observeNoProgress(&judge, idleReports)
	if !judge.redialled {
		t.Fatal("expected a redial, found none")
	}

	observeProgress(&judge, 1)
	observeNoProgress(&judge, idleReportsRedialled)
	if judge.stalled {
		t.Error("the link has stalled, though a large message has arrived on the new connection")
	}
}
