package lives

import (
	"context"
	"slices"
	"strings"
	"testing"

	"thermocline/ingest/restore"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// This file is about a store that has all its objects, and lists none of a folder.

type unlisted struct {
	object.Store
	folder format.Folder
}

// List implements object.Store.
func (u unlisted) List(ctx context.Context, prefix, after string, fn func(object.Info) bool) error {
	if strings.HasPrefix(prefix, u.folder.In(clusterID)) {
		return nil
	}
	return u.Store.List(ctx, prefix, after, fn)
}

func TestACopyHasTheSchemasThatAListingLeavesOut(t *testing.T) {
	inScene(t, func(s scene) {
		for range 2 {
			s.useRegistry(true)
			s.useRegistry(true)
			s.must(s.round(restore.CopyOptions{From: unlisted{s.bucket.Store, format.FolderSchemaEntries}}))

			entries := string(format.FolderSchemaEntries)
			if want, got := keysIn(s.bucket, entries), keysIn(s.to, entries); !slices.Equal(got, want) {
				s.failf("expected %v, found %v", want, got)
			}
		}
	})
}

func TestACopyThatListsNoCheckpointsIsNotBegunAnew(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		s.grow(2)

		err := s.round(restore.CopyOptions{To: unlisted{s.to.Store, format.FolderCheckpoints}})
		if !s.drillPasses(s.to.Store) {
			s.failf("the copy no longer passes the drill after: %v", err)
		}
		s.expect(err, object.ErrUnavailable, "left out")
	})
}

// lagging is a store whose listings of checkpoints end with one, unless they begin after a later one.
type lagging struct {
	object.Store
	last string
}

// List implements object.Store.
func (l lagging) List(ctx context.Context, prefix, after string, fn func(object.Info) bool) error {
	ends := prefix == format.CutPrefix(clusterID) && after <= l.last
	return l.Store.List(ctx, prefix, after, func(i object.Info) bool {
		if ends && i.Key > l.last {
			return false
		}
		return fn(i)
	})
}

// The snapshots of a checkpoint that is not listed seem to be needed by none.
func TestNothingExpiresWhileTheNewestCheckpointIsNotListed(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		last := slices.Max(keysIn(s.to, string(format.FolderCheckpoints)))
		s.grow(3)

		err := s.round(restore.CopyOptions{To: lagging{s.to.Store, last}})
		if !s.drillPasses(s.to.Store) {
			s.failf("the copy no longer passes the drill after: %v", err)
		}
		s.expect(err, object.ErrUnavailable, "nothing expires")
	})
}

// The advice for a damaged table gives up its rows.
func TestATableThatIsNotListedIsNotCalledDamaged(t *testing.T) {
	inScene(t, func(s scene) {
		s.addRows(s.createTable())
		s.must(s.round(restore.CopyOptions{}))
		s.checkpoint()
		s.stop()

		for _, b := range []*bucket{s.bucket, s.to} {
			_, err := restore.Look(s.ctx, restore.Options{Store: unlisted{b.Store, format.FolderTables}})
			s.expect(err, object.ErrUnavailable, "left out")
		}

		err := s.round(restore.CopyOptions{From: unlisted{s.bucket.Store, format.FolderTables}, AcceptLoss: true})
		s.expect(err, object.ErrUnavailable, "left out")
	})
}
