package compaction

import (
	"context"
	"errors"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
	"thermocline/wal/batch"
)

// addLagging adds a partition with a min.compaction.lag.ms.
func (w *world) addLagging(lagMillis int64) *log {
	topic := compacted
	topic.MinCompactionLagMs = lagMillis
	return w.add(topic)
}

// writeExtent appends three records of one key and time.
func (w *world) writeExtent(l *log, key string, timestamp int64) {
	for range 3 {
		w.append(l, batch.NewBuilder(batch.BuilderOptions{BaseOffset: l.end}).Add(timestamp, []byte(key), []byte("v")).Build())
	}
}

func TestAPartitionWithTheLongestLagIsLookedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		l := w.addLagging(math.MaxInt64)
		w.writeExtent(l, "a", time.Now().UnixMilli())

		defer w.run()()
		pass(time.Hour)
		w.expect("too young for ever", l, "a@0 a@1 a@2")
		if w.looks != 1 {
			t.Errorf("expected one look at the directory, found %d", w.looks)
		}
	})
}

func TestRecordsWithoutTimestampsStayWhileTheStoreDoesNotTellTheirAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.tables.Stored = func(context.Context, *index.Extent) (int64, error) { return 0, errors.New("no response") }

		l := w.addLagging(time.Hour.Milliseconds())
		w.writeExtent(l, "a", time.Now().Add(-2*time.Hour).UnixMilli())
		w.writeExtent(l, "b", -1)

		defer w.run()()
		pass(30 * time.Minute)
		w.expect("of unknown age", l, "a@0 a@1 a@2 b@3 b@4 b@5")
	})
}

// It has no timestamp, and no object that could be asked for.
func TestALostExtentDoesNotHoldUpThoseBeforeItUnderALag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.tables.Stored = func(context.Context, *index.Extent) (int64, error) { return 0, errors.New("no such key") }

		l := w.addLagging(time.Hour.Milliseconds())
		for range 2 {
			w.writeExtent(l, "a", time.Now().Add(-2*time.Hour).UnixMilli())
		}
		l.lost, l.unknown = 2, true

		defer w.run()()
		pass(time.Minute)
		w.expect("up to what is lost", l, "a@2 a@3 a@4 a@5")
	})
}
