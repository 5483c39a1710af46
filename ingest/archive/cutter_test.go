package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/metadata"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
)

// cutting is a cluster with two brokers that may have the office, in a bubble of its own
// time. Its shards are an index each, and objects that entries make and make superfluous.
type cutting struct {
	t       *testing.T
	ctx     context.Context
	meta    *metadatamemory.Store
	objects object.Store
	views   [2]*metadata.View
	cutters [2]*Cutter
	office  atomic.Int32
	shards  []*modelShard
}

// modelShard is a shard's log: objects that one entry has committed and another has left
// without a reference.
type modelShard struct {
	id      metadata.ShardID
	index   uint64
	objects []modelObject
}

type modelObject struct {
	key        string
	from, till uint64 // indexes; 0: still in use
	gone       bool
}

// inBubble runs fn with a cluster of some shards whose first broker has the office.
func inBubble(t *testing.T, shards int, o CutterOptions, fn func(*cutting)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		w := &cutting{t: t, ctx: ctx, meta: metadatamemory.New(), objects: memory.New(memory.Options{})}
		store := o.Store
		if store == nil {
			store = w.objects
		}
		_, err := metadata.EnsureCluster(ctx, w.meta, metadata.ClusterInfo{ID: "c", Created: time.Now(), Owner: "we"})
		w.check(err)
		for i := range w.cutters {
			w.views[i], err = metadata.OpenView(ctx, w.meta, metadata.ViewOptions{})
			w.check(err)
			o.Metadata, o.View, o.Logger = w.meta, w.views[i], slog.New(slog.DiscardHandler)
			o.Store = &Guarded{Store: store, View: w.views[i]} // as in a broker
			o.Office = func() bool { return int(w.office.Load()) == i }
			w.cutters[i] = NewCutter(o)
		}
		w.elect(0)
		for i := range shards {
			w.shards = append(w.shards, &modelShard{id: metadata.ShardID(i + 1)})
		}
		done := make(chan struct{}, len(w.cutters))
		for _, c := range w.cutters {
			go func() { c.Run(ctx); done <- struct{}{} }()
		}
		fn(w)
		cancel()
		for i := range w.cutters {
			<-done
			w.views[i].Close()
		}
	})
}

func (w *cutting) check(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// elect gives the office to a broker.
func (w *cutting) elect(i int) {
	w.check(metadata.Resign(w.ctx, w.meta, w.views[0].Cluster().Fence))
	_, err := metadata.Campaign(w.ctx, w.meta, metadata.BrokerID(i), 0)
	w.check(err)
	w.office.Store(int32(i))
	w.after(0)
}

// after lets time pass.
func (w *cutting) after(d time.Duration) {
	pass(d)
	synctest.Wait()
}

func pass(d time.Duration) { <-time.After(d) }

func (w *cutting) put(key string) {
	body := []byte(key)
	w.check(w.objects.Put(w.ctx, key, bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)}))
}

// snapshot stores one of a shard, and moves its pointer.
func (w *cutting) snapshot(s *modelShard) format.Name {
	name := format.Name{Kind: format.KindSnapshot, Shard: uint32(s.id), Term: 1, Number: s.index, Random: rand.Uint64()}
	w.put(format.ObjectKey("c", name.Key()))
	err := metadata.WriteSnapshotPointer(w.ctx, w.meta, metadata.SnapshotPointer{Shard: s.id, Object: name.Key(), Index: s.index, Term: 1})
	w.check(err)
	return name
}

func (w *cutting) topic(name string) {
	_, err := metadata.CreateTopic(w.ctx, w.meta, metadata.Topic{Name: name, ID: metadata.TopicID([]byte(fmt.Sprintf("%-16s", name))), Shards: []metadata.ShardID{1}})
	w.check(err)
}

func (w *cutting) newest() *format.Cut {
	w.t.Helper()
	cuts, err := Cuts(w.ctx, w.objects, "c")
	w.check(err)
	if len(cuts) == 0 {
		w.t.Fatal("no cut was written")
	}
	c, err := ReadCut(w.ctx, w.objects, "c", cuts[0].Number)
	w.check(err)
	return c
}

