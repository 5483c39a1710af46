package mirror

import (
	"strings"
	"testing"
	"time"
)

func TestEachPartitionThatIsBehindGetsItsTurnAcrossRounds(t *testing.T) {
	const partitions, servedInARound = 12, 3

	var w waits
	served := map[int32]bool{}
	for range partitions / servedInARound {
		// The first one is idle.
		pairs := []*pair{{to: log{partition: partitions}}}
		for number := range int32(partitions) {
			pairs = append(pairs, &pair{from: log{end: 100}, to: log{partition: number}})
		}

		left := servedInARound
		for _, p := range w.longestFirst(pairs) {
			if left > 0 && p.from.end > 0 {
				p.grew, served[p.to.partition] = true, true
				left--
			}
		}
		w = w.after(pairs)
	}

	if len(served) != partitions || w[place{partition: partitions}] != 0 {
		t.Errorf("expected a turn for each and no wait for the idle one, found the turns %v and the waits %v", served, w)
	}
}

func TestRecordsThatExpireBeforeTheyAreCopiedAreNamed(t *testing.T) {
	var said strings.Builder
	m := &mirror{say: voice{out: &said, held: map[string]time.Time{}}}

	m.warnOfExpired([]*pair{
		{from: log{topic: "new", start: 70, end: 90}},
		{from: log{topic: "in-time", start: 50, end: 90}, to: log{end: 50}},
		{from: log{topic: "late", start: 70, end: 90}, to: log{end: 50}},
	})

	if want := "of 1 partition before they were copied, such as the offsets 50 to 69 of late"; !strings.Contains(said.String(), want) {
		t.Errorf("expected %q, found %q", want, &said)
	}
}
