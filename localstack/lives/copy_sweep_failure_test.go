package lives

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"thermocline/ingest/restore"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
)

func TestACopierThatMayNotDeleteClaimsNoRecovery(t *testing.T) {
	inScene(t, func(s scene) {
		var allowed atomic.Bool
		to := faulty.New(s.to.Store, 1)
		to.SetHook(func(op faulty.Op) error {
			if op.Kind == object.OpDelete && !allowed.Load() {
				return object.NewError("delete", op.Key, object.ErrDenied, nil)
			}
			return nil
		})

		said := &output{}
		ctx, stop := context.WithCancel(s.ctx)
		ended := make(chan error, 1)
		go func() {
			ended <- s.copier(restore.CopyOptions{To: to, Keep: 5 * time.Minute, Say: said.say}).Follow(ctx, nil)
		}()
		defer func() {
			stop()
			s.expect(<-ended, context.Canceled, "")
		}()

		s.pass(30 * time.Minute)
		if !said.has("keeps what is older than --keep") || said.has("recovered") {
			s.failf("expected a warning and no recovery, found %q", said.lines)
		}

		s.pass(20 * time.Minute)
		if unswept := s.unswept(); unswept < 30*time.Minute {
			s.failf("expected that the copy tells of 30 minutes without deletions, found %v", unswept)
		}

		allowed.Store(true)
		s.pass(10 * time.Minute)
		if !said.has("deleting in the copy has recovered") {
			s.failf("with the right to delete: expected a recovery, found %q", said.lines)
		}
		if unswept := s.unswept(); unswept != 0 {
			s.failf("with the right to delete: expected that the copy tells of no failure, found one of %v", unswept)
		}
	})
}

func TestASecondRunThatMayNotDeleteFailsToo(t *testing.T) {
	inScene(t, func(s scene) {
		to := faulty.New(s.to.Store, 1)
		to.SetHook(func(op faulty.Op) error {
			if op.Kind == object.OpDelete {
				return object.NewError("delete", op.Key, object.ErrDenied, nil)
			}
			return nil
		})

		o := restore.CopyOptions{To: to, Keep: time.Minute}
		s.must(s.round(o))
		s.pass(10 * time.Minute)

		for range 2 {
			s.expect(s.round(o), object.ErrDenied, "older than --keep")
		}
	})
}

// unswept is what the drill reads of the copier's failures to delete.
func (s scene) unswept() time.Duration {
	promotion := &restore.Promotion{Copy: s.to.Store, Say: func(string, ...any) {}}
	_, err := promotion.Open(s.ctx)
	s.must(err)

	return promotion.Unswept()
}
