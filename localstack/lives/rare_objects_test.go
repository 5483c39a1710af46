package lives

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/ingest/upkeep/erasure"
	"thermocline/metadata/schema"
	"thermocline/tiering/format"
	"thermocline/tiering/schemalog"
)

// This file harms the kinds of objects that a short random past does not leave.

// packedEntries is how many entries of the schema log make a pack.
const packedEntries = 256

var rareFolders = []format.Folder{format.FolderSchemaPacks, format.KindList.Folder(), format.FolderErasure, format.FolderProgress}

// erasedShard is an erasure.Shard.
type erasedShard struct{ *leader }

func (e erasedShard) Removals() uint64 { return partition.Removals(e.Set) }

func (e erasedShard) Purge(ctx context.Context, after format.SegmentID) (format.SegmentID, bool, error) {
	return e.sealer.Purge(ctx, after)
}

func (e erasedShard) Garbage() (first, last uint64) {
	if list := e.Set.Garbage(); len(list) > 0 {
		return list[0].Index, list[len(list)-1].Index
	}
	return 0, 0
}

// packSchemas registers enough schemas for a pack, and one more.
func (s scene) packSchemas() {
	log, stop := s.openRegistry("")
	defer stop()

	for n := range packedEntries + 1 {
		request := schema.Request{Subject: fmt.Sprint("packed", n), Schema: schema.Schema{Text: `"string"`}}
		_, err := log.Change(s.ctx, func(state *schema.State) (*schema.Proposal, error) {
			_, proposal, err := state.Register(request)
			return proposal, err
		})
		s.must(err)
	}
}

// eraseManySegments leaves more garbage than a commit can name, and the progress of its erasure.
func (s scene) eraseManySegments() {
	p := s.history.partitions()[0]
	owner := s.writable(p.key())
	eraser := erasure.New(erasure.Options{
		Cluster: clusterID, ID: uint32(owner.id), Shard: erasedShard{owner}, Store: s.bucket,
		Deadline: time.Hour, Purging: func() {}, Logger: quiet, Now: time.Now,
	})
	s.grow(70)

	_, view := s.owner(p.key())
	_, at := owner.do(&partition.DeleteRecords{Key: p.key(), Offset: view.LSO})
	p.add(&event{entry: at, kind: startEvent, offset: view.LSO})

	owner.reclaim()
	s.must(eraser.Reclaim(s.ctx))
}

// restartWithProgress has the broker tell the store how far its logs go.
func (s scene) restartWithProgress() {
	stopped := s.stop()
	s.writeProgress(stopped)
	s.must(s.start(stopped))
}

// A restored cluster claims the checkpoint that it is founded from.
func TestTheClaimOfARestoreIsMissedOrNeedless(t *testing.T) {
	for name, play := range harmings {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s scene) {
				s.restore()
				s.must(s.round(restore.CopyOptions{}))
				s.fill()

				s.harmed = func(key string) bool { return strings.HasSuffix(key, ".founded") }
				if !slices.ContainsFunc(s.to.Keys(), s.harmed) {
					s.failf("expected a claim, found %v", s.to.Keys())
				}
				s.must(play(s, s.to, ""))
			})
		})
	}
}

func TestEachRareObjectIsMissedOrNeedless(t *testing.T) {
	for name, play := range harmings {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s scene) {
				s.restartWithProgress()
				s.must(s.round(restore.CopyOptions{}))
				earlier := s.duplicate(s.bucket)

				s.packSchemas()
				s.eraseManySegments()
				s.grow(20)
				s.restartWithProgress()

				for _, folder := range rareFolders {
					if len(keysIn(s.bucket, string(folder))) == 0 {
						s.failf("expected an object in %s, found %v", folder, s.bucket.Keys())
					}
				}

				// A pack can stand in for the first two of these entries.
				entries := []uint64{1, packedEntries, packedEntries + 1}
				s.harmed = func(key string) bool {
					return slices.Contains(rareFolders, format.LayoutOf(key).Folder) || slices.Contains(entries, schemalog.EntryNumber(clusterID, key))
				}
				s.must(play(s, earlier, ""))
			})
		})
	}
}