// broken says what a listed cut refers to and the store lacks.
func (w *cutting) broken() (lacks []string) {
	there := map[string]bool{}
	w.check(w.objects.List(w.ctx, "c/", "", func(i object.Info) bool { there[i.Key] = true; return true }))
	cuts, err := Cuts(w.ctx, w.objects, "c")
	w.check(err)
	for _, info := range cuts {
		c, err := ReadCut(w.ctx, w.objects, "c", info.Number)
		w.check(err)
		for _, s := range c.Snapshots {
			if key := format.ObjectKey("c", s.Object.Key()); !there[key] {
				lacks = append(lacks, fmt.Sprintf("cut %d: %s", c.Number, key))
			}
			for _, o := range w.shards[s.Object.Shard-1].objects {
				if at := s.Object.Number; o.from <= at && (o.till == 0 || o.till > at) && !there[o.key] {
					lacks = append(lacks, fmt.Sprintf("cut %d: %s, which shard %d had at %d", c.Number, o.key, s.Object.Shard, at))
				}
			}
		}
	}
	return lacks
}

// A cut is written when something has changed, soon when that is a topic, and every minute
// when nothing has.
func TestWhenCutsAreWritten(t *testing.T) {
	inBubble(t, 1, CutterOptions{Age: 2 * time.Minute, Delay: time.Hour}, func(w *cutting) {
		w.after(2 * time.Minute)
		w.shards[0].index = 7
		name := w.snapshot(w.shards[0])
		w.after(time.Minute + cutLook)
		first := w.newest()
		if s, ok := first.Snapshot(1); !ok || s.Object != name || first.Owner != "we" || first.UnixMilli == 0 {
			t.Fatalf("found %+v, expected %s", first, name.Key())
		}
		if k := w.views[1].Cuts(); k.Newest != first.Number || k.Shards[1] != (metadata.CutShard{Newest: 7, Kept: 7}) {
			t.Errorf("the brokers are told %+v", k)
		}
		w.topic("made")
		w.after(cutSoon + 2*cutLook)
		made := w.newest()
		if made.Number != first.Number+1 || !slices.ContainsFunc(made.Rows, func(r format.CutRow) bool { return r.Key == "topics/made" }) {
			t.Fatalf("cut %d after %d: %+v", made.Number, first.Number, made.Rows)
		}
		w.after(time.Hour)
		if n := w.newest().Number - made.Number; n < 59 || n > 60 {
			t.Errorf("%d cuts in an hour in which nothing changed", n)
		}
	})
}

// A cluster that was restored out of the bucket writes the next cut: then the old one
// neither uploads nor deletes, until that cut is gone.
func TestTakenOver(t *testing.T) {
	inBubble(t, 1, CutterOptions{Age: 2 * time.Minute, Delay: time.Minute}, func(w *cutting) {
		w.shards[0].index = 7
		w.snapshot(w.shards[0])
		w.after(5 * time.Minute)
		guarded := &Guarded{Store: w.objects, View: w.views[1]}
		body := bytes.NewReader(nil)
		w.check(guarded.Put(w.ctx, "c/x", body, object.PutOptions{}))
		claim := w.newest()
		claim.Owner = "they"
		claim.Number++
		_, err := WriteCut(w.ctx, w.objects, claim)
		w.check(err)
		w.topic("late")
		w.after(2 * time.Minute)
		if k := w.views[1].Cuts(); k.TakenBy != "they" {
			t.Fatalf("the brokers are told %+v", k)
		}
		if err := guarded.Put(w.ctx, "c/y", body, object.PutOptions{}); !errors.Is(err, object.ErrUnavailable) || !strings.Contains(err.Error(), "they") {
			t.Errorf("PUT: %v", err)
		}
		if _, err := guarded.Delete(w.ctx, []string{"c/x"}); !errors.Is(err, object.ErrUnavailable) {
			t.Errorf("DELETE: %v", err)
		}
		w.after(time.Hour)
		if n := w.newest(); n.Number != claim.Number || n.Owner != "they" {
			t.Fatalf("the old cluster wrote cut %d", n.Number)
		}
		_, err = w.objects.Delete(w.ctx, []string{format.CutKey("c", claim.Number)})
		w.check(err)
		w.after(2 * time.Minute)
		if guarded.Err() == nil {
			t.Error("a store without a marker has undone the takeover")
		}

		w.put(format.MarkerKey)
		w.after(2 * time.Minute)
		if k := w.views[0].Cuts(); k.TakenBy != "" || w.newest().Owner != "we" || guarded.Err() != nil {
			t.Errorf("after the other one has gone: %+v", k)
		}
	})
}

