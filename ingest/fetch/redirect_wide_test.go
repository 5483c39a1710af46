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
	if n := sent(maxRepeat); n != 0 {
		t.Errorf("expected the leader to serve all partitions of a consumer that has not arrived, found %d sent", n)
	}
	if n := sent(maxRepeat + firstStay); n != partitions {
		t.Errorf("expected all partitions to be sent again after the stay, found %d", n)
	}
}
