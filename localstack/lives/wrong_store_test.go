package lives

import (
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
