package lives

import (
	"context"
	"strings"
	"testing"
	"time"

	"thermocline/ingest/restore"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
)

func TestAFullCopyDeletesWhatHasExpired(t *testing.T) {
	inScene(t, func(s scene) {
		for range 5 {
			s.must(s.round(restore.CopyOptions{}))
			s.grow(1)
		}

		// There is room once the oldest checkpoint has gone.
		oldest := keysIn(s.to, string(format.FolderCheckpoints))[0]
		full := faulty.New(s.to.Store, 1)
		full.SetHook(func(op faulty.Op) error {
			if _, err := s.to.Head(s.ctx, oldest); err == nil && op.Kind == object.OpPut {
				return object.NewError("put", op.Key, object.ErrFull, nil)
			}
			return nil
		})

		for _, keep := range []time.Duration{time.Hour, time.Hour, time.Second} {
			s.expect(s.round(restore.CopyOptions{To: full, Keep: keep}), object.ErrFull, "lower --keep")
			s.plan(s.to.Store)
		}

		s.must(s.round(restore.CopyOptions{To: full, Keep: time.Second}))
		if !s.drillPasses(s.to.Store) {
			s.failf("expected a whole copy")
		}
	})
}

func TestACopierThatIsOvertakenNamesTheOther(t *testing.T) {
	inScene(t, func(s scene) {
		slow := s.copier(restore.CopyOptions{})
		_, err := slow.Round(s.ctx)
		s.must(err)

		s.grow(1)
		s.must(s.round(restore.CopyOptions{}))

		_, err = slow.Round(s.ctx)
		s.expect(err, restore.ErrCopyRefused, "another `store copy`")
	})
}

// catchAll says that it has every object, as a web server with a maintenance page does.
type catchAll struct{ object.Store }

func (catchAll) Head(_ context.Context, key string) (object.Info, error) {
	return object.Info{Key: key, Size: 100}, nil
}

func TestAWebPageDoesNotPassForAPromotion(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		s.expect(s.round(restore.CopyOptions{To: catchAll{s.to.Store}}), object.ErrUnavailable, "does not list")
	})
}

func TestVerifyDoesNotCallAFailingCopyTheSource(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))

		failing := faulty.New(s.to.Store, 1)
		failing.SetHook(func(op faulty.Op) error {
			if strings.HasSuffix(op.Key, ".seg") {
				return faulty.ErrAway
			}
			return nil
		})

		_, err := s.copier(restore.CopyOptions{To: failing}).Verify(s.ctx)
		s.expect(err, faulty.ErrAway, "the store "+failing.String())
	})
}

func TestVerifyPointsToTheDrillWhileTheSourceIsAway(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))

		away := faulty.New(s.bucket.Store, 1)
		away.SetHook(func(faulty.Op) error { return faulty.ErrAway })

		_, err := s.copier(restore.CopyOptions{From: away}).Verify(s.ctx)
		s.expect(err, faulty.ErrAway, "promote --drill")
	})
}

// A marker that is still well formed leads every command to a folder that does not exist.
func TestVerifyAdvisesHowToMendAMarkerWithAnotherClusterID(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		s.must(marker.Write(s.ctx, s.to.Store, format.Marker{Cluster: "another", ID: "store"}))

		_, err := s.copier(restore.CopyOptions{}).Verify(s.ctx)
		s.expect(err, object.ErrNotFound, format.MarkerKey+" may be damaged: delete that")

		s.to.take(format.MarkerKey)
		s.verify(s.bucket.Store, s.to.Store)
		if !s.drillPasses(s.to.Store) {
			s.failf("expected a whole copy")
		}
	})
}

func TestVerifyRefusesAStoreThatTheClusterHasLeft(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		s.stop()

		mark, err := marker.Read(s.ctx, s.bucket.Store)
		s.must(err)
		mark.MovedTo = "s3://elsewhere"
		s.must(marker.Write(s.ctx, s.bucket.Store, mark))

		_, err = s.copier(restore.CopyOptions{}).Verify(s.ctx)
		s.expect(err, restore.ErrCopyRefused, "s3://elsewhere")
	})
}
