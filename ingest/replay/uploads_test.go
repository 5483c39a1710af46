package replay

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/wal/shard"
)

// Records that a snapshot knows of and the bucket lacks are lost only if they do not arrive.
func TestRecordsOnTheirWayAreNotLost(t *testing.T) {
	for _, c := range []struct {
		name        string
		age         time.Duration
		uploadAt    int // the check before which they are uploaded; 0: never
		lost        int
		waitsAtMost time.Duration
	}{
		{"running", 0, 3, 0, 2 * uploadCheckEvery},
		{"uploaded during a long replay", time.Hour, 1, 0, 0},
		{"just failed", 0, 0, 1, uploadWithin + uploadCheckEvery},
		{"failed long ago", time.Hour, 0, 1, 0},
		{"a clock that is ahead", -time.Hour, 0, 1, uploadWithin + uploadCheckEvery},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := newLiving(t)
			l.write(0, nil, 1, 2)
			l.snapshot()
			l.cut(1, key(0).Topic)
			topic, err := Find(t.Context(), l.store, "events", time.Time{})
			l.must(err)
			began, checks := time.Now(), 0
			topic.Lost[0].WrittenUnixMilli = began.Add(-c.age).UnixMilli()
			l.must(topic.AwaitUploads(t.Context(), func(ctx context.Context) (*Topic, error) {
				if checks++; checks == c.uploadAt {
					l.upload(true)
				}
				return Find(ctx, l.store, "events", time.Time{})
			}, func() {}))
			if len(topic.Lost) != c.lost || time.Since(began) > c.waitsAtMost {
				t.Errorf("%s: expected %d losses within %v, found %+v after %v", c.name, c.lost, c.waitsAtMost, topic.Lost, time.Since(began))
			}
		})
	}
}

// A recovered shard may give the offsets of lost records to others.
func TestRecordsOfAnotherHistoryDoNotArriveInThePlaceOfLostOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLiving(t)
		l.write(0, nil, 1, 2)
		l.snapshot()
		topic, err := Find(t.Context(), l.store, "events", time.Time{})
		l.must(err)

		l.elections = shard.FirstTerm(1) - term
		l.segmentsAt(3)
		again := func(ctx context.Context) (*Topic, error) { return Find(ctx, l.store, "events", time.Time{}) }
		if l.must(topic.AwaitUploads(t.Context(), again, func() {})); len(topic.Lost) != 1 {
			t.Errorf("expected the loss to stay, found %+v", topic.Lost)
		}
	})
}
