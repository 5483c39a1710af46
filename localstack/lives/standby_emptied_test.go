package lives

import (
	"context"
	"testing"
	"time"

	"thermocline/ingest/restore"
	"thermocline/metadata"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
)

// tryFounding returns why a broker has founded no cluster within a few seconds.
func (s scene) tryFounding(store object.Store, meta metadata.Store) error {
	ctx, cancel := context.WithTimeout(s.ctx, 2500*time.Millisecond)
	defer cancel()

	_, err := restore.Found(ctx, store, meta, metadata.ClusterInfo{ID: "new"}, quiet)
	return err
}

// waitingSite returns the etcd of brokers that have waited on a copy.
func (s scene) waitingSite() metadata.Store {
	s.must(s.round(restore.CopyOptions{}))

	meta := metadatamemory.New()
	s.expect(s.tryFounding(s.to.Store, meta), context.DeadlineExceeded, "is a copy of cluster")
	return meta
}

// MinIO without its volume has no bucket at all.
func TestABrokerWaitsOnWhenTheBucketOfItsCopyIsGone(t *testing.T) {
	inScene(t, func(s scene) {
		gone := faulty.New(memory.New(memory.Options{}), 1)
		gone.SetHook(func(op faulty.Op) error { return object.NewError("get", op.Key, object.ErrNoBucket, nil) })

		s.expect(s.tryFounding(gone, s.waitingSite()), context.DeadlineExceeded, "was a copy, and is empty now")
	})
}

// unreadableRows is an etcd that fails to return the rows that it has.
type unreadableRows struct{ metadata.Store }

// Get implements metadata.Store.
func (u unreadableRows) Get(ctx context.Context, key string) (metadata.Row, error) {
	if _, err := u.Store.Get(ctx, key); err != nil {
		return metadata.Row{}, err
	}
	return metadata.Row{}, metadata.ErrUnavailable
}

func TestNoClusterIsFoundedWhileEtcdCannotTellWhetherItsSiteHasWaited(t *testing.T) {
	inScene(t, func(s scene) {
		meta := s.waitingSite()
		s.expect(s.tryFounding(memory.New(memory.Options{}), unreadableRows{meta}), metadata.ErrUnavailable, "")

		_, err := metadata.FindCluster(s.ctx, meta)
		s.expect(err, metadata.ErrNotFound, "")
	})
}

// firstCommitLost is an etcd whose first commit times out.
type firstCommitLost struct {
	metadata.Store
	tried bool
}

// Commit implements metadata.Store.
func (f *firstCommitLost) Commit(ctx context.Context, t metadata.Txn) (int64, error) {
	if !f.tried {
		f.tried = true
		return 0, context.DeadlineExceeded
	}
	return f.Store.Commit(ctx, t)
}

// Until etcd has that note, a copy that comes back empty would get a new cluster.
func TestABrokerThatHasFailedToNoteItsWaitTriesAgainAtOnce(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))

		meta := &firstCommitLost{Store: metadatamemory.New()}
		s.expect(s.tryFounding(s.to.Store, meta), context.DeadlineExceeded, "is a copy of cluster")

		s.expect(s.tryFounding(memory.New(memory.Options{}), meta), context.DeadlineExceeded, "was a copy, and is empty now")
	})
}

func TestAWaitingBrokerTellsOfACopyThatHasGoneAway(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))

		copied := faulty.New(s.to.Store, 1)
		time.AfterFunc(500*time.Millisecond, func() { copied.SetAway(true) })

		s.expect(s.tryFounding(copied, metadatamemory.New()), faulty.ErrAway, "")
	})
}
