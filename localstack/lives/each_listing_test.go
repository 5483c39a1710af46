package lives

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"thermocline/ingest/restore"
	"thermocline/metadata/schema"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

// This file cuts each listing of a command short in turn. The command must do what it does otherwise, or fail and harm nothing.

// listingID tells a command's listings apart. Their order differs from run to run.
type listingID struct {
	store, prefix, after string
	// repeat counts the earlier ones of the same kind.
	repeat int
}

// shortener is a fault of the listings of one run. The zero value has none.
type shortener struct {
	// at is the listing that shows only its first keys.
	at   listingID
	keys int
	// folder, if set, shows no key in any listing of that store.
	folder format.Folder

	mu sync.Mutex
	// lengths has the number of keys that each listing should have shown.
	lengths map[listingID]int
}

func (f *shortener) String() string {
	if f.folder != "" {
		return fmt.Sprintf("the %s lists nothing of %s", f.at.store, f.folder)
	}
	return fmt.Sprintf("the listing %+v ends after %d keys", f.at, f.keys)
}

// shown notes a listing, and returns what the store shows of it.
func (f *shortener) shown(id listingID, all []object.Info) []object.Info {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.lengths == nil {
		f.lengths = map[listingID]int{}
	}
	for _, seen := f.lengths[id]; seen; _, seen = f.lengths[id] {
		id.repeat++
	}
	f.lengths[id] = len(all)

	switch {
	case f.folder != "" && id.store == f.at.store && strings.HasPrefix(id.prefix, f.folder.In(clusterID)):
		return nil
	case id == f.at:
		return all[:min(f.keys, len(all))]
	}
	return all
}

// faults returns those that would have changed a listing of this run.
func (f *shortener) faults() (all []*shortener) {
	folders := map[listingID]bool{}
	for id, length := range f.lengths {
		if length == 0 {
			continue
		}

		all = append(all, &shortener{at: id})
		if length > 1 {
			all = append(all, &shortener{at: id, keys: length - 1})
		}

		folder := format.LayoutOf(id.prefix + "x").Folder
		if once := (listingID{store: id.store, prefix: string(folder)}); folder != "" && !folders[once] {
			folders[once] = true
			all = append(all, &shortener{at: once, folder: folder})
		}
	}

	slices.SortFunc(all, func(a, b *shortener) int { return cmp.Compare(a.String(), b.String()) })
	return all
}

func (f *shortener) on(name string, b *bucket) object.Store { return shortened{b.Store, name, f} }

type shortened struct {
	object.Store
	name  string
	fault *shortener
}

// List implements object.Store.
func (s shortened) List(ctx context.Context, prefix, after string, fn func(object.Info) bool) error {
	var all []object.Info
	err := s.Store.List(ctx, prefix, after, func(i object.Info) bool {
		all = append(all, i)
		return true
	})

	for _, info := range s.fault.shown(listingID{store: s.name, prefix: prefix, after: after}, all) {
		if !fn(info) {
			break
		}
	}
	return err
}

// shortenEach runs a trial without a fault, and then with each that it could have met.
func (s scene) shortenEach(try func(*shortener) error) {
	sound := &shortener{}
	s.must(try(sound))

	faults := sound.faults()
	if len(faults) == 0 {
		s.failf("expected a listing with keys, found %v", sound.lengths)
	}
	for _, fault := range faults {
		if err := try(fault); err != nil {
			s.t.Errorf("%v: %v", fault, err)
		}
	}
}

// harmless fails for an error that a sound store has not earned, or whose advice gives something up.
func (f *shortener) harmless(failure error) error {
	if failure != nil && f.at.store == "" || errors.Is(failure, restore.ErrCopyLoss) || errors.Is(failure, restore.ErrCopyRefused) {
		return fmt.Errorf("expected at most an outage: %w", failure)
	}
	return nil
}

func (s scene) emptyBucket() *bucket {
	return &bucket{Store: memory.New(memory.Options{}), life: s.life}
}

func (s scene) gives(b *bucket, want *restored) bool {
	return reflect.DeepEqual(s.restoreFrom(b), want)
}

