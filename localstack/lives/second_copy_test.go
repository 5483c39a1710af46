package lives

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"thermocline/ingest/restore"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// This file has clusters with two copies, and copies whose last round was cut off.

// promote returns the checkpoint that the promoted site is founded from.
func (s scene) promote(copied *bucket) *format.Cut {
	_, _, _, err := s.open(copied.Store, nil).AfterLoss(s.ctx)
	s.must(err)
	return s.plan(copied.Store).Cut
}

func TestACopyDoesNotFollowAPromotedOneThatHadLess(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		level, ahead := s.duplicate(s.to), s.duplicate(s.to)

		// One more segment, and no checkpoint.
		p := s.history.partitions()[0]
		s.write(p, nil)
		s.writable(p.key()).upload()
		s.must(s.round(restore.CopyOptions{To: ahead.Store}))
		s.stop()

		s.promote(s.to)
		s.must(s.round(restore.CopyOptions{From: s.to.Store, To: level.Store}))
		s.expect(s.round(restore.CopyOptions{From: s.to.Store, To: ahead.Store}), restore.ErrCopyRefused, "histories differ")

		// It does not pass for the old site either.
		_, _, err := restore.Rejoin(s.ctx, restore.CopyOptions{From: s.to.Store, To: ahead.Store, Say: (&output{}).say}, false)
		s.expect(err, restore.ErrNotReplaced, "second copy")

		// A move leaves these behind.
		for _, key := range s.to.Keys() {
			if format.LayoutOf(key).Handling == format.Local {
				s.to.take(key)
			}
		}
		s.expect(s.round(restore.CopyOptions{From: s.to.Store, To: ahead.Store}), restore.ErrCopyRefused, "histories differ")
	})
}

func TestACopyWithALaterCheckpointIsToldThatTheHistoriesDiffer(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		ahead := s.duplicate(s.to)

		s.grow(1)
		s.must(s.round(restore.CopyOptions{To: ahead.Store}))
		s.stop()

		s.promote(s.to)
		s.expect(s.round(restore.CopyOptions{From: s.to.Store, To: ahead.Store}), restore.ErrCopyRefused, "histories differ")
	})
}

func TestACopyLearnsThatAnotherWasPromoted(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		s.must(s.round(restore.CopyOptions{}))
		other := s.duplicate(s.to)
		s.promote(other)
		s.expect(restore.LearnOfPromotion(s.ctx, s.to.Store, other.Store), restore.ErrReplaced, "store.copy.url")

		// A copy whose own promotion was cut off finds that handover in the old store.
		s.must(s.open(s.to.Store, s.bucket.Store).Fence(s.ctx))
		s.must(restore.LearnOfPromotion(s.ctx, s.to.Store, s.bucket.Store))
	})
}

func TestOfTwoPromotedCopiesAPersonFencesOne(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		s.must(s.round(restore.CopyOptions{}))
		other := s.duplicate(s.to)
		loses, stays := s.promote(other), s.promote(s.to)

		// A copier that starts again between the two fences neither.
		_, _, err := restore.Rejoin(s.ctx, restore.CopyOptions{From: other.Store, To: s.to.Store, Say: (&output{}).say}, true)
		s.expect(err, restore.ErrNotReplaced, "")

		// Nor does a site fence itself.
		s.must(s.open(s.to.Store, s.to.Store).Fence(s.ctx))

		s.must(s.open(s.to.Store, other.Store).Fence(s.ctx))
		s.expect(s.refusal(loses, other.Store, nil), nil, "takes no writes")
		s.must(s.refusal(stays, s.to.Store, other.Store))

		_, err = restore.ReadEnds(s.ctx, s.to.Store, other.Store)
		s.must(err)
	})
}

// withoutCheckpoints is a store that refuses those.
type withoutCheckpoints struct{ object.Store }

func (s withoutCheckpoints) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	if strings.HasPrefix(key, format.CutPrefix(clusterID)) {
		return errors.New("the copier is cut off")
	}
	return s.Store.Put(ctx, key, body, o)
}

func TestACopyIsPromotedThoughItHasOnlyAnnouncedANewLife(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		s.must(s.round(restore.CopyOptions{}))
		restored := s.restoreIn(s.bucket.Store, restore.Options{})
		s.expect(s.round(restore.CopyOptions{To: withoutCheckpoints{s.to.Store}}), nil, "cut off")

		s.promote(s.to)
		s.must(s.open(s.to.Store, s.bucket.Store).Fence(s.ctx))
		s.expect(s.refusal(restored, s.bucket.Store, nil), nil, "takes no writes")
	})
}

// A shard that the promoted site added later would refuse to begin beside the objects of its number.
func TestShardsOfARoundThatWasCutOffReturnEmpty(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		s.must(s.round(restore.CopyOptions{}))

		snapshot := format.Name{Kind: format.KindSnapshot, Shard: 4, Term: 2, Number: 9, Random: 1}
		s.to.write(format.ObjectKey(clusterID, snapshot.Key()), []byte("of a later checkpoint"))

		snapshot.Shard = 1000
		s.to.write(format.ObjectKey(clusterID, snapshot.Key()), []byte("a stray"))

		var shards []uint32
		for _, named := range s.promote(s.to).Snapshots {
			shards = append(shards, named.Object.Shard)
		}
		if want := []uint32{1, 2, 3, 4}; !slices.Equal(shards, want) {
			s.failf("expected the shards %v, found %v", want, shards)
		}
	})
}

func TestARestoreToAnEarlierLifeLeavesAllRecordsOfTheReplacedOneBehind(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		s.must(s.round(restore.CopyOptions{}))
		firstLife := restore.Options{Store: s.to.Store, To: time.Now()}

		s.sleep(time.Minute)
		s.restoreIn(s.bucket.Store, restore.Options{})
		s.must(s.round(restore.CopyOptions{}))
		s.promote(s.to)

		unknownAfter := func(o restore.Options) bool {
			plan, err := restore.Look(s.ctx, o)
			s.must(err)
			s.must(plan.Carry(s.ctx, o, 0))

			ends, err := restore.ReadEnds(s.ctx, s.to.Store, s.bucket.Store)
			s.must(err)
			return ends.Unknown()
		}

		s.sleep(time.Minute)
		if unknownAfter(restore.Options{Store: s.to.Store, To: time.Now()}) {
			s.failf("expected the ends to hold after a restore to a time since the promotion")
		}
		if !unknownAfter(firstLife) {
			s.failf("expected all records to count as missing after a restore to the first life")
		}
	})
}

func TestALostSnapshotIsAGap(t *testing.T) {
	inScene(t, func(s scene) {
		s.grow(1)
		s.sleep(5 * time.Minute)
		s.grow(1)
		s.stop()

		lost := s.plan(s.bucket.Store).Cut.Snapshots[0].Object
		s.bucket.take(format.ObjectKey(clusterID, lost.Key()))

		plan, err := restore.Look(s.ctx, restore.Options{Store: s.bucket.Store})
		if s.must(err); !strings.Contains(fmt.Sprint(plan.Gaps), fmt.Sprintf("shard %d returns from an older snapshot", lost.Shard)) {
			s.failf("expected a gap for shard %d, found %v", lost.Shard, plan.Gaps)
		}
	})
}
