package retention

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
	"thermocline/ingest/partition"
	"thermocline/tiering/format"
	"thermocline/tiering/object/faulty"
)

// TestWhatIsLostIsNotOld: an object that cannot be found may come back, directories
// from their second copy. The log does not begin behind it before what follows it
// is too old as well.
func TestWhatIsLostIsNotOld(t *testing.T) {
	for name, c := range map[string]struct {
		undated, segments bool
		from, to          int // of the segments, which are lost
	}{
		"directory run":             {},
		"undated directory run":     {undated: true},
		"first segments":            {segments: true, to: 3},
		"first segments, undated":   {segments: true, to: 3, undated: true},
		"all segments":              {segments: true, to: 9},
		"all segments, undated":     {segments: true, to: 9, undated: true},
		"segment without directory": {segments: true, from: 8, to: 9},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1)
			k := key(1, 0)
			w.create(k, Limits{Age: ms(7 * day), Bytes: -1, Ahead: -1})
			for range 9 { // eight become a run
				at := w.unix()
				if c.undated {
					at = -1
				}
				w.write(k, 100, at)
				w.seal()
				w.pass(time.Hour)
			}
			if err := w.sealer.Settle(context.Background()); err != nil {
				t.Fatal(err)
			}
			lost := []string{w.set.Manifest().Runs[0].Key}
			if c.segments {
				lost = w.segments[c.from:c.to]
			}
			for i := range lost {
				lost[i] = format.ObjectKey("c", lost[i])
			}
			if _, err := w.store.Delete(context.Background(), lost); err != nil {
				t.Fatal(err)
			}
			r := index.NewReader(w.store, index.Options{Cluster: "c"})
			defer r.Close()
			begins := func() int64 {
				t.Helper()
				v, _ := w.set.View(k)
				l := look{store: r, limits: w.limits[k.Topic], now: w.unix(), view: &v}
				if err := l.run(context.Background()); err != nil {
					t.Fatal(err)
				}
				return l.start
			}
			if at := begins(); at != 0 {
				t.Errorf("the log begins at %d", at)
			}
			w.pass(8 * day)
			w.write(k, 100, w.unix())
			w.seal()
			w.pass(9 * day)
			if at := begins(); at != 10 {
				t.Errorf("when all is too old the log begins at %d, and ends at 10", at)
			}
		})
	}
}

// A run that is made while a segment is away does not list its extents, and the records may be young.
func TestASegmentThatARunLacksIsNotOld(t *testing.T) {
	for _, ailment := range []faulty.Ailment{{Lost: true}, {Hangs: true}, {}} {
		back := ailment == faulty.Ailment{}
		synctest.Test(t, func(t *testing.T) {
			w := bubble(t, 1)

			// The segment has the first records of busy, all of only, the newest of last, and none of other.
			busy, only, last, other := key(1, 0), key(2, 0), key(3, 0), key(4, 0)
			for _, k := range []partition.Key{busy, only, last, other} {
				w.create(k, Limits{Age: ms(7 * day), Bytes: -1, Ahead: -1})
			}

			w.write(last, 100, w.unix()-ms(8*day))
			w.seal()
			for _, k := range []partition.Key{busy, only, last} {
				w.write(k, 100, w.unix())
			}
			w.seal()
			away := format.ObjectKey("c", w.segments[1])
			w.store.SetObject(away, faulty.Ailment{Lost: true})

			w.write(other, 100, w.unix()-ms(8*day))
			for range 8 {
				w.write(busy, 100, w.unix())
				w.seal()
			}
			if err := w.sealer.Settle(t.Context()); err != nil || len(w.set.Manifest().Runs) == 0 {
				t.Fatalf("expected a run, found %v", err)
			}
			w.store.SetObject(away, ailment)

			expect := func(k partition.Key, later time.Duration, want int64) {
				v, _ := w.set.View(k)
				l := look{store: w.reader, limits: w.limits[k.Topic], now: w.unix() + ms(later), view: &v}
				if err := l.run(t.Context()); err != nil || l.start != want {
					t.Errorf("%+v, %v in %v: expected the log to begin at %d, found %d: %v", ailment, k, later, want, l.start, err)
				}
			}

			expect(busy, 0, 0)
			expect(only, 0, 0)
			expect(last, 0, 1)
			expect(other, 0, 1)
			expect(busy, 9*day, 9)
			if back {
				expect(only, 8*day, 1)
			}
		})
	}
}

// A late record is too old at once. It takes along nothing younger that cannot be read just then.
func TestALateRecordDoesNotAgeWhatIsLost(t *testing.T) {
	for name, c := range map[string]struct {
		segments, early int // The first segment is lost once there are early ones.
		run, inTail     bool
		undated, ahead  bool
		timeKnown       bool
	}{
		"a new segment":                      {segments: 2, early: 2},
		"a new segment, before the tail":     {segments: 1, early: 1, inTail: true},
		"a new segment without times":        {segments: 2, early: 2, undated: true},
		"a new segment, far ahead":           {segments: 2, early: 2, ahead: true},
		"a segment that its run lacks":       {segments: 9, early: 1},
		"a segment that its run has":         {segments: 9, early: 9, timeKnown: true},
		"a directory run and its other copy": {segments: 9, early: 9, run: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, k := bubble(t, 1), key(1, 0)
			w.create(k, Limits{Age: ms(7 * day), Bytes: -1, Ahead: -1})

			at := w.unix()
			if c.undated {
				at = -1
			} else if c.ahead {
				at += ms(2 * day)
			}

			for i := range c.segments {
				w.write(k, 100, at)
				w.seal()
				at = w.unix() - ms(8*day)

				if i+1 == c.early {
					w.lose(t, c.run)
				}
			}
			if c.inTail {
				w.write(k, 100, at)
			}
			if !c.run {
				if err := w.sealer.Settle(t.Context()); err != nil {
					t.Fatal(err)
				}
			}

			reader := index.NewReader(w.store, index.Options{Cluster: "c"})
			defer reader.Close()
			v, _ := w.set.View(k)

			expired := v.HW
			if c.inTail { // Only the store's clock tells that what is lost is old.
				expired = 0
			}

			// A lost record may have a timestamp up to a day after it was stored.
			soon := int64(0)
			if c.timeKnown {
				soon = v.HW
			}

			for why, e := range map[string]struct {
				limits      Limits
				later, want int64
			}{
				"now":      {w.limits[k.Topic], 0, 0},
				"too soon": {w.limits[k.Topic], ms(7*day) + aheadMax/2, soon},
				"later":    {w.limits[k.Topic], ms(9 * day), expired},
				"by size":  {Limits{Age: ms(7 * day), Ahead: -1}, 0, v.HW},
			} {
				l := look{store: reader, limits: e.limits, now: w.unix() + e.later, view: &v}
				if err := l.run(t.Context()); err != nil || l.start != e.want {
					t.Errorf("%s, %s: expected the log to begin at %d, found %d: %v", name, why, e.want, l.start, err)
				}
			}
		})
	}
}

// lose hides the first segment, or both copies of the first run.
func (w *world) lose(t *testing.T, run bool) {
	if err := w.sealer.Settle(t.Context()); err != nil {
		t.Fatal(err)
	}

	keys := w.segments[:1]
	if run {
		name, err := format.ParseName(w.set.Manifest().Runs[0].Key)
		if err != nil {
			t.Fatal(err)
		}
		keys = []string{name.Key(), name.Twin().Key()}
	}

	for _, key := range keys {
		w.store.SetObject(format.ObjectKey("c", key), faulty.Ailment{Lost: true})
	}
}