// copyWithEachListing copies one store into duplicates of another.
func (s scene) copyWithEachListing(from, before *bucket, keep time.Duration) {
	hadCopy, sound := len(before.Keys()) > 0, s.duplicate(before)
	s.must(s.round(restore.CopyOptions{From: from.Store, To: sound.Store, Keep: keep}))
	whole := s.restoreFrom(sound)

	s.shortenEach(func(f *shortener) error {
		copied := s.duplicate(before)
		failure := s.round(restore.CopyOptions{From: f.on("source", from), To: f.on("copy", copied), Keep: keep})

		if failure != nil && hadCopy && !s.drillPasses(copied.Store) {
			return fmt.Errorf("the copy no longer passes the drill, after the error %w", failure)
		}
		if failure == nil && !s.gives(copied, whole) {
			return errors.New("the copy gives less")
		}

		// Nothing names an in-sync record, and a restore's terms leave a margin for those that it does not see.
		if lacking := without(keysIn(sound, ""), keysIn(copied, "")); failure == nil && len(lacking) > 0 && f.folder != format.FolderInSync {
			return fmt.Errorf("the copy lacks %v", lacking)
		}

		err := s.round(restore.CopyOptions{From: from.Store, To: copied.Store, Keep: keep})
		if err != nil || !s.gives(copied, whole) || !s.drillPasses(copied.Store) {
			return fmt.Errorf("the next round leaves less, after the errors %v and %v", failure, err)
		}
		return f.harmless(failure)
	})
}

func without(keys, others []string) []string {
	return slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return slices.Contains(others, key) })
}

// newestOfEachKind are objects whose loss no later one shows.
func newestOfEachKind(b *bucket) (keys []string) {
	for _, folder := range []format.Folder{format.FolderCheckpoints, format.FolderSchemaEntries, format.KindSegment.Folder()} {
		keys = append(keys, slices.Max(slices.DeleteFunc(keysIn(b, string(folder)), func(key string) bool { return strings.HasSuffix(key, ".founded") })))
	}
	return append(keys, slices.Max(tableKeys(b, ".metadata.json")))
}

func (s scene) checkWithEachListing() {
	s.stop()
	s.must(s.round(restore.CopyOptions{}))
	whole := s.restoreFrom(s.to)

	for _, lost := range append(newestOfEachKind(s.to), "") {
		harmed := s.duplicate(s.to)
		if lost != "" {
			harmed.take(lost)
		}

		s.shortenEach(func(f *shortener) error {
			copied := s.duplicate(harmed)
			problems, err := s.decideDrill(f.on("copy", copied), nil)
			if found, _ := problems.([]string); lost != "" && err == nil && len(found) == 0 {
				return fmt.Errorf("the drill passes without %s", lost)
			}

			found, failure := s.copier(restore.CopyOptions{From: f.on("source", s.bucket), To: f.on("copy", copied)}).Verify(s.ctx)
			if gone := without(harmed.Keys(), copied.Keys()); len(gone) > 0 {
				return fmt.Errorf("--verify has deleted %v", gone)
			}
			if (lost == "" || failure == nil && found.Lost == 0) && !s.gives(copied, whole) {
				return fmt.Errorf("without %q, --verify has found %+v and %v, and the copy gives less", lost, found, failure)
			}
			return f.harmless(failure)
		})
	}
}

func (s scene) restoreWithEachListing(from *bucket, to time.Time) {
	var whole *restored

	s.shortenEach(func(f *shortener) error {
		store := s.duplicate(from)
		o := restore.Options{Store: f.on("store", store), To: to}

		plan, failure := restore.Look(s.ctx, o)
		if failure == nil && len(plan.Gaps) > 0 {
			return fmt.Errorf("expected no gap, found %v", plan.Gaps)
		}
		if failure == nil {
			failure = plan.Carry(s.ctx, o, 0)
		}
		if failure != nil {
			o.Store = store.Store
			plan, err := restore.Look(s.ctx, o)
			s.must(err)
			s.must(plan.Carry(s.ctx, o, 0))
		}

		got := s.restoreFrom(store)
		if whole = cmp.Or(whole, got); got == nil || !reflect.DeepEqual(got, whole) {
			return fmt.Errorf("the restore gives something else, after the error %v", failure)
		}
		return f.harmless(failure)
	})
}

