package lives

import (
	"context"
	"testing"

	"thermocline/ingest/restore"
	"thermocline/ingest/survivor"
	"thermocline/metadata"
	"thermocline/tiering/marker"
)

func TestShardRecoverRefusesACopyAndAnotherSitesStore(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		s.grow(3)
		m := s.stop()

		look := func() error {
			o := s.life.open(m)
			defer func() { s.must(o.close()) }()

			_, err := survivor.Look(s.ctx, survivor.Options{
				Self: replicas[0], Log: o.log, FS: o.disk, Dir: logDir, Recovered: o.recovered, Store: s.to.Store,
				Metadata: m.etcd, View: o.view, Answers: func(*metadata.Broker) bool { return false }, Say: (&output{}).say,
			})
			return err
		}

		s.expect(look(), marker.ErrOtherStore, "is a copy")
		s.promote(s.to)
		s.expect(look(), marker.ErrOtherStore, "promoted or restored there")
	})
}

func TestACopyThatHasRefusedASourceCanBePromoted(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		ahead := s.duplicate(s.to)
		s.upload(1)
		s.must(s.round(restore.CopyOptions{To: ahead.Store}))
		s.stop()

		s.promote(s.to)
		_, err := s.decideStart(s.to.Store, nil)
		s.must(err)
		s.expect(s.round(restore.CopyOptions{From: s.to.Store, To: ahead.Store}), restore.ErrCopyRefused, "histories differ")

		s.promote(ahead)
		_, err = s.decideStart(ahead.Store, nil)
		s.must(err)
	})
}

func TestAMoveRefusesACopyAsTheOldStore(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))

		brokers := func(context.Context, string) (map[string]*marker.Position, error) { return nil, nil }
		o := restore.MoveOptions{Options: restore.CopyOptions{From: s.to.Store, To: s.emptyBucket().Store}, Brokers: brokers}
		_, err := restore.NewMover(o).Move(s.ctx)
		s.expect(err, restore.ErrCopyRefused, "found a copy")
	})
}
