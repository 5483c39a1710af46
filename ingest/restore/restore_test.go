package restore

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/ingest/archive"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

func quiet() *slog.Logger { return slog.New(slog.DiscardHandler) }

func TestLongest(t *testing.T) {
	of := func(name string, first, last uint64) segment {
		return segment{key: name, info: format.SegmentInfo{FirstIndex: first, LastIndex: last}}
	}
	for name, tt := range map[string]struct {
		list []segment
		want string
	}{
		"nothing":                       {nil, ""},
		"in a row":                      {[]segment{of("b", 20, 29), of("a", 10, 19)}, "ab"},
		"behind a gap":                  {[]segment{of("a", 10, 19), of("c", 21, 30)}, "a"},
		"not from the beginning":        {[]segment{of("b", 20, 29)}, ""},
		"twice, the shorter goes on":    {[]segment{of("x", 10, 25), of("a", 10, 19), of("b", 20, 29)}, "ab"},
		"twice, the longer goes on":     {[]segment{of("x", 10, 14), of("a", 10, 19), of("b", 20, 29)}, "ab"},
		"twice, neither goes on":        {[]segment{of("x", 10, 14), of("a", 10, 19)}, "a"},
		"another leader's other pieces": {[]segment{of("a", 10, 19), of("x", 10, 12), of("y", 13, 16), of("b", 20, 29), of("z", 17, 40)}, "xyz"},
	} {
		t.Run(name, func(t *testing.T) {
			found := ""
			for _, s := range longest(tt.list, 10) {
				found += s.key
			}
			if found != tt.want {
				t.Errorf("expected %q, found %q", tt.want, found)
			}
		})
	}
}

// What was uploaded after the snapshots is found, whoever did it and whether it was
// committed; what was not is named.
func TestLook(t *testing.T) {
	f := newFormer(t)
	kept := f.topic("kept", 1)
	f.write(kept, 0, 2)
	f.upload(1, true, false)
	f.write(kept, 2, 1) // shard 2 has uploaded nothing yet
	f.cut()
	if got := ends(t, looked(t, f.store, time.Time{}), f.store); !maps.Equal(got, map[string][2]int64{"kept/0": {2, 1}, "kept/1": {0, 3}}) {
		t.Fatalf("after the cut: %v", got)
	}
	damaged := f.upload(1, false, false)
	f.put(damaged, []byte("no segment, but long enough to have a footer: "+strings.Repeat("x", 300)))
	f.upload(1, false, true) // merged: it may lack partitions
	f.upload(2, true, false)
	made := f.topic("made", 2)
	f.write(made, 0, 4)
	f.upload(2, false, false) // its leader was lost before the commit
	p := looked(t, f.store, time.Time{})
	if got := ends(t, p, f.store); !maps.Equal(got, map[string][2]int64{"kept/0": {2, 1}, "kept/1": {3, 0}, "made/0": {0, 0}, "made/1": {4, 0}}) {
		t.Fatalf("with later segments: %v", got)
	}
	if len(p.Topics) != 2 || p.Topics[1].ID != made.ID || p.Topics[1].Shards[1] != 2 {
		t.Errorf("a topic that was made after the cut: %+v", p.Topics)
	}
	if config := p.Topics[1].Config; config["retention.ms"] != "-1" || config["retention.bytes"] != "-1" || config["cleanup.policy"] != "delete" {
		t.Errorf("expected a topic of unknown settings to keep everything, found %v", config)
	}
	if copied := p.foundAsCopied(); len(copied) != 1 || copied[0].Config != nil {
		t.Errorf("expected that those settings do not count as the old site's, found %+v", copied)
	}
	f.upload(1, true, false)
	if got := ends(t, looked(t, f.store, time.Time{}), f.store); !maps.Equal(got, map[string][2]int64{"kept/0": {3, 0}, "kept/1": {3, 0}, "made/0": {4, 0}, "made/1": {4, 0}}) {
		t.Fatalf("with all: %v", got)
	}
}

// A shard that has no snapshot yet comes back out of its segments alone.
func TestLookWithoutSnapshots(t *testing.T) {
	f := newFormer(t)
	f.bare = map[uint32]bool{1: true, 2: true}
	f.cut()
	kept := f.topic("kept", 1)
	for i := range 3 {
		f.write(kept, int32(i), 1)
		f.upload(1, true, false)
		if i == 1 {
			f.bare[2] = false
			f.cut()
		}
	}
	if got := ends(t, looked(t, f.store, time.Time{}), f.store); !maps.Equal(got, map[string][2]int64{"kept/0": {3, 0}, "kept/1": {0, 2}}) {
		t.Fatalf("found %v", got)
	}
}