// moveStore runs the command beside brokers that write nothing. arrived is called before its last check.
func (s scene) moveStore(f *shortener, old, next *bucket, arrived func()) error {
	brokers := func(ctx context.Context, _ string) (map[string]*marker.Position, error) {
		here, err := marker.LastStep(ctx, old.Store)
		s.must(err)
		there, err := marker.LastStep(ctx, next.Store)
		return map[string]*marker.Position{"broker": {Ready: there.Move, Paused: here.Number, Arrived: there.State == marker.Arrived}}, err
	}

	ctx, cancel := context.WithTimeout(s.ctx, 10*time.Minute)
	defer cancel()
	o := restore.MoveOptions{Options: restore.CopyOptions{From: f.on("old store", old), To: f.on("new store", next)}, Brokers: brokers}
	if _, err := restore.NewMover(o).Move(ctx); err != nil {
		return err
	}
	arrived()

	mended, err := restore.MendAfterMove(s.ctx, o.To, o.From, false)
	if err == nil && len(mended.Damage)+len(mended.Plan.Gaps) > 0 {
		err = fmt.Errorf("the last check has found %v and %v", mended.Damage, mended.Plan.Gaps)
	}
	return err
}

func (s scene) moveWithEachListing(earlier *bucket) {
	s.stop()
	whole := s.restoreFrom(s.bucket)

	s.shortenEach(func(f *shortener) error {
		old, next := s.duplicate(s.bucket), s.emptyBucket()

		// The brokers use the new store from here on.
		var lacking []string
		arrived := func() {
			lacking = slices.DeleteFunc(without(keysIn(old, ""), next.Keys()), func(key string) bool { return format.LayoutOf(key).Handling == format.Local })
		}

		failure := s.moveStore(f, old, next, arrived)
		if failure != nil && len(lacking) == 0 {
			if err := s.moveStore(&shortener{}, old, next, arrived); err != nil {
				return fmt.Errorf("after the error %v, the next run fails: %w", failure, err)
			}
		}
		if len(lacking) > 0 || !s.gives(next, whole) {
			return fmt.Errorf("the cluster has moved without %v, after the error %v", lacking, failure)
		}
		return f.harmless(failure)
	})
}

// retireWithEachListing has the last check of a move meet a new store that has lost an object.
func (s scene) retireWithEachListing() {
	s.stop()
	whole := s.restoreFrom(s.bucket)

	for _, lost := range newestOfEachKind(s.bucket) {
		s.shortenEach(func(f *shortener) error {
			next := s.duplicate(s.bucket)
			next.take(lost)

			mended, failure := restore.MendAfterMove(s.ctx, f.on("new store", next), f.on("old store", s.bucket), false)
			if failure == nil && len(mended.Damage)+len(mended.Plan.Gaps) == 0 && !s.gives(next, whole) {
				return fmt.Errorf("the old store may be retired, and the new one lacks %s", lost)
			}
			return f.harmless(failure)
		})
	}
}

func (s scene) goBack(f *shortener, old, promoted *bucket) error {
	o := restore.CopyOptions{From: f.on("promoted store", promoted), To: f.on("old store", old), Say: (&output{}).say}
	if _, _, err := restore.Rejoin(s.ctx, o, false); err != nil {
		return err
	}
	return s.round(o)
}

func (s scene) goBackWithEachListing() {
	s.promoteWithoutALoss()
	whole := s.restoreFrom(s.to)

	s.shortenEach(func(f *shortener) error {
		old := s.duplicate(s.bucket)

		failure := s.goBack(f, old, s.to)
		if failure != nil {
			err := s.goBack(&shortener{}, old, s.to)
			if errors.Is(err, restore.ErrNotReplaced) { // It has become a copy.
				err = s.round(restore.CopyOptions{From: s.to.Store, To: old.Store})
			}
			if err != nil {
				return fmt.Errorf("after the error %v, the next run fails: %w", failure, err)
			}
		}

		if !s.gives(old, whole) || !s.drillPasses(old.Store) {
			return fmt.Errorf("the new copy gives something else, after the error %v", failure)
		}
		return f.harmless(failure)
	})
}

