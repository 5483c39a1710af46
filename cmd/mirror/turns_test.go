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

		// The last one gets a small segment in each round, and stays behind by another.
		trickle := &pair{from: log{end: 20}, to: log{partition: partitions + 1}}
		pairs = append(pairs, trickle)

		ordered := w.inTurn(pairs)
		if ordered[0] != trickle {
			t.Fatalf("expected the partition that keeps up to be first, found %d", ordered[0].to.partition)
		}
		trickle.grew, trickle.to.end, trickle.copiedBytes = true, 10, 50_000

		left := servedInARound
		for _, p := range ordered[1:] {
			if left > 0 && p.from.end > 0 {
				p.grew, p.copiedBytes, served[p.to.partition] = true, fetchBytes, true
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

	if want := "of 1 partition before they were copied, as in late/0 from offset 50 on"; !strings.Contains(said.String(), want) {
		t.Errorf("expected %q, found %q", want, &said)
	}
}