// Damage to the newest cut, or to a snapshot that it names, costs nothing while there is
// an older one.
func TestLookPastDamage(t *testing.T) {
	f := newFormer(t)
	kept := f.topic("kept", 1)
	for i := range 3 {
		f.write(kept, int32(i), 1)
		f.upload(1, true, false)
		f.upload(2, true, false)
		f.cut()
	}
	newest := looked(t, f.store, time.Time{}).Cut
	f.put(strings.TrimPrefix(format.CutKey(cluster, 3), cluster+"/"), []byte("damaged"))
	second := looked(t, f.store, time.Time{})
	if second.Cut.Number != 2 || newest.Number != 3 {
		t.Fatalf("expected cut 2 after 3, found %d after %d", second.Cut.Number, newest.Number)
	}
	f.put(second.Cut.Snapshots[0].Object.Key(), []byte("damaged"))
	p := looked(t, f.store, time.Time{})
	if got := ends(t, p, f.store); !maps.Equal(got, map[string][2]int64{"kept/0": {3, 0}, "kept/1": {3, 0}}) {
		t.Fatalf("found %v", got)
	}
	if err := p.Carry(t.Context(), Options{Store: f.store, Say: t.Logf}, 0); err != nil {
		t.Fatal(err)
	}
}

// A topic that was made after the cut has its partitions where their records are,
// whichever shard is looked at first.
func TestPartitionsStayInTheirShards(t *testing.T) {
	f := newFormer(t)
	f.write(f.topic("kept", 1), 0, 1)
	f.cut()
	turned, err := metadata.CreateTopic(t.Context(), f.meta, metadata.Topic{Name: "turned", ID: metadata.TopicID{2}, Shards: []metadata.ShardID{2, 1}, Created: time.UnixMilli(7)})
	f.must(err)
	for i, s := range turned.Shards {
		f.do(uint32(s), &partition.CreatePartition{Key: partition.Key{Topic: turned.ID, Partition: int32(i)}, Name: turned.Name})
	}
	f.write(turned, 0, 2)
	f.upload(1, true, false)
	f.upload(2, true, false)
	p := looked(t, f.store, time.Time{})
	if got := p.Topics[1]; got.ID != turned.ID || !slices.Equal(got.Shards, turned.Shards) {
		t.Errorf("expected partitions in shards %v, found %+v", turned.Shards, got)
	}
	if got := ends(t, p, f.store); got["turned/0"] != [2]int64{2, 0} || got["turned/1"] != [2]int64{2, 0} {
		t.Errorf("found %v", got)
	}
}

// An older cut brings back what was deleted since, and not what was made since.
func TestLookBack(t *testing.T) {
	f := newFormer(t)
	first := f.topic("first", 1)
	f.write(first, 0, 2)
	f.upload(1, true, false)
	f.upload(2, true, false)
	f.cut()
	then := time.Now()
	for !time.Now().After(then.Add(2 * time.Millisecond)) { // the store's times are of milliseconds
		runtime.Gosched()
	}
	if _, _, err := metadata.DeleteTopic(t.Context(), f.meta, "first", first.ID); err != nil {
		t.Fatal(err)
	}
	second := f.topic("second", 2)
	f.write(second, 0, 2)
	f.upload(1, true, false)
	f.upload(2, true, false)
	f.cut()
	if got := ends(t, looked(t, f.store, time.Time{}), f.store); !maps.Equal(got, map[string][2]int64{"second/0": {2, 0}, "second/1": {2, 0}}) {
		t.Errorf("now: %v", got)
	}
	if got := ends(t, looked(t, f.store, then), f.store); !maps.Equal(got, map[string][2]int64{"first/0": {2, 0}, "first/1": {2, 0}}) {
		t.Errorf("then: %v", got)
	}
	_, err := Look(t.Context(), Options{Store: f.store, To: time.UnixMilli(1), Say: t.Logf})
	if !errors.Is(err, ErrNothing) {
		t.Errorf("before the first cut: %v", err)
	}
}

// failing fails the nth request that changes the store, before or after it has taken effect.
type failing struct {
	object.Store
	left atomic.Int64
	late bool
}

