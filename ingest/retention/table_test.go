package retention

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/metadata"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/wal/batch"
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
			l := look{store: w.reader, limits: limits, now: w.unix(), view: &v, measure: true, table: table{reached: func(int32) int64 { return step.reached }}}

			if err := l.run(t.Context()); err != nil || l.start != step.want {
				t.Errorf("%+v, %+v: the log is to begin at %d: %v", limits, step, l.start, err)
			}
		}
	}
}

func TestTheWaitForATableEndsForEachExtentByItself(t *testing.T) {
	w, k := newWorld(t, 1), key(1, 0)
	limits := Limits{Age: 1000, Bytes: -1, Ahead: -1}
	w.create(k, limits)
	for range 2 {
		w.write(k, 100, w.unix(), w.unix())
		w.seal()
		w.pass(4 * day)
	}

	v, _ := w.set.View(k)
	l := look{store: w.reader, limits: limits, now: w.unix(), view: &v, table: table{reached: func(int32) int64 { return 0 }}}
	if err := l.run(t.Context()); err != nil || l.start != 2 {
		t.Errorf("expected the log to begin at 2, found %d: %v", l.start, err)
	}
}

// One request shortens the retention of a topic with a long history, and asks for a table that keeps it all.
func TestANewTableGetsAWeekForOldRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, k := bubble(t, 1), key(1, 0)
		w.create(k, Limits{Age: ms(7 * day), Bytes: -1, Ahead: -1})
		w.write(k, 100, w.unix(), w.unix())
		w.seal()
		pass(100 * day)

		since := w.unix()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go Run(ctx, Options{
			Shard: w, Store: w.reader, Stats: &w.stats, Logger: slog.New(slog.DiscardHandler), Now: w.now,
			Every: func() time.Duration { return time.Hour }, Limits: w.limitsOf,
			Reached: func(context.Context, metadata.TopicID) (func(int32) int64, int64) {
				return func(int32) int64 { return 0 }, since
			},
		})

		for _, step := range []struct {
			later time.Duration
			want  int64
		}{{6 * day, 0}, {2 * day, 2}} {
			pass(step.later)
			if v, _ := w.set.View(k); v.LogStart != step.want {
				t.Errorf("expected the log to begin at %d, found %d", step.want, v.LogStart)
			}
		}
	})
}

// A table that goes back after a restore chooses its snapshot by the log start, as the restore has foreseen it.
func TestTheLogStartDoesNotPassATableWhereCompactionHasLeftNothing(t *testing.T) {
	w, k := newWorld(t, 1), key(1, 0)
	limits := Limits{Age: ms(day), Bytes: -1, Ahead: -1}
	w.create(k, limits)
	for range 10 {
		w.write(k, 100, w.unix())
		w.seal()
	}

	v, _ := w.set.View(k)
	keepLastTwo := func(b batch.Batch) (batch.Batch, error) {
		if b.BaseOffset() < 8 {
			return nil, nil
		}
		return b, nil
	}
	if err := w.sealer.Clean(t.Context(), map[format.PartitionRef]*tiering.Cleaning{v.Ref: {UpTo: 10, Filter: keepLastTwo}}); err != nil {
		t.Fatal(err)
	}

	v, _ = w.set.View(k)
	for reached, want := range map[int64]int64{0: 0, 3: 3, 10: 8} {
		l := look{store: w.reader, limits: limits, now: w.unix(), view: &v, table: table{reached: func(int32) int64 { return reached }}}
		if err := l.run(t.Context()); err != nil || l.start != want {
			t.Errorf("with a table at %d: expected the log to begin at %d, found %d: %v", reached, want, l.start, err)
		}
	}
}
