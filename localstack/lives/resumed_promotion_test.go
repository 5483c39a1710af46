package lives

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
)

// loseTheCopyOfAClosedSite has a planned promotion fail at its decision, when the copy has the closed shards' snapshots.
// The operator deletes the handover in the old store, and the site acknowledges a record.
func (s scene) loseTheCopyOfAClosedSite(decided bool) {
	owner := s.broker.view.Cluster().Info.Owner
	s.failAtTheDecision(decided)

	s.sleep(time.Minute)
	s.bucket.take(format.FolderHandovers.In(clusterID) + owner)
	for _, leader := range s.broker.leaders {
		leader.do(&partition.Close{})
	}
	s.write(s.history.partitions()[0], nil)
}

// failAtTheDecision lets the copy take nothing from the decision on, or from the request after it.
func (s scene) failAtTheDecision(decided bool) {
	s.must(s.round(restore.CopyOptions{}))
	owner := s.broker.view.Cluster().Info.Owner

	link := faulty.New(s.to.Store, 1)
	var away atomic.Bool
	link.SetHook(func(op faulty.Op) error {
		decides := op.Kind == object.OpPut && strings.Contains(op.Key, "/handovers/"+owner+".")
		if away.Load() || decides && !decided {
			return object.NewError("put", op.Key, object.ErrUnavailable, nil)
		}
		if decides {
			away.Store(true)
			s.sleep(time.Second) // A store's clock tells the decision from the snapshots.
		}
		return nil
	})
	_, err := s.handOverTo(s.open(link, s.bucket.Store))
	s.expect(err, object.ErrUnavailable, "")
}

// handOverTo runs a planned promotion, for which the shards close.
func (s scene) handOverTo(p *restore.Promotion) (plan *restore.Plan, _ error) {
	ended := make(chan error, 1)
	go func() {
		var err error
		plan, _, err = p.Planned(s.ctx, time.Minute)
		ended <- err
	}()

	s.sleep(time.Millisecond)
	s.closeShards()

	err := <-ended
	return plan, err
}

// closeShards does what the brokers do for the copy's handover.
func (s scene) closeShards() {
	s.broker.closing.Store(true)
	token := s.lookIntoTheCopy().Stored().Token
	for _, leader := range s.broker.leaders {
		leader.do(&partition.Close{Token: token})
		leader.upload()
		leader.snapshot()
	}
}

// lookIntoTheCopy passes its handover on, as brokers with store.copy.url do.
func (s scene) lookIntoTheCopy() *restore.Fence {
	return s.fence(s.broker.view.Cluster().Info.Owner, s.to.Store)
}

func TestAPlannedPromotionDoesNotGoOnAtASiteThatHasOpenedMeanwhile(t *testing.T) {
	for name, comeBack := range map[string]func(scene){
		"the old store has no handover":       func(scene) {},
		"brokers have passed it on once more": func(s scene) { s.lookIntoTheCopy() },
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s scene) {
				s.loseTheCopyOfAClosedSite(false)
				comeBack(s)

				_, _, err := s.open(s.to.Store, s.bucket.Store).Planned(s.ctx, time.Minute)
				s.expect(err, nil, "--cancel")

				s.must(s.open(s.to.Store, s.bucket.Store).Cancel(s.ctx))
				plan, err := s.handOverTo(s.open(s.to.Store, s.bucket.Store))
				s.must(err)
				s.expectAllOfTheFirstPartition(plan)
			})
		})
	}
}

// A cancellation comes too late then, and tells the old site of the decision instead.
func TestADecidedPromotionWaitsForASiteThatHasOpenedMeanwhile(t *testing.T) {
	for name, comeBack := range map[string]func(scene){
		"the old store has no handover":       func(scene) {},
		"brokers have passed it on once more": func(s scene) { s.lookIntoTheCopy() },
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s scene) {
				s.loseTheCopyOfAClosedSite(true)
				comeBack(s)
				s.expect(s.open(s.to.Store, s.bucket.Store).Cancel(s.ctx), nil, "for good")

				_, _, err := s.open(s.to.Store, s.bucket.Store).Planned(s.ctx, time.Minute)
				s.expect(err, nil, "once more")

				s.closeShards()
				s.checkpoint()
				plan, _, err := s.open(s.to.Store, s.bucket.Store).Planned(s.ctx, time.Minute)
				s.must(err)
				s.expectAllOfTheFirstPartition(plan)
			})
		})
	}
}

