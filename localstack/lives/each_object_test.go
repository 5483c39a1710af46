package lives

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"path"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"thermocline/ingest/restore"
	"thermocline/metadata/schema"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/schemalog"
)

// This file harms each object of a generated cluster in turn: in a copy, in the store that a cluster has moved to,
// and in a promoted one. Whatever then says that all is well must be right.

var harmedSeeds = flag.Uint64("lives.harmed", 1, "number of clusters whose objects are harmed one by one")

// harm changes one object. earlier is what its key has had before, or nil. It tells whether it has changed anything.
type harm func(b *bucket, key string, earlier []byte) bool

var harms = map[string]harm{
	"removed": func(b *bucket, key string, _ []byte) bool {
		b.take(key)
		return true
	},
	// A run's second copy stands in for the first, so only the loss of both costs records.
	"removed with its twin": func(b *bucket, key string, _ []byte) bool {
		cluster, below, _ := strings.Cut(key, "/")
		name, err := format.ParseName(below)
		if err != nil || name.Kind != format.KindRun {
			return false
		}

		b.take(key)
		b.take(format.ObjectKey(cluster, name.Twin().Key()))
		return true
	},
	"truncated": func(b *bucket, key string, _ []byte) bool {
		body := b.read(key)
		b.write(key, body[:len(body)/2])
		return true
	},
	// Such an object is intact in itself. Only its name tells that it is the wrong one.
	"exchanged for its neighbour": func(b *bucket, key string, _ []byte) bool {
		keys := b.Keys()
		at := slices.Index(keys, key)
		if at == 0 || path.Dir(keys[at-1]) != path.Dir(key) || slices.Equal(b.read(keys[at-1]), b.read(key)) {
			return false
		}

		// Each block of a fence object ends with its own CRC32C, so all such objects of one size have the same. Only a read tells them apart.
		if format.LayoutOf(key).Folder == format.KindFence.Folder() && len(b.read(keys[at-1])) == len(b.read(key)) {
			return false
		}

		b.write(key, b.read(keys[at-1]))
		return true
	},
	"outdated": func(b *bucket, key string, earlier []byte) bool {
		if earlier == nil || slices.Equal(earlier, b.read(key)) {
			return false
		}
		b.write(key, earlier)
		return true
	},
}

// blindness is a planted bug: a check that does not look at the objects of one folder.
type blindness format.Folder

// view is the store as such a check sees it.
func (f blindness) view(s scene, harmed, whole *bucket, key string) object.Store {
	if f != "" && format.LayoutOf(key).Folder == format.Folder(f) {
		return s.duplicate(whole).Store
	}
	return harmed.Store
}

// restored is all that a restore gives.
type restored struct {
	cluster  *cluster
	settings map[string]map[string]string
	schemas  map[string]string
	subjects []string
	tables   []int64
	// deletions are the objects in which tables remember their recent ones.
	deletions map[string]string
}

// restoreFrom returns nil if the restore fails, or names a gap.
func (s scene) restoreFrom(b *bucket) *restored {
	plan, err := restore.Look(s.ctx, restore.Options{Store: b.Store})
	if err != nil || len(plan.Gaps) > 0 {
		return nil
	}

	got := &restored{cluster: s.readPlan(plan, b.Store), settings: map[string]map[string]string{}, schemas: map[string]string{}}
	for _, topic := range plan.Topics {
		got.settings[topic.Name] = topic.Config
	}
	for _, key := range keysIn(b, string(format.FolderSchemaEntries)) {
		got.schemas[key] = string(b.read(key))
	}
	got.subjects = s.subjectsIn(b)

	got.deletions = map[string]string{}
	for _, key := range tableKeys(b, deletedKeysSuffix) {
		got.deletions[key] = string(b.read(key))
	}

	if got.tables, err = s.readTables(plan, b.Store); err != nil {
		return nil
	}
	return got
}

// subjectsIn returns those that a new broker finds. It prefers packs to entries.
func (s scene) subjectsIn(b *bucket) (subjects []string) {
	log := schemalog.New(schemalog.Options{Store: b.Store, Cluster: clusterID, ReadOnly: true, Logger: quiet})
	ctx, cancel := context.WithCancel(s.ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() { log.Run(ctx) })

	s.must(log.Read(ctx, func(state *schema.State) error {
		subjects = state.Subjects(false)
		return nil
	}))
	return subjects
}

func (s scene) drillPasses(copied object.Store) bool {
	p := &restore.Promotion{Copy: copied}
	if _, err := p.Open(s.ctx); err != nil {
		return false
	}
	plan, err := restore.Look(s.ctx, restore.Options{Store: copied})
	if err != nil {
		return false
	}

	problems, err := p.Problems(s.ctx, plan)
	s.must(err)

	earlier, err := plan.ReadRollbacks(s.ctx, copied)
	s.must(err)

	_, err = s.readTables(plan, copied)
	return len(problems)+len(earlier) == 0 && err == nil
}

