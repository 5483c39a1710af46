package fetch

import (
	"testing"
	"time"

	"thermocline/ingest/partition"
)

// Each fetch forgets its hot partitions. If the cold ones went with them, the consumer would be sent for ever
// to a reader that it cannot reach.
func TestAHotPartitionLeavesTheHistoryOfAColdOne(t *testing.T) {
	var history redirects
	cold, hot, began := partition.Key{Partition: 1}, partition.Key{Partition: 2}, time.Now()

	if !history.allow(cold, 0, 7, began, evidence{repeat: redirectRepeat}) {
		t.Fatal("the first fetch is not sent to the reader")
	}
	history.forget(hot)

	if history.allow(cold, 0, 7, began.Add(2*redirectRepeat), evidence{repeat: redirectRepeat}) {
		t.Error("a consumer that has come back without records is sent to the reader again")
	}
}

func TestWithADriftTheReadersReportDecides(t *testing.T) {
	var history redirects
	now := time.Now()
	why := evidence{repeat: redirectRepeat, drift: true}

	for i, step := range []struct {
		offset        int64
		after         time.Duration
		arrived, sent bool
	}{
		{0, 0, false, true},
		{0, 10 * time.Second, true, true},
		{0, 10 * time.Second, true, true},
		{0, 10 * time.Second, false, true}, // One miss is forgiven,
		{0, 10 * time.Second, true, true},  // and again after each report,
		{0, 10 * time.Second, false, true},
		{0, 10 * time.Second, false, false}, // but not two in a row.
		{5, firstStay, false, true},
		{5, time.Second, true, true},   // It arrives, and is refused.
		{5, time.Second, false, false}, // After a stay, no miss is forgiven,
		{9, firstStay, false, false},   // and the next stay is longer.
	} {
		if step.arrived {
			why.arrived = now.Add(step.after / 2)
		}
		now = now.Add(step.after)

		if sent := history.allow(partition.Key{}, step.offset, 7, now, why); sent != step.sent {
			t.Errorf("step %d: sent to the reader: %v", i, sent)
		}
	}
}
