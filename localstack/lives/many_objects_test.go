package lives

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"thermocline/ingest/restore"
	"thermocline/tiering/format"
)

// This file harms many objects at once, as a failing disk does. What is mended first must not hide the rest.

// harmMany has a trial meet duplicates of a store, of which more and more objects are removed or truncated.
func (s scene) harmMany(b *bucket, try func(harmed *bucket) error) {
	const trials = 12
	keys := slices.DeleteFunc(keysIn(b, ""), func(key string) bool { return format.LayoutOf(key).Handling == format.Local })
	slices.Sort(keys)

	for trial := range trials {
		random := rand.New(rand.NewPCG(1, uint64(trial)))
		harmed := s.duplicate(b)

		for _, key := range keys {
			if random.IntN(trials) > trial {
				continue
			}

			// A table's version that has lost both its metadata file and its manifest list looks like one that the copier has skipped.
			harm := "removed"
			if random.IntN(2) == 0 || strings.HasSuffix(key, "-list.avro") {
				harm = "truncated"
			}
			harms[harm](harmed, key, nil)
		}
		if err := try(harmed); err != nil {
			s.t.Errorf("trial %d: %v", trial, err)
		}
	}
}

func (s scene) copySchemasAndDeletedRows() {
	s.useRegistry(true)
	rows := s.deleteARow()
	s.change(rows, "d", 2)
	s.fill()

	s.stop()
	s.must(s.round(restore.CopyOptions{}))
}

func (s scene) verifyManyObjects() {
	whole := s.restoreFrom(s.to)

	s.harmMany(s.to, func(harmed *bucket) error {
		first, err := s.copier(restore.CopyOptions{To: harmed.Store}).Verify(s.ctx)
		if err != nil || first.Lost > 0 {
			return fmt.Errorf("--verify has found %+v and %v", first, err)
		}

		if second, said := s.verify(s.bucket.Store, harmed.Store); second != (verified{}) {
			return fmt.Errorf("a second --verify has found %+v: %v", second, said.lines)
		}
		if !s.drillPasses(harmed.Store) || !s.gives(harmed, whole) {
			return fmt.Errorf("the copy fails the drill or gives less. It lacks %v", without(s.to.Keys(), harmed.Keys()))
		}
		return nil
	})
}

func TestOneVerifyMendsManyObjects(t *testing.T) {
	inScene(t, func(s scene) {
		s.copySchemasAndDeletedRows()
		s.verifyManyObjects()
	})
}

func TestOneVerifyMendsManyObjectsOfATableThatGoesBack(t *testing.T) {
	inScene(t, func(s scene) {
		s.copyBeforeATableGoesBack()
		s.verifyManyObjects()
	})
}

func TestTheEndOfAMoveMendsManyObjects(t *testing.T) {
	inScene(t, func(s scene) {
		s.copySchemasAndDeletedRows()
		whole := s.restoreFrom(s.bucket)

		s.harmMany(s.bucket, func(harmed *bucket) error {
			mended, err := restore.MendAfterMove(s.ctx, harmed.Store, s.bucket.Store, false)
			if err != nil {
				return err
			}
			if len(mended.Damage)+len(mended.Plan.Gaps) > 0 || !s.gives(harmed, whole) {
				return fmt.Errorf("after %v and %v, the new store lacks %v", mended.Damage, mended.Plan.Gaps, without(s.bucket.Keys(), harmed.Keys()))
			}
			return nil
		})
	})
}