// A newest cut that cannot be read may be another cluster's: nothing goes on before it is
// gone. An older one only keeps things from being deleted.
func TestDamagedCut(t *testing.T) {
	inBubble(t, 1, CutterOptions{Age: 2 * time.Minute, Delay: time.Hour}, func(w *cutting) {
		w.shards[0].index = 7
		w.snapshot(w.shards[0])
		w.after(5 * time.Minute)
		first := w.newest()
		damaged := format.CutKey("c", first.Number+1)
		w.put(damaged)
		w.topic("a")
		w.after(5 * time.Minute)
		if cuts, err := Cuts(w.ctx, w.objects, "c"); err != nil || cuts[0].Number != first.Number+1 || w.cutters[0].Stats().Failures == 0 {
			t.Fatalf("it went on after a cut that it cannot read: %+v, %v", cuts, err)
		}
		later := *first
		later.Number += 2
		_, err := WriteCut(w.ctx, w.objects, &later)
		w.check(err)
		w.after(5 * time.Minute)
		if k := w.views[0].Cuts(); w.newest().Number <= later.Number || k.Newest != w.newest().Number || k.Shards[1].Kept != 0 {
			t.Errorf("found %+v", k)
		}
	})
}

// The newest cut may be damaged after the brokers were told of it: then it is this
// cluster's, and whoever has the office goes on.
func TestDamagedCutOfOurs(t *testing.T) {
	inBubble(t, 1, CutterOptions{Age: 2 * time.Minute, Delay: time.Minute}, func(w *cutting) {
		w.shards[0].index = 7
		name := w.snapshot(w.shards[0])
		w.after(5 * time.Minute)
		damaged := w.newest().Number
		w.put(format.CutKey("c", damaged))
		w.elect(1)
		w.after(5 * time.Minute)
		c := w.newest()
		if s, ok := c.Snapshot(1); c.Number <= damaged || !ok || s.Object != name {
			t.Errorf("after cut %d: %+v", damaged, c)
		}
		if k := w.views[0].Cuts(); k.TakenBy != "" || k.Shards[1].Kept != 7 {
			t.Errorf("the brokers are told %+v", k)
		}
	})
}

// behind is a store whose listings lack the newest cuts for some time.
type behind struct {
	object.Store
	until time.Time
}

// List implements object.Store.
func (b *behind) List(ctx context.Context, prefix, after string, fn func(object.Info) bool) error {
	return b.Store.List(ctx, prefix, after, func(i object.Info) bool {
		return time.Now().Before(b.until) && strings.HasSuffix(i.Key, ".cut") || fn(i)
	})
}

// A cut that the store does not list yet is waited for.
func TestListingsBehind(t *testing.T) {
	store := memory.New(memory.Options{})
	late := &behind{Store: store, until: time.Date(2000, 1, 1, 0, 5, 0, 0, time.UTC)} // five minutes into the bubble
	inBubble(t, 1, CutterOptions{Store: late, Age: 2 * time.Minute, Delay: time.Minute}, func(w *cutting) {
		w.objects = store
		w.after(10 * time.Minute)
		if k := w.views[1].Cuts(); k.Newest == 0 || k.Newest != w.newest().Number {
			t.Errorf("the brokers are told %+v", k)
		}
	})
}