// looksBack is the seed of a cluster whose restore needs an earlier checkpoint, to take a transaction's offsets back.
// It has no table, since writing one would let that transaction end.
const looksBack = 3

// inGeneratedScene gives a cluster a random past, and a copy with several rounds. earlier is the copy after the first.
func inGeneratedScene(t *testing.T, seed uint64, play func(s scene, earlier *bucket)) {
	synctest.Test(t, func(t *testing.T) {
		l := newLife(t, seed, nil)
		l.options = options{shards: l.shards, age: l.age}
		defer l.end()

		l.found()
		l.createTopic()
		l.createTopic()
		s := scene{l, &bucket{Store: memory.New(memory.Options{}), life: l}}
		s.grow(20)
		s.must(s.round(restore.CopyOptions{}))
		earlier := s.duplicate(s.to)

		deck := []func(*life){(*life).produce, (*life).produce, (*life).transact, (*life).uploadOne, (*life).move, (*life).maintain, (*life).changeLeader}
		for range 30 {
			pick(l, deck)(l)
		}
		s.settleMoves()

		if seed != looksBack {
			rows := s.createTable()
			for range 2 {
				s.addRows(rows)
				s.must(s.round(restore.CopyOptions{}))
			}
		}

		s.fill()
		play(s, earlier)
	})
}

// harmEach calls try with a duplicate of a store for each object and harm. It returns the first failure.
// A planted bug must be found in its own folder.
func (s scene) harmEach(whole, earlier *bucket, blind blindness, try func(harmed *bucket, key string) error) error {
	for _, key := range whole.Keys() {
		if key != format.MarkerKey && format.LayoutOf(key).Handling == format.Unknown {
			s.failf("%s is in no folder of the table", key)
		}

		if blind != "" && format.LayoutOf(key).Folder != format.Folder(blind) || s.harmed != nil && !s.harmed(key) {
			continue
		}

		var before []byte
		if slices.Contains(earlier.Keys(), key) {
			before = earlier.read(key)
		}

		for _, name := range slices.Sorted(maps.Keys(harms)) {
			harmed := s.duplicate(whole)
			if !harms[name](harmed, key, before) {
				continue
			}
			if err := try(harmed, key); err != nil {
				return fmt.Errorf("%s is %s: %w", key, name, err)
			}
		}
	}
	return nil
}

// harmTheCopy: either the drill fails and --verify mends it, or a restore gives what it gave before.
func (s scene) harmTheCopy(earlier *bucket, blind blindness) error {
	s.stop()
	s.must(s.round(restore.CopyOptions{}))
	whole := s.restoreFrom(s.to)
	if whole == nil || len(whole.schemas) == 0 || len(keysIn(s.to, "runs/")) == 0 || !s.drillPasses(s.to.Store) {
		s.failf("expected a whole copy with schemas and runs, found %v", s.to.Keys())
	}

	return s.harmEach(s.to, earlier, blind, func(harmed *bucket, key string) error {
		if s.drillPasses(blind.view(s, harmed, s.to, key)) && !reflect.DeepEqual(s.restoreFrom(harmed), whole) {
			return errors.New("the drill passes, and a restore gives less")
		}

		// The way back from a directory leads through a copy of the copy.
		second := &bucket{Store: memory.New(memory.Options{}), life: s.life}
		copied := s.round(restore.CopyOptions{From: harmed.Store, To: second.Store}) == nil
		if copied && s.drillPasses(second.Store) && !reflect.DeepEqual(s.restoreFrom(second), whole) {
			return errors.New("a copy of it passes the drill, and a restore gives less")
		}

		found, err := s.copier(restore.CopyOptions{To: harmed.Store}).Verify(s.ctx)
		if err != nil || found.Lost > 0 || !s.drillPasses(harmed.Store) || !reflect.DeepEqual(s.restoreFrom(harmed), whole) {
			return fmt.Errorf("expected --verify to mend it, found %+v, %v", found, err)
		}
		return nil
	})
}

