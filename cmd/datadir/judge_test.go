package datadir

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/memory"
)

// world is a cluster of three brokers, without any process: 2 and 3 are there, and
// broker 1 is a data directory that belongs to replica 11.
type world struct {
	*Dir
	store metadata.Store
	view  *metadata.View
}

const self, former = metadata.ReplicaID(11), metadata.ReplicaID(99)

// newWorld makes the cluster with a shard for each list of replicas, on brokers 1 to 3.
func newWorld(t *testing.T, shards ...[3]metadata.ReplicaID) *world {
	t.Helper()
	store, ctx := memory.New(), t.Context()
	var rows []metadata.Shard
	for i, members := range shards {
		row := metadata.Shard{ID: metadata.ShardID(i + 1), Home: 1}
		for b, id := range members {
			row.Replicas = append(row.Replicas, metadata.Replica{ID: id, Broker: metadata.BrokerID(b + 1)})
		}
		rows = append(rows, row)
	}
	for id := metadata.BrokerID(2); id <= 3; id++ {
		r, err := metadata.Register(ctx, store, metadata.RegisterOptions{Broker: metadata.Broker{ID: id, Replica: metadata.ReplicaID(10 + id), KafkaHost: "h", KafkaPort: int32(id), PeerAddr: fmt.Sprint("peer-", id)}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = r.Close(context.Background()) })
		if id == 2 {
			fence, err := metadata.Campaign(ctx, store, id, r.Lease())
			if err == nil {
				_, err = metadata.CreateShards(ctx, store, fence, rows)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	view, err := metadata.OpenView(ctx, store, metadata.ViewOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(view.Close)
	d, err := Open(Options{Path: t.TempDir(), Node: 1, MaxBytes: 64 << 20, FileBytes: 4 << 20, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.Close() })
	d.replica, d.id.Replica = self, fmt.Sprintf("%016x", uint64(self))
	d.up = func(context.Context, string) bool { return true }
	d.view, d.store = view, store
	return &world{d, store, view}
}

// A log that was away at the last start is used again while the shards still count on
// it. Once one of them has the replica that came in its place, both cannot go on: the
// former one would vote where it was replaced.
func TestAFormerLogComesBackUnlessItWasReplaced(t *testing.T) {
	back := newWorld(t, [3]metadata.ReplicaID{former, 12, 13}, [3]metadata.ReplicaID{former, 12, 13})
	if err := back.formerLog(t.Context(), former, nil); err != nil || back.Replica() != former {
		t.Errorf("nobody has taken the log's place, and the directory goes on as %s (%v)", back.Replica(), err)
	}
	half := newWorld(t, [3]metadata.ReplicaID{former, 12, 13}, [3]metadata.ReplicaID{self, 12, 13})
	if err := half.formerLog(t.Context(), former, nil); err != nil {
		t.Fatal(err)
	}
	if r := half.Replica(); r == former || r == self {
		t.Errorf("expected a new replica where shard 2 has replaced %s, found %s", former, r)
	}
	if _, err := os.Stat(filepath.Join(half.o.Path, damagedDir)); err != nil {
		t.Errorf("the former log is not put aside: %v", err)
	}
}

// Who was allowed to give its log up, and then finds that the others do not suffice,
// gives the permission back: another broker may need it.
func TestAPermissionThatIsNotUsedIsReturned(t *testing.T) {
	w := newWorld(t, [3]metadata.ReplicaID{self, 12, 13})
	looks := 0
	w.up = func(context.Context, string) bool { looks++; return looks <= 2 } // the others go right after the first look
	if err := w.mayGiveUp(t.Context(), time.Nanosecond, self); err == nil || !strings.Contains(err.Error(), "needs a majority") {
		t.Fatalf("expected that this replica is needed, found %v", err)
	}
	if looks <= 2 {
		t.Fatal("nobody looked again with the permission in hand")
	}
	if _, err := metadata.AllowAside(t.Context(), w.store, 3, 13); err != nil {
		t.Errorf("another broker does not get the permission: %v", err)
	}
}

// A log that is put aside on its own volume: what an attempt that was cut short has
// moved is kept, what was put aside before goes.
func TestSetAsideGoesOn(t *testing.T) {
	home, volume := t.TempDir(), t.TempDir()
	where, inside := filepath.Join(home, LogDir), filepath.Join(volume, damagedDir)
	write := func(path string) {
		t.Helper()
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	write(filepath.Join(inside+".moving", "a"))
	write(filepath.Join(inside, "old"))
	write(filepath.Join(volume, "b"))
	if err := errors.Join(os.Symlink(volume, where), setAside(where, filepath.Join(home, damagedDir), errors.New("a bit was flipped"))); err != nil {
		t.Fatal(err)
	}
	for dir, want := range map[string]string{volume: "[" + damagedDir + "]", inside: "[a b " + damagedMark + "]", home: "[" + LogDir + "]"} {
		entries, err := os.ReadDir(dir)
		names := []string{}
		for _, e := range entries {
			names = append(names, e.Name())
		}
		if got := fmt.Sprint(names); err != nil || got != want {
			t.Errorf("%s holds %s (%v), expected %s", dir, got, err, want)
		}
	}
}

// TestDamageOfManyIsForTheOperator: nothing is put aside while the others are
// not a majority.
func TestDamageOfManyIsForTheOperator(t *testing.T) {
	three := &metadata.Shard{ID: 1, Replicas: []metadata.Replica{{ID: 11, Broker: 1}, {ID: 12, Broker: 2}, {ID: 13, Broker: 3}}}
	for _, c := range []struct {
		alive   []int // brokers with the replica that the row names
		strange bool  // broker 2 is another replica by now
		silent  bool  // broker 2 has a lease, and does not answer
		ok      bool
	}{
		{[]int{1, 2}, false, false, true}, {[]int{1}, false, false, false}, {nil, false, false, false},
		{[]int{1, 2}, true, false, false}, {[]int{1, 2}, false, true, false},
	} {
		var brokers []*metadata.Broker
		for _, id := range c.alive {
			b := &metadata.Broker{ID: metadata.BrokerID(id), Replica: metadata.ReplicaID(10 + id), Alive: true}
			if c.strange && id == 2 {
				b.Replica = 99
			}
			brokers = append(brokers, b)
		}
		err := othersSuffice(metadata.NewCluster(metadata.ClusterInfo{}, brokers, []*metadata.Shard{three}, nil),
			func(b *metadata.Broker) bool { return b.ID != 2 || !c.silent }, 13)
		if (err == nil) != c.ok {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// A directory knows by itself that it had a log. Without it, it is another replica's, also
// where the metadata know of no leader yet, or do not count it among a shard's replicas.
func TestALostLogIsMissedWithoutTheMetadata(t *testing.T) {
	for name, member := range map[string]metadata.ReplicaID{"no leader is known": self, "not a member yet": former} {
		w := newWorld(t, [3]metadata.ReplicaID{member, 12, 13})
		if err := w.Judge(t.Context(), w.view, w.store); err != nil || w.Replica() != self {
			t.Fatalf("%s: the first start goes on as %s (%v)", name, w.Replica(), err)
		}
		if err := errors.Join(w.Close(), os.RemoveAll(filepath.Join(w.o.Path, LogDir))); err != nil {
			t.Fatal(err)
		}
		again, err := Open(w.o)
		if err != nil || again.Replica() != self {
			t.Fatalf("%s: the directory is not known again: %v", name, err)
		}
		if err := errors.Join(again.Judge(t.Context(), w.view, w.store), again.Close()); err != nil || again.Replica() == self {
			t.Errorf("%s: without its log it goes on as %s (%v)", name, again.Replica(), err)
		}
	}
}

// Nor does it take a log whose files were deleted for one that has had no shard yet.
func TestDeletedFilesAreMissedWithoutTheMetadata(t *testing.T) {
	w := newWorld(t, [3]metadata.ReplicaID{self, 12, 13})
	if err := errors.Join(w.Judge(t.Context(), w.view, w.store), w.Close()); err != nil {
		t.Fatal(err)
	}
	restart := func() metadata.ReplicaID {
		d, err := Open(w.o)
		if err == nil {
			err = errors.Join(d.Judge(t.Context(), w.view, w.store), d.Close())
		}
		if err != nil {
			t.Fatal(err)
		}
		return d.Replica()
	}
	for range 3 {
		if got := restart(); got != self {
			t.Fatalf("with its log it goes on as %s", got)
		}
	}
	files, _ := filepath.Glob(filepath.Join(w.o.Path, LogDir, "*.log"))
	for _, f := range files {
		if err := os.Remove(f); err != nil {
			t.Fatal(err)
		}
	}
	if renewed := restart(); renewed == self || restart() != renewed {
		t.Errorf("without its files it goes on as %s, or is renewed at each start", renewed)
	}
}

// A directory that has lost identity.json puts a former log aside under that log's own name:
// with the new one's, a start after a crash in between would take it for its own.
func TestAFormerLogKeepsItsName(t *testing.T) {
	w := newWorld(t, [3]metadata.ReplicaID{77, 12, 13})
	name := fmt.Sprintf("%016x\n", uint64(former))
	if err := os.WriteFile(filepath.Join(w.o.Path, LogDir, ownerFile), []byte(name), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := w.formerLog(t.Context(), former, nil); err != nil {
		t.Fatal(err)
	}
	if found, err := os.ReadFile(filepath.Join(w.o.Path, damagedDir, ownerFile)); err != nil || string(found) != name {
		t.Errorf("expected the log of %q, found that of %q (%v)", name, found, err)
	}
}