// No cut has less than the one before, also when the metadata store was put back.
func TestMetadataGoesBack(t *testing.T) {
	inBubble(t, 2, CutterOptions{Age: 2 * time.Minute, Delay: time.Hour}, func(w *cutting) {
		for _, s := range w.shards {
			s.index = 7
			w.snapshot(s)
		}
		before, err := w.meta.List(w.ctx, "snapshots/")
		w.check(err)
		w.shards[0].index = 9
		newer := w.snapshot(w.shards[0])
		w.after(2 * time.Minute)
		_, err = w.meta.Commit(w.ctx, metadata.Txn{Writes: []metadata.Write{{Key: before.Rows[0].Key, Value: before.Rows[0].Value}, {Key: before.Rows[1].Key, Delete: true}}})
		w.check(err)
		w.topic("later")
		w.after(2 * time.Minute)
		c := w.newest()
		if s, _ := c.Snapshot(1); len(c.Rows) != 2 || len(c.Snapshots) != 2 || s.Object != newer {
			t.Errorf("found %+v", c)
		}
	})
}

// A named snapshot that has gone is stored anew.
func TestLostSnapshot(t *testing.T) {
	inBubble(t, 1, CutterOptions{Age: 2 * time.Minute, Delay: time.Minute}, func(w *cutting) {
		w.shards[0].index = 7
		name := w.snapshot(w.shards[0])
		w.after(5 * time.Minute)
		_, err := w.objects.Delete(w.ctx, []string{format.ObjectKey("c", name.Key())})
		w.check(err)
		w.after(sweepEvery + 2*time.Minute)
		if k := w.views[0].Cuts(); !k.Shards[1].Lost {
			t.Fatalf("the brokers are told %+v", k)
		}
		a := New(Options{CutterOptions: CutterOptions{View: w.views[0], Age: 2 * time.Minute}})
		a.last[1] = attempt{}
		if !a.due(Shard{ID: 1, Applied: 7}) {
			t.Error("it is not stored anew")
		}
		w.snapshot(w.shards[0])
		w.after(2 * time.Minute)
		if k := w.views[0].Cuts(); k.Shards[1].Lost {
			t.Errorf("still: %+v", k)
		}
	})
}

// flaky is a store of which some requests take minutes, and some fail, after they were
// carried out or before.
type flaky struct {
	object.Store
	mu sync.Mutex
	r  *rand.Rand
}

func (f *flaky) fails() error {
	f.mu.Lock()
	slow, fails := f.r.IntN(8) == 0, f.r.IntN(8) == 0
	wait := time.Duration(f.r.IntN(4*60)) * time.Second
	f.mu.Unlock()
	if slow {
		pass(wait)
	}
	if fails {
		return object.NewError("test", "", object.ErrUnavailable, nil)
	}
	return nil
}

// Put implements object.Store.
func (f *flaky) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	if err := f.fails(); err != nil {
		return err
	}
	return errors.Join(f.Store.Put(ctx, key, body, o), f.fails())
}

// Delete implements object.Store.
func (f *flaky) Delete(ctx context.Context, keys []string) (map[string]error, error) {
	if err := f.fails(); err != nil {
		return nil, err
	}
	failed, err := f.Store.Delete(ctx, keys)
	return failed, errors.Join(err, f.fails())
}

// live lets the shards go on for hours, while the office changes hands and requests fail:
// objects are made and given up, and deleted as bound says. It returns what a cut lacked.
func live(t *testing.T, seed uint64, bound func(w *cutting, id metadata.ShardID) uint64) (lacks []string, deleted int) {
	r := rand.New(rand.NewPCG(seed, 1))
	store := memory.New(memory.Options{})
	inBubble(t, 3, CutterOptions{Store: &flaky{Store: store, r: rand.New(rand.NewPCG(seed, 2))}, Age: 4 * time.Minute, Delay: 3 * time.Minute, Window: 20 * time.Minute}, func(w *cutting) {
		w.objects = store
		for step := 0; step < 300 && lacks == nil; step++ {
			s := w.shards[r.IntN(len(w.shards))]
			s.index++
			switch r.IntN(8) {
			case 0, 1:
				w.snapshot(s)
			case 2:
				w.elect(r.IntN(2))
			case 3, 4:
				if at := slices.IndexFunc(s.objects, func(o modelObject) bool { return o.till == 0 }); at >= 0 {
					s.objects[at].till = s.index
				}
			default:
				key := fmt.Sprintf("c/object/%d-%d", s.id, s.index)
				w.put(key)
				s.objects = append(s.objects, modelObject{key: key, from: s.index})
			}
			w.after(time.Duration(r.IntN(60)) * time.Second)
			for _, s := range w.shards {
				for i, o := range s.objects {
					if o.till != 0 && !o.gone && o.till <= bound(w, s.id) {
						_, err := w.objects.Delete(w.ctx, []string{o.key})
						w.check(err)
						s.objects[i].gone = true
						deleted++
					}
				}
			}
			lacks = w.broken()
		}
	})
	return lacks, deleted
}