// Put implements object.Store.
func (f *failing) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	if f.left.Add(-1) == 0 {
		if f.late {
			_ = f.Store.Put(ctx, key, body, o) // whose answer is lost
		}
		return object.NewError("put", key, object.ErrUnavailable, errors.New("cut off"))
	}
	return f.Store.Put(ctx, key, body, o)
}

// A restore that is cut off anywhere is done again, and makes one cluster.
func TestCarryIsRepeated(t *testing.T) {
	for _, late := range []bool{false, true} {
		for n := 1; ; n++ {
			f := newFormer(t)
			kept := f.topic("kept", 1)
			f.write(kept, 0, 2)
			f.cut()
			f.upload(1, true, false)
			f.upload(2, true, false)
			o := Options{Store: f.store, Say: t.Logf}
			cutOff := &failing{Store: f.store, late: late}
			cutOff.left.Store(int64(n))
			o.Store = cutOff
			err := looked(t, o.Store, time.Time{}).Carry(t.Context(), o, 0)
			if err == nil {
				if n != 4 { // two snapshots and the cut
					t.Fatalf("expected 3 requests that change the store, found %d", n-1)
				}
				break
			}
			o.Store = f.store
			if p := looked(t, f.store, time.Time{}); p.Ready.IsZero() {
				if late && n == 3 {
					t.Fatal("the cut is there, and not seen")
				}
				if err := p.Carry(t.Context(), o, 0); err != nil {
					t.Fatalf("again after request %d: %v", n, err)
				}
			}
			founded(t, f.store, kept)
		}
	}
}

// founded founds the restored cluster by three brokers at once, and checks its shards.
func founded(t *testing.T, store object.Store, kept *metadata.Topic) {
	t.Helper()
	meta := metadatamemory.New()
	infos := make(chan metadata.ClusterInfo, 3)
	for range 3 {
		go func() {
			info, err := Found(t.Context(), store, meta, metadata.ClusterInfo{ID: "another"}, quiet())
			if err != nil {
				t.Error(err)
			}
			infos <- info
		}()
	}
	info := <-infos
	if others := []metadata.ClusterInfo{<-infos, <-infos}; info.ID != cluster || others[0] != info || others[1] != info || info.Restored.Shards != 2 || info.Owner == "former" {
		t.Fatalf("founded %+v and %+v", info, others)
	}
	if _, err := metadata.GetTopic(t.Context(), meta, kept.Name); err != nil {
		t.Error(err)
	}
	rows, err := metadata.ReadArchived(t.Context(), meta)
	if err != nil {
		t.Fatal(err)
	}
	for i, id := range kept.Shards {
		first, err := First(t.Context(), store, info, id, rows.Snapshots[i])
		if err != nil || first.Index <= 1<<lifeBits-1 || first.Term < Above {
			t.Fatalf("shard %d begins with %+v (%v)", id, first, err)
		}
		v, ok := first.State.(*partition.Set).View(partition.Key{Topic: kept.ID, Partition: int32(i)})
		if !ok || v.LogEnd != 2 || v.TieredEnd != 2 {
			t.Errorf("shard %d: %+v", id, v)
		}
		rows.Snapshots[i].Index++ // a leader has stored a later one
		if late, err := First(t.Context(), store, info, id, rows.Snapshots[i]); late.State != nil || err != nil {
			t.Errorf("shard %d: a replica that comes late begins with %+v (%v)", id, late, err)
		}
	}
	err = waits(t, store)
	if !errors.Is(err, marker.ErrOtherStore) || !strings.Contains(err.Error(), "was restored already") {
		t.Errorf("with another metadata store: %v", err)
	}
}

// An empty bucket takes a new cluster, that of a lost one does not.
func TestFound(t *testing.T) {
	ctx, meta, store := t.Context(), metadatamemory.New(), memory.New(memory.Options{})
	proposed := metadata.ClusterInfo{ID: "new", Created: time.UnixMilli(1)}
	for range 2 { // founded, then found
		info, err := Found(ctx, store, meta, proposed, quiet())
		if err != nil || info != proposed {
			t.Fatalf("%+v, %v", info, err)
		}
		proposed.Created = info.Created
	}
	f := newFormer(t)
	for range 2 { // without a cut, and with one
		err := waits(t, f.store)
		if !errors.Is(err, marker.ErrOtherStore) || !strings.Contains(err.Error(), "thermocline restore --config") {
			t.Fatalf("a second cluster in the bucket of a lost one: %v", err)
		}
		f.cut()
	}
}

