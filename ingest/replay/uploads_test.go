package replay

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/ingest/partition"
	"thermocline/metadata"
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

func TestALossStaysUntilAllOfItsOwnRecordsHaveArrived(t *testing.T) {
	own, another := key(0).Topic, metadata.TopicID{8}
	for name, c := range map[string]struct {
		id   metadata.TopicID
		end  int64
		lost int
	}{
		"all of them":               {own, 2, 0},
		"a part of them":            {own, 1, 1},
		"another topic of the name": {another, 2, 1},
	} {
		topic := &Topic{ID: own, Partitions: []Partition{{}}, Lost: []partition.Lost{{Key: key(0), From: 0, To: 2}}}
		var later Partition
		later.TieredEnd = c.end

		again := func(context.Context) (*Topic, error) { return &Topic{ID: c.id, Partitions: []Partition{later}}, nil }
		if err := topic.AwaitUploads(t.Context(), again, func() {}); err != nil || len(topic.Lost) != c.lost {
			t.Errorf("%s: expected %d losses, found %+v: %v", name, c.lost, topic.Lost, err)
		}
	}
}