func (s scene) registerAtTheOldSite() {
	log, stop := s.openRegistry("")
	defer stop()

	_, err := log.Change(s.ctx, func(state *schema.State) (*schema.Proposal, error) {
		_, proposal, err := state.Register(schema.Request{Subject: "late", Schema: schema.Schema{Text: `"string"`}})
		return proposal, err
	})
	s.must(err)
}

// refuseWithEachListing expects that an old store stays whole.
func (s scene) refuseWithEachListing(promoted *bucket, because string) {
	s.shortenEach(func(f *shortener) error {
		old := s.duplicate(s.bucket)
		failure := s.goBack(f, old, promoted)

		if gone := without(s.bucket.Keys(), old.Keys()); failure == nil || len(gone) > 0 {
			return fmt.Errorf("the old store has given up %d objects, after the error %v, although %s", len(gone), failure, because)
		}
		return nil
	})
}

var listingTrials = map[string]func(s scene, earlier *bucket){
	"a first copy": func(s scene, _ *bucket) {
		s.stop()
		s.copyWithEachListing(s.bucket, s.emptyBucket(), 0)
	},
	"a later round": func(s scene, earlier *bucket) {
		s.stop()
		s.copyWithEachListing(s.bucket, earlier, 0)
	},
	"a round that deletes": func(s scene, _ *bucket) {
		s.must(s.round(restore.CopyOptions{Keep: time.Minute}))
		s.sleep(3 * time.Minute)
		s.grow(1)
		s.must(s.round(restore.CopyOptions{}))
		s.sleep(3 * time.Minute)
		s.fill()
		s.stop()
		s.copyWithEachListing(s.bucket, s.to, time.Minute)
	},
	"a copy of a copy": func(s scene, _ *bucket) {
		s.stop()
		s.must(s.round(restore.CopyOptions{}))
		s.copyWithEachListing(s.to, s.emptyBucket(), 0)
	},
	"a copy of a restored cluster": func(s scene, _ *bucket) {
		s.stop()
		s.restoreIn(s.bucket.Store, restore.Options{})
		s.copyWithEachListing(s.bucket, s.to, 0)
	},
	"verify and drill": func(s scene, _ *bucket) { s.checkWithEachListing() },
	"restore": func(s scene, _ *bucket) {
		s.stop()
		s.restoreWithEachListing(s.bucket, time.Time{})
	},
	"restore to a time": func(s scene, _ *bucket) {
		wanted := time.Now()
		s.sleep(time.Second)
		s.fill()
		s.stop()
		s.restoreWithEachListing(s.bucket, wanted)
	},
	"restore in a copy": func(s scene, _ *bucket) {
		s.stop()
		s.must(s.round(restore.CopyOptions{}))
		s.restoreWithEachListing(s.to, time.Time{})
	},
	"move":              scene.moveWithEachListing,
	"the end of a move": func(s scene, _ *bucket) { s.retireWithEachListing() },
	"going back":        func(s scene, _ *bucket) { s.goBackWithEachListing() },
	"going back to records": func(s scene, _ *bucket) {
		s.stop()
		s.promote(s.to)
		s.refuseWithEachListing(s.to, "it has more records")
	},
	"going back to a schema": func(s scene, _ *bucket) {
		s.promoteWithoutALoss()
		s.registerAtTheOldSite()
		s.refuseWithEachListing(s.to, "it has another schema")
	},
	"going back from a loss": func(s scene, _ *bucket) {
		s.promoteWithoutALoss()
		for _, lost := range newestOfEachKind(s.bucket)[1:] {
			promoted := s.duplicate(s.to)
			promoted.take(lost)
			if s.goBack(&shortener{}, s.duplicate(s.bucket), promoted) != nil {
				s.refuseWithEachListing(promoted, "only it has "+lost)
			}
		}
	},
}

func TestAShortListingHarmsNothing(t *testing.T) {
	for _, name := range slices.Sorted(maps.Keys(listingTrials)) {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s scene) {
				s.useRegistry(true)
				rows := s.deleteARow()
				s.must(s.round(restore.CopyOptions{}))
				earlier := s.duplicate(s.to)

				s.change(rows, "d", 2)
				s.fill()
				listingTrials[name](s, earlier)
			})
		})
	}
}
