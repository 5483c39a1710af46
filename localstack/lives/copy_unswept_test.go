package lives

import (
	"testing"
	"time"

	"thermocline/ingest/restore"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
)

// dueForASweep makes a copy, and lets the cluster replace what that has. It returns a copier's options,
// whose requests to the copy are refused where denied says so.
func (s scene) dueForASweep(denied func(faulty.Op) bool) restore.CopyOptions {
	s.must(s.round(restore.CopyOptions{}))
	for range 2 {
		s.pass(5 * time.Minute)
		s.grow(1)
	}

	to := faulty.New(s.to.Store, 1)
	to.SetHook(func(op faulty.Op) error {
		if denied(op) {
			return object.NewError("request", op.Key, object.ErrDenied, nil)
		}
		return nil
	})
	return restore.CopyOptions{To: to, Keep: time.Minute}
}

func isDeletion(op faulty.Op) bool { return op.Kind == object.OpDelete }

func TestOneFailureToDeleteIsNotReportedAtOnce(t *testing.T) {
	inScene(t, func(s scene) {
		o := s.dueForASweep(isDeletion)
		s.expect(s.round(o), object.ErrDenied, "keeps what is older than --keep")

		s.sleep(time.Minute)
		if unswept := s.unswept(); unswept != 0 {
			s.failf("expected no report before the next sweeps, found a failure of %v", unswept)
		}
	})
}

func TestTheSweepOfOtherShardsIsNoRecoveryOfOneThatHasFailed(t *testing.T) {
	inScene(t, func(s scene) {
		o := s.dueForASweep(func(op faulty.Op) bool {
			return op.Kind == object.OpList && op.Key == format.Prefix(clusterID, format.KindSnapshot)+"1/"
		})

		running := s.copier(o)
		_, err := running.Round(s.ctx)
		s.expect(err, object.ErrDenied, "of shard 1")

		point, err := running.Round(s.ctx)
		if err != nil || point.UnsweptSince.IsZero() {
			s.failf("expected that the failure stays recorded, found the time %v and %v", point.UnsweptSince, err)
		}
	})
}

func TestAFailureToDeleteIsNotRecordedInACopyThatWasPromotedMeanwhile(t *testing.T) {
	inScene(t, func(s scene) {
		var before string
		o := s.dueForASweep(func(op faulty.Op) bool {
			if isDeletion(op) {
				s.to.write(restore.PromotedKey(clusterID), []byte("x"))
				before = string(s.to.read(restore.CopyStateKey(clusterID)))
			}
			return isDeletion(op)
		})
		s.expect(s.round(o), object.ErrDenied, "")

		if after := string(s.to.read(restore.CopyStateKey(clusterID))); after != before {
			s.failf("expected the state %s, found %s", before, after)
		}
	})
}
