package restore

import (
	"testing"
	"testing/synctest"
	"time"

	"thermocline/ingest/archive"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/wal/batch"
)

// stamp writes a record with a timestamp into the topic's partition in a shard.
func (f *former) stamp(t *metadata.Topic, shard uint32, at time.Time) {
	f.t.Helper()
	b := batch.NewBuilder(batch.BuilderOptions{})
	b.Add(at.UnixMilli(), nil, []byte("v"))
	f.do(shard, &partition.Produce{Key: partition.Key{Topic: t.ID, Partition: int32(shard - 1)}, Batch: b.Build()})
}

func expectTime(t *testing.T, what string, found, want time.Time) {
	t.Helper()
	if !found.Equal(want) {
		t.Errorf("%s: expected %v, found %v", what, want.UTC(), found.UTC())
	}
}

func TestACopyIsNoMoreRecentThanItsOriginal(t *testing.T) {
	for name, tt := range map[string]struct {
		// ahead is the producer's clock, and uploaded how far the plan reaches beyond the snapshot.
		ahead, uploaded time.Duration
	}{
		"a true timestamp":        {0, 20 * time.Second},
		"a timestamp of the past": {-24 * time.Hour, 0},
		"a timestamp to come":     {24 * time.Hour, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFormer(t)
				topic := f.topic("t", 1)
				snapshot := time.Now()
				f.cut()

				pass(20 * time.Second)
				f.stamp(topic, 1, time.Now().Add(tt.ahead))
				f.upload(1, true, false)
				expectTime(t, "the original", looked(t, f.store, time.Time{}).Uploaded, snapshot.Add(tt.uploaded))

				for _, delay := range []time.Duration{time.Second, time.Minute, 48 * time.Hour} {
					expectTime(t, "a copy after "+delay.String(), looked(t, f.copiedAfter(delay), time.Time{}).Uploaded, snapshot.Add(tt.uploaded))
				}
			})
		})
	}
}

func TestAPlanIsAsRecentAsItsOldestShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFormer(t)
		topic := f.topic("t", 1)
		firstLost := time.Now()
		f.stamp(topic, 2, firstLost)

		pass(10 * time.Second)
		snapshot := time.Now()
		f.stamp(topic, 2, snapshot)
		f.cut()

		pass(40 * time.Second)
		uploaded := time.Now()
		f.stamp(topic, 1, uploaded)
		f.upload(1, true, false)
		f.checkpoint(2)

		p := looked(t, f.store, time.Time{})
		expectTime(t, "groups", p.GroupsAsOf, snapshot)
		expectTime(t, "complete", p.CompleteUntil, firstLost)
		expectTime(t, "uploaded", p.Uploaded, uploaded)
	})
}

func TestAnIdleShardDoesNotAgeThePlan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFormer(t)
		f.topic("t", 1)
		f.cut()

		pass(24 * time.Hour)
		f.checkpoint(1, 2)

		p := looked(t, f.store, time.Time{})
		due := time.UnixMilli(p.Cut.UnixMilli).Add(-archive.SnapshotPauseMax)
		expectTime(t, "groups", p.GroupsAsOf, due)
		expectTime(t, "complete", p.CompleteUntil, due)
		expectTime(t, "uploaded", p.Uploaded, time.UnixMilli(0))
	})
}

// Offsets of a transaction that lacks a part are taken from an older checkpoint.
func TestGroupsAreAsOldAsTheCheckpointThatTheyReturnTo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := newJobs(t, 1)
		before := time.Now()
		j.cut()

		pass(time.Minute)
		for range 30 {
			j.step(1)
		}
		j.cut()

		expectTime(t, "groups", looked(t, j.store, time.Time{}).GroupsAsOf, before)
	})
}
