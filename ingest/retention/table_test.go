package retention

import (
	"testing"
	"time"
)

func TestRetentionWaitsAWeekForATable(t *testing.T) {
	for _, limits := range []Limits{{Age: 1000, Bytes: -1, Ahead: -1}, {Age: -1, Bytes: 0, Ahead: -1}} {
		w, k := newWorld(t, 1), key(1, 0)
		w.create(k, limits)
		for range 3 {
			w.write(k, 100, w.unix(), w.unix())
			w.seal()
		}
		w.write(k, 100, w.unix(), w.unix())

		// Each extent has two offsets, and so has the tail.
		for _, step := range []struct {
			later         time.Duration
			reached, want int64
		}{{day, 0, 0}, {0, 3, 2}, {0, 4, 4}, {0, 6, 6}, {5 * day, 0, 0}, {2 * day, 0, 6}} {
			w.pass(step.later)
			v, _ := w.set.View(k)
			l := look{store: w.reader, limits: limits, now: w.unix(), view: &v, measure: true, reached: func(int32) int64 { return step.reached }}

			if err := l.run(t.Context()); err != nil || l.start != step.want {
				t.Errorf("%+v, %+v: the log is to begin at %d: %v", limits, step, l.start, err)
			}
		}
	}
}
