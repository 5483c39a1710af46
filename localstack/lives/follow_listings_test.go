package lives

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"thermocline/ingest/restore"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// This file has empty listings meet a copier in its later rounds. One that follows confirms fewer than one that runs once.

// hiding is a store whose next listings of a folder are empty.
type hiding struct {
	object.Store
	folder format.Folder
	// left counts those listings.
	left atomic.Int64
}

// List implements object.Store.
func (h *hiding) List(ctx context.Context, prefix, after string, fn func(object.Info) bool) error {
	if strings.HasPrefix(prefix, h.folder.In(clusterID)) && h.left.Add(-1) >= 0 {
		return nil
	}
	return h.Store.List(ctx, prefix, after, fn)
}

// followInSteps starts a copier and waits for its first round. Each call of step lets it run one more, until that succeeds or a minute is over.
func (s scene) followInSteps(o restore.CopyOptions) (step func() (succeeded bool), stop func()) {
	ctx, cancel := context.WithCancel(s.ctx)
	ended, next := make(chan struct{}), make(chan struct{}, 1)

	pause := func(restore.CopyPoint) {
		select {
		case ended <- struct{}{}:
		case <-ctx.Done():
		}

		select {
		case <-next:
		case <-ctx.Done():
		}
	}

	var running sync.WaitGroup
	running.Go(func() { _ = s.copier(o).Follow(ctx, pause) })
	<-ended

	step = func() bool {
		next <- struct{}{}
		select {
		case <-ended:
			return true
		case <-time.After(time.Minute):
			return false
		}
	}
	return step, func() {
		cancel()
		running.Wait()
	}
}

func TestAFollowingCopierNoticesThatNoSegmentIsListed(t *testing.T) {
	inScene(t, func(s scene) {
		from := &hiding{Store: s.bucket.Store, folder: format.KindSegment.Folder()}
		step, stop := s.followInSteps(restore.CopyOptions{From: from})
		defer stop()

		from.left.Store(1 << 30)
		s.fill()
		if step() {
			s.failf("a round has succeeded, and the source lists no segment")
		}
	})
}

func TestAFollowingCopierBringsNoRecordBeforeItsSchema(t *testing.T) {
	inScene(t, func(s scene) {
		from := &hiding{Store: s.bucket.Store, folder: format.FolderSchemaEntries}
		step, stop := s.followInSteps(restore.CopyOptions{From: from})
		defer stop()

		s.useRegistry(true)
		s.grow(1)
		from.left.Store(1)
		succeeded := step()

		want, got := keysIn(s.bucket, string(from.folder)), keysIn(s.to, string(from.folder))
		if !succeeded || len(want) == 0 || !slices.Equal(got, want) {
			s.failf("expected the entries %v after one round, found %v", want, got)
		}
	})
}

func TestAFollowingCopierListsEachShardOnceWhileNothingIsNew(t *testing.T) {
	inScene(t, func(s scene) {
		const plenty = 1 << 30

		s.stop()
		from := &hiding{Store: s.bucket.Store, folder: format.KindSegment.Folder()}
		step, stop := s.followInSteps(restore.CopyOptions{From: from})
		defer stop()

		from.left.Store(plenty)
		succeeded := step()
		if listings, shards := plenty-from.left.Load(), len(s.plan(s.to).Shards); !succeeded || listings != int64(shards) {
			s.failf("expected a round with %d listings of segments, found %d", shards, listings)
		}
	})
}

// No checkpoint tells of the new segment, so only the copy's last one shows that the listing is wrong.
func TestASingleRoundNoticesThatNoSegmentIsListed(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))

		p := s.history.partitions()[0]
		s.write(p, nil)
		s.writable(p.key()).upload()

		from := &hiding{Store: s.bucket.Store, folder: format.KindSegment.Folder()}
		from.left.Store(1 << 30)
		s.expect(s.round(restore.CopyOptions{From: from}), object.ErrUnavailable, "its listing has left out")
	})
}
