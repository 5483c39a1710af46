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

// fullHistory has sent as many partitions to the reader as it can remember, numbered from 0.
func fullHistory(began time.Time, why evidence) *redirects {
	var history redirects
	for p := range int32(maxRedirects) {
		history.allow(partition.Key{Partition: p}, 0, 7, began, why)
	}
	return &history
}

// Without a drift nothing makes up for the history, so a consumer that cannot reach the reader would be sent for ever.
func TestWithoutADriftOnlyWhatIsRememberedGoesToTheReader(t *testing.T) {
	began, why := time.Now(), evidence{repeat: redirectRepeat}

	if fullHistory(began, why).allow(partition.Key{Partition: maxRedirects}, 0, 7, began, why) {
		t.Error("expected the leader to serve a partition that it cannot remember")
	}
}

// Only a drift is worth the longer wait for a consumer that may never arrive.
func TestWithoutADriftAWideConsumerIsServedAsSoonAsANarrowOne(t *testing.T) {
	began, why := time.Now(), evidence{repeat: redirectRepeat}

	if fullHistory(began, why).allow(partition.Key{}, 0, 7, began.Add(redirectRepeat), why) {
		t.Error("a consumer that has come back without records is sent to the reader again")
	}
}

func TestWhatIsNotRememberedStaysUntilTheLongestStayEnds(t *testing.T) {
	began, why := time.Now(), evidence{repeat: redirectRepeat, drift: true}
	history := fullHistory(began, why)
	const long, short, unremembered = 0, 1, maxRedirects
	const secondStay = maxRepeat + 2*firstStay

	for i, step := range []struct {
		partition int32
		at        time.Duration
		sent      bool
	}{
		{long, maxRepeat, false},
		{long, maxRepeat + firstStay, true},
		{long, secondStay, false},
		{short, secondStay, false},
		{unremembered, secondStay + firstStay, false},
		{unremembered, secondStay + stayGrowth*firstStay, true},
	} {
		if sent := history.allow(partition.Key{Partition: step.partition}, 0, 7, began.Add(step.at), why); sent != step.sent {
			t.Errorf("step %d: sent to the reader: %v", i, sent)
		}
	}
}