// What a listed cut refers to is there, whoever has the office and whatever fails; and
// things are deleted all the same. Deleting by the newest snapshot alone, or by the newest
// cut, would be found.
func TestCutsAreWhole(t *testing.T) {
	deleted := 0
	for seed := range uint64(12) {
		lacks, n := live(t, seed, func(w *cutting, id metadata.ShardID) uint64 { return w.views[1].Cuts().Shards[id].Kept })
		if lacks != nil {
			t.Fatalf("seed %d: %v", seed, lacks)
		}
		deleted += n
	}
	if deleted == 0 {
		t.Error("nothing was ever deleted")
	}
	for what, bound := range map[string]func(w *cutting, id metadata.ShardID) uint64{
		"the newest snapshot": func(w *cutting, id metadata.ShardID) uint64 { p, _ := w.views[1].SnapshotPointer(id); return p.Index },
		"the newest cut":      func(w *cutting, id metadata.ShardID) uint64 { return w.views[1].Cuts().Shards[id].Newest },
	} {
		found := false
		for seed := uint64(0); seed < 20 && !found; seed++ {
			lacks, _ := live(t, seed, bound)
			found = lacks != nil
		}
		if !found {
			t.Errorf("deleting by %s is not found", what)
		}
	}
}

// Another broker may reach the store. That old cuts cannot be removed is no reason to ask it.
func TestWhoCannotWriteCutsGivesWay(t *testing.T) {
	var asked atomic.Bool
	store := faulty.New(memory.New(memory.Options{}), 1)
	inBubble(t, 1, CutterOptions{Store: store, Age: 2 * time.Second, Delay: time.Second, GiveWay: func() { asked.Store(true) }}, func(w *cutting) {
		for _, c := range []struct {
			refused  object.Op
			lasts    time.Duration
			givesWay bool
		}{{object.OpList, giveWayAfter / 2, false}, {object.OpDelete, 5 * Alive, false}, {object.OpPut, Alive + 2*giveWayAfter, true}} {
			store.SetHook(func(op faulty.Op) error {
				if op.Kind == c.refused {
					return faulty.ErrSlowDown
				}
				return nil
			})
			if w.after(c.lasts); asked.Load() != c.givesWay {
				t.Errorf("%+v: found %v", c, asked.Load())
			}
		}
	})
}

// Each new holder of the office first reads all cuts. If it gave way in the middle of that,
// a store that throttles everybody would never get another one.
func TestWhoGetsOnWithTheCutsKeepsTheOffice(t *testing.T) {
	var asked atomic.Bool
	store := faulty.New(memory.New(memory.Options{}), 1)
	inBubble(t, 1, CutterOptions{Store: store, Age: 2 * Alive, Delay: time.Hour, GiveWay: func() { asked.Store(true) }}, func(w *cutting) {
		w.after(15 * Alive)
		var reads atomic.Int64
		store.SetHook(func(op faulty.Op) error {
			if op.Kind == object.OpGet && reads.Add(1)%5 == 0 {
				return faulty.ErrSlowDown
			}
			return nil
		})
		w.elect(1)
		w.after(5 * Alive)
		if found := w.cutters[1].Stats(); asked.Load() || found.Written == 0 || found.Failures < 2 {
			t.Errorf("expected a cut after some failures, found %+v; gave way: %v", found, asked.Load())
		}
	})
}
