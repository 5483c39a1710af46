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
