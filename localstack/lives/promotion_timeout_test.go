package lives

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"thermocline/ingest/restore"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/wal/sleep"
)

// slowOldStore takes longer for each snapshot than a promotion of handOverTo may, once the last round has begun.
func (s scene) slowOldStore() object.Store {
	link := faulty.New(s.bucket.Store, 1)
	link.SetHook(func(op faulty.Op) error {
		_, err := s.to.Head(s.ctx, clusterID+"/promoted")
		if err == nil && format.LayoutOf(op.Key).Folder == format.KindSnapshot.Folder() {
			sleep.For(s.ctx, 2*time.Minute) // on the simulated clock
		}
		return nil
	})
	return link
}

func TestTheTimeoutOfAPlannedPromotionCoversItsLastRound(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))

		_, err := s.handOverTo(s.open(s.to.Store, s.slowOldStore()))
		s.expect(err, nil, "raise --timeout")
		s.expect(err, nil, "Start the copier again")
		if refusal := s.lookIntoTheCopy().Refusal(); refusal != nil {
			s.failf("expected the old site to take writes again, found %v", refusal)
		}
	})
}

// The copier ends when the last round begins, and nobody knows yet how that turns out.
func TestACopierIsToBeStartedAgainAfterAPlannedPromotionHasFailed(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		ended := make(chan error, 1)
		go func() { ended <- s.copier(restore.CopyOptions{}).Follow(s.ctx, nil) }()

		_, err := s.handOverTo(s.open(s.to.Store, s.slowOldStore()))
		s.expect(err, nil, "Nothing was promoted")
		s.expect(<-ended, restore.ErrCopyPromoted, "unless that promotion fails")
		s.must(s.round(restore.CopyOptions{}))
	})
}

func TestTheTimeoutOfAPlannedPromotionCoversEachReadOfTheOldStore(t *testing.T) {
	const limit = time.Minute + 5*time.Second // That of handOverTo, and a last look.

	for name, hangs := range map[string]func(s scene, key string) bool{
		"while the shards close": func(_ scene, key string) bool { return format.LayoutOf(key).Folder == format.KindSnapshot.Folder() },
		"after the last round": func(s scene, key string) bool {
			return format.LayoutOf(key).Folder == format.FolderHandovers && s.hasNewestCheckpoint()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s scene) {
				s.must(s.round(restore.CopyOptions{}))
				s.grow(1)

				began := time.Now()
				_, err := s.handOverTo(s.open(s.to.Store, hangingOnce{s.bucket.Store, func(key string) bool { return hangs(s, key) }, new(atomic.Bool)}))
				if took := time.Since(began); took > limit {
					s.failf("expected the old site to be closed for %v at most, found %v", limit, took)
				}
				s.expect(err, nil, "raise --timeout")
				s.expect(err, nil, "takes writes again")
			})
		})
	}
}

// hasNewestCheckpoint tells whether the copy has as many as the cluster has written.
func (s scene) hasNewestCheckpoint() bool {
	folder := string(format.FolderCheckpoints)
	return len(keysIn(s.to, folder)) == len(keysIn(s.bucket, folder))
}

// hangingOnce takes ten minutes for the first read that is chosen.
type hangingOnce struct {
	object.Store
	chosen func(key string) bool
	hung   *atomic.Bool
}

// GetRange implements object.Store.
func (s hangingOnce) GetRange(ctx context.Context, key string, offset int64, p []byte) (int, error) {
	if s.chosen(key) && !s.hung.Swap(true) && !sleep.For(ctx, 10*time.Minute) { // on the simulated clock
		return 0, ctx.Err()
	}
	return s.Store.GetRange(ctx, key, offset, p)
}

// Giving up would leave no site that takes writes.
func TestADecidedPromotionOutlastsItsTimeout(t *testing.T) {
	inScene(t, func(s scene) {
		s.failAtTheDecision(true)
		s.expect(s.open(s.to.Store, s.bucket.Store).Cancel(s.ctx), nil, "for good")
		s.closeShards()
		s.checkpoint()

		plan, _, err := s.open(s.to.Store, s.slowOldStore()).Planned(s.ctx, time.Minute)
		s.must(err)
		s.expectAllOfTheFirstPartition(plan)
	})
}

// A shard stores its snapshot only after its uploads, so a backlog looks as if it had not closed.
func TestAPlannedPromotionWaitsForABacklogAsLongAsItMay(t *testing.T) {
	for name, readOnly := range map[string]bool{"told through its store": false, "told through the copy": true} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s scene) {
				s.must(s.round(restore.CopyOptions{}))

				old := faulty.New(s.bucket.Store, 1)
				old.SetHook(func(op faulty.Op) error {
					if readOnly && op.Kind == object.OpPut {
						return object.NewError("put", op.Key, object.ErrDenied, nil)
					}
					return nil
				})

				ended := make(chan error, 1)
				go func() {
					_, _, err := s.open(s.to.Store, old).Planned(s.ctx, 10*time.Minute)
					ended <- err
				}()

				s.sleep(time.Millisecond)
				s.lookIntoTheCopy()
				s.sleep(5 * time.Minute)
				s.closeShards()
				s.must(<-ended)
			})
		})
	}
}

func TestACopierThatWakesAfterThePromotionIsNotSentToItsOwnCopy(t *testing.T) {
	inScene(t, func(s scene) {
		copier := s.copier(restore.CopyOptions{})
		_, err := copier.Round(s.ctx)
		s.must(err)

		_, err = s.handOverTo(s.open(s.to.Store, s.bucket.Store))
		s.must(err)

		_, err = copier.Round(s.ctx)
		s.expect(err, restore.ErrCopyPromoted, "Do not start this copier again")
	})
}
