package fetch

import (
	"testing"
	"time"

	"thermocline/ingest/partition"
)

func TestAllPartitionsOfAWideReplayGoToTheReader(t *testing.T) {
	var history redirects
	began := time.Now()
	why := evidence{repeat: redirectRepeat, drift: true}
	const partitions = maxRedirects + 100

	sent := func(after time.Duration) (n int) {
		for p := range int32(partitions) {
			if history.allow(partition.Key{Partition: p}, 0, 7, began.Add(after), why) {
				n++
			}
		}
		return n
	}

	if first, again := sent(0), sent(maxRepeat/2); first != partitions || again != partitions {
		t.Errorf("expected all partitions to be sent while the client moves them, found %d and %d", first, again)
	}
	if n := sent(maxRepeat); n != partitions-maxRedirects {
		t.Errorf("expected the leader to serve those that it remembers, found %d sent", n)
	}

	history.forget(partition.Key{Partition: 0})
	last := partition.Key{Partition: partitions - 1}
	history.allow(last, 0, 7, began.Add(maxRepeat), why)
	if history.allow(last, 0, 7, began.Add(2*maxRepeat), why) {
		t.Error("a further partition is not served after another one has ended")
	}
}