func TestADecidedPromotionGoesOnAtASiteThatHasStayedClosed(t *testing.T) {
	inScene(t, func(s scene) {
		s.failAtTheDecision(true)
		s.expect(s.open(s.to.Store, s.bucket.Store).Cancel(s.ctx), nil, "for good")

		s.sleep(time.Minute)
		plan, _, err := s.open(s.to.Store, s.bucket.Store).Planned(s.ctx, time.Minute)
		s.must(err)
		s.expectAllOfTheFirstPartition(plan)

		if _, complete, err := restore.Rejoin(s.ctx, s.goingBack(), false); err != nil || !complete {
			s.failf("expected the old site to have uploaded everything, found %v", err)
		}
	})
}

func TestGoingBackDoesNotTrustASiteThatHasOpenedMeanwhile(t *testing.T) {
	inScene(t, func(s scene) {
		s.loseTheCopyOfAClosedSite(false)
		_, _, _, err := s.open(s.to.Store, s.bucket.Store).AfterLoss(s.ctx)
		s.must(err)

		if _, complete, err := restore.Rejoin(s.ctx, s.goingBack(), false); !errors.Is(err, restore.ErrLeftBehind) || complete {
			s.failf("expected a refusal, since only the old brokers' disks have a record, found %v", err)
		}
	})
}

func (s scene) goingBack() restore.CopyOptions {
	return restore.CopyOptions{From: s.to.Store, To: s.bucket.Store, Say: (&output{}).say}
}

func (s scene) expectAllOfTheFirstPartition(plan *restore.Plan) {
	written := s.history.partitions()[0]
	if end := s.readPlan(plan, s.to.Store).of(written).end; end != written.end {
		s.failf("expected all records up to offset %d, found those up to %d", written.end, end)
	}
}

// takingNoSegments is a copy that fails during a promotion's last round.
type takingNoSegments struct{ object.Store }

// Put implements object.Store.
func (s takingNoSegments) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	if format.LayoutOf(key).Folder == format.KindSegment.Folder() {
		return object.NewError("put", key, object.ErrFull, nil)
	}
	return s.Store.Put(ctx, key, body, o)
}

func TestAPlannedPromotionDoesNotTakeTheSnapshotsOfAnEarlierClosing(t *testing.T) {
	inScene(t, func(s scene) {
		s.loseTheCopyOfAClosedSite(false)
		for _, leader := range s.broker.leaders {
			leader.snapshot()
		}
		s.checkpoint()

		_, err := s.handOverTo(s.open(takingNoSegments{s.to.Store}, s.bucket.Store))
		s.expect(err, object.ErrFull, "the copy lacks the old site's last state")
	})
}

func TestASecondRunRepairsWhatTheCopyHasLostSinceTheFirst(t *testing.T) {
	for name, c := range map[string]struct {
		decided bool
		lost    string
	}{
		"segments":                  {false, "segments/"},
		"snapshots":                 {false, "snapshots/"},
		"segments, after deciding":  {true, "segments/"},
		"snapshots, after deciding": {true, "snapshots/"},
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s scene) {
				s.failAtTheDecision(c.decided)

				_, forGood, err := s.open(s.to.Store, s.bucket.Store).ClosedOld(s.ctx)
				if s.must(err); forGood != c.decided {
					s.failf("expected that the site is closed for good: %v", c.decided)
				}

				for _, key := range keysIn(s.to, c.lost) {
					s.to.take(key)
				}

				s.sleep(time.Minute)
				plan, _, err := s.open(s.to.Store, s.bucket.Store).Planned(s.ctx, time.Minute)
				if s.must(err); len(plan.Gaps) > 0 {
					s.failf("expected no gap, found %v", plan.Gaps)
				}
				s.expectAllOfTheFirstPartition(plan)
			})
		})
	}
}
