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

	if !history.allow(cold, 0, 7, began, redirectRepeat) {
		t.Fatal("the first fetch is not sent to the reader")
	}
	history.forget(hot)

	if history.allow(cold, 0, 7, began.Add(2*redirectRepeat), redirectRepeat) {
		t.Error("a consumer that has come back without records is sent to the reader again")
	}
}