// A cluster that writes while a restore looks is refused, and so is one that has written
// the next cut.
func TestALivingClusterIsRefused(t *testing.T) {
	f := newFormer(t)
	kept := f.topic("kept", 1)
	f.write(kept, 0, 1)
	f.cut()
	p := looked(t, f.store, time.Time{})
	writes := Options{Store: f.store, Say: func(form string, args ...any) {
		if strings.HasPrefix(form, "the bucket was written to") {
			f.upload(1, false, false)
		}
	}}
	if err := p.Carry(t.Context(), writes, time.Minute); !errors.Is(err, ErrLives) || !strings.Contains(err.Error(), "/segments/1/") {
		t.Errorf("while it uploads: %v", err)
	}
	f.cut()
	if err := p.Carry(t.Context(), Options{Store: f.store, Say: t.Logf}, 0); !errors.Is(err, ErrLives) {
		t.Errorf("after another cut: %v", err)
	}
}

// A cluster that lives and has nothing to do is refused as well.
func TestAnIdleClusterIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFormer(t)
		f.topic("kept", 1)
		f.cut()
		view, err := metadata.OpenView(t.Context(), f.meta, metadata.ViewOptions{})
		f.must(err)
		defer view.Close()
		_, err = metadata.Campaign(t.Context(), f.meta, 1, 0)
		f.must(err)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			archive.NewCutter(archive.CutterOptions{
				Store: f.store, Metadata: f.meta, View: view, Office: func() bool { return true }, Age: 2 * time.Minute, Delay: time.Hour, Logger: quiet(),
			}).Run(ctx)
			close(done)
		}()
		for range 20 {
			<-time.After(77 * time.Second)
			err := looked(t, f.store, time.Time{}).Carry(t.Context(), Options{Store: f.store, Say: t.Logf}, Quiet)
			if !errors.Is(err, ErrLives) {
				t.Fatalf("the bucket of a living cluster was taken over: %v", err)
			}
		}
		cancel()
		<-done
	})
}

// Each restore begins above all lives before it, from whichever cut it is.
func TestLivesNeverMeet(t *testing.T) {
	f := newFormer(t)
	kept := f.topic("kept", 1)
	f.write(kept, 0, 1)
	f.cut()
	o := Options{Store: f.store, Say: t.Logf}
	var terms, indexes []uint64
	for range 3 {
		p := looked(t, f.store, time.Time{})
		terms, indexes = append(terms, p.Shards[0].at.Term), append(indexes, p.Shards[0].at.Index)
		if err := p.Carry(t.Context(), o, 0); err != nil {
			t.Fatal(err)
		}
	}
	if fmt.Sprint(indexes) != fmt.Sprint([]uint64{1 << 32, 2 << 32, 3 << 32}) || !slices.Equal(terms, []uint64{1_000_005, 2_000_005, 3_000_005}) {
		t.Errorf("indexes %x, terms %d", indexes, terms)
	}
}

// TestRequestsDoNotGrowWithPartitions: each takes its time in a store far away.
func TestRequestsDoNotGrowWithPartitions(t *testing.T) {
	const topics = 100
	f := newFormer(t)
	for i := range topics {
		f.write(f.topic(fmt.Sprint("t", i), byte(i+1)), 0, i+1)
	}
	f.upload(1, false, false)
	store := object.NewCounted(f.store)
	later, err := Later(t.Context(), store, cluster, f.shards[1].set.Manifest(), all)
	f.must(err)
	if gets := store.Stats()[object.OpGet].Calls; gets > 3 || len(later[0].Partitions) != topics {
		t.Errorf("%d GETs for a segment of %d partitions", gets, len(later[0].Partitions))
	}
	for _, w := range later[0].Partitions {
		if len(w.Newest) != 1 || int64(w.Newest[0].Last) != w.LastOffset {
			t.Errorf("%s ends at %d, and its producer has written %+v", w.Topic, w.LastOffset, w.Newest)
		}
	}
}

// A snapshot has them. Without its own policy, the topic would no longer be compacted.
func TestATopicThatNoCheckpointHasKeepsTheSettingsThatAreKnown(t *testing.T) {
	known := map[string]string{"cleanup.policy": "compact"}

	if found := knownOrKeepingAll(known); !maps.Equal(found, known) {
		t.Errorf("expected %v, found %v", known, found)
	}
}
