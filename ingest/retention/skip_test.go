package retention

import (
	"testing"

	"thermocline/ingest/partition"
	"thermocline/wal/shard"
)

func TestASkipGoesOnlyWithTheRecordBehindIt(t *testing.T) {
	const skipped = 3_000_000_000 // more than one batch covers

	// r is a record, s a skip, t a skip that an upload tears in two, | an upload, and + two days.
	for history, want := range map[string]int64{
		"r|s|+":       1,
		"rs|+":        1,
		"r|t|+":       1,
		"r|s|s|+":     1,
		"rss|+":       1,
		"r|s|+r":      1,
		"r|s|+r|":     1,
		"s|+":         0,
		"r|s|r|+":     skipped + 2,
		"r|s|r|+r":    skipped + 2,
		"rsrs|+":      skipped + 2,
		"r|s|r|s|+r|": skipped + 2,
	} {
		w, k := newWorld(t, 1), key(1, 0)
		limits := Limits{Age: day.Milliseconds(), Bytes: -1, Ahead: -1}
		w.create(k, limits)

		for _, step := range history {
			v, _ := w.set.View(k)
			switch step {
			case 'r':
				w.write(k, 100, w.unix())
			case 's', 't':
				for _, command := range (partition.Skip{Key: k, From: v.LogEnd, To: v.LogEnd + skipped}).Commands() {
					if w.must(command); step == 't' {
						w.seal()
					}
				}
			case '|':
				w.seal()
			case '+':
				w.pass(2 * day)
			}
		}

		// The second look finds the state that the first has left.
		for range 2 {
			v, _ := w.set.View(k)
			v.Epoch = int32(shard.FirstTerm(1))
			l := look{store: w.reader, limits: limits, now: w.unix(), view: &v, measure: true}
			if err := l.run(t.Context()); err != nil || l.start != want {
				t.Fatalf("%s: expected the log to begin at %d, found %d, %v", history, want, l.start, err)
			}

			w.must(&partition.MoveLogStarts{Starts: []partition.LogStart{{Ref: v.Ref, Offset: l.start, Freed: l.freed}}})
			if after, _ := w.set.View(k); after.HotBytes+after.ColdBytes != l.bytes {
				t.Errorf("%s: expected %d bytes to stay, found %d", history, l.bytes, after.HotBytes+after.ColdBytes)
			}
		}
	}
}