// harmTheNewStore: after a move the last check mends the new store from the old one, which may then go.
func (s scene) harmTheNewStore(earlier *bucket, blind blindness) error {
	s.create("new") // Only the last checkpoint has its settings.
	s.checkpoint()
	s.stop()
	whole := s.restoreFrom(s.bucket)

	return s.harmEach(s.bucket, earlier, blind, func(harmed *bucket, key string) error {
		// This step reads no segment. The move's last step does, and fails for damage that leaves one its size.
		isSegment := format.LayoutOf(key).Folder == format.KindSegment.Folder()
		if isSegment && slices.Contains(harmed.Keys(), key) && len(harmed.read(key)) == len(s.bucket.read(key)) {
			return nil
		}

		mended, err := restore.MendAfterMove(s.ctx, blind.view(s, harmed, s.bucket, key), s.bucket.Store, false)
		if err != nil || len(mended.Damage) > 0 || len(mended.Plan.Gaps) > 0 {
			return fmt.Errorf("expected the old store to mend it, found %+v, %v", mended, err)
		}
		if !reflect.DeepEqual(s.restoreFrom(harmed), whole) {
			return errors.New("the old store may be retired, and a restore gives less")
		}
		return nil
	})
}

// harmThePromotedStore: going back refuses and deletes nothing, or ends with a copy that has everything.
// It may go on once `promote --old-store` has run, unless the object was the promoted site's own, or the marker, which its brokers write.
func (s scene) harmThePromotedStore(earlier *bucket, blind blindness) error {
	s.promoteWithoutALoss()
	whole := s.restoreFrom(s.to)

	goBack := func(promoted object.Store, old *bucket) (refusal error) {
		o := restore.CopyOptions{From: promoted, To: old.Store, Say: (&output{}).say}
		_, _, refusal = restore.Rejoin(s.ctx, o, false)
		return refusal
	}

	s.must(goBack(s.to.Store, s.duplicate(s.bucket)))

	return s.harmEach(s.to, earlier, blind, func(harmed *bucket, key string) error {
		old := s.duplicate(s.bucket)

		if refusal := goBack(blind.view(s, harmed, s.to, key), old); refusal != nil {
			if !slices.Equal(old.Keys(), s.bucket.Keys()) {
				return fmt.Errorf("the old store has changed before the refusal: %w", refusal)
			}
			if key == format.MarkerKey || !slices.Contains(old.Keys(), key) || !slices.Equal(old.read(key), s.to.read(key)) {
				return nil
			}

			remainder, err := restore.FindRemainder(s.ctx, harmed.Store, old.Store)
			if err == nil {
				_, err = remainder.BringOver(s.ctx, harmed.Store, old.Store)
			}
			if err = errors.Join(err, goBack(harmed.Store, old)); err != nil {
				return fmt.Errorf("expected the old store to mend it: %w", err)
			}
		}

		err := s.round(restore.CopyOptions{From: harmed.Store, To: old.Store})
		if err != nil || !reflect.DeepEqual(s.restoreFrom(old), whole) {
			return fmt.Errorf("the old store was given up, and its new copy gives less: %v", err)
		}
		return nil
	})
}

// promoteWithoutALoss has the old site hand over all that it has, and promotes the copy.
func (s scene) promoteWithoutALoss() {
	s.tellDecided()
	for _, leader := range s.broker.leaders {
		leader.upload()
		leader.snapshot()
	}
	s.checkpoint()
	s.must(s.round(restore.CopyOptions{}))
	owner := s.broker.view.Cluster().Info.Owner

	_, _, _, err := s.open(s.to.Store, nil).AfterLoss(s.ctx)
	s.must(err)

	s.backup = &backup{}
	s.handOver(s.fence(owner, s.to.Store).Stored().Token)
	s.backup = nil
	s.checkpoint()
	s.stop()
}

var harmings = map[string]func(scene, *bucket, blindness) error{
	"copy":       scene.harmTheCopy,
	"move":       scene.harmTheNewStore,
	"going back": scene.harmThePromotedStore,
}

func TestEachObjectIsMissedOrNeedless(t *testing.T) {
	seeds := []uint64{looksBack}
	for n := range *harmedSeeds {
		seeds = append(seeds, *firstSeed+n)
	}

	for name, play := range harmings {
		for _, seed := range seeds {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				t.Parallel()
				inGeneratedScene(t, seed, func(s scene, earlier *bucket) { s.must(play(s, earlier, "")) })
			})
		}
	}
}

func TestChecksThatLeaveOutAFolderAreFound(t *testing.T) {
	planted := []format.Folder{
		format.FolderCheckpoints, format.FolderSchemaEntries, format.FolderTables,
		format.KindRun.Folder(), format.KindSegment.Folder(), format.KindSnapshot.Folder(),
	}

	for name, play := range harmings {
		for _, folder := range planted {
			t.Run(fmt.Sprint(name, "/", folder), func(t *testing.T) {
				t.Parallel()
				inGeneratedScene(t, 1, func(s scene, earlier *bucket) {
					if play(s, earlier, blindness(folder)) == nil {
						t.Error("the bug was not found")
					}
				})
			})
		}
	}
}
