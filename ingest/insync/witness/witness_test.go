package witness

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"testing"
	"time"

	"thermocline/ingest/insync"
	"thermocline/ingest/replica"
	"thermocline/metadata"
	rows "thermocline/metadata/memory"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/wal"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
	"thermocline/wal/transport"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

type directory struct {
	copied bool
	token  string
}

func (d *directory) Copied() bool                    { return d.copied }
func (d *directory) Adopt() error                    { d.copied = false; return nil }
func (d *directory) StopToken() string               { return d.token }
func (d *directory) SetStopToken(token string) error { d.token = token; return nil }

// cluster is one shard on the replicas 1, 2 and 3, none of which can reach another. Its policy counts as strict.
type cluster struct {
	t     *testing.T
	view  *metadata.View
	store object.Store
	known chan struct{}
}

func newCluster(t *testing.T, inSync ...metadata.ReplicaID) *cluster {
	meta := rows.New()
	_, err := metadata.CreateShards(t.Context(), meta, metadata.Guard{Key: "none"}, []metadata.Shard{
		{ID: 1, Home: 1, Replicas: []metadata.Replica{{ID: 1, Broker: 1}, {ID: 2, Broker: 2}, {ID: 3, Broker: 3}}},
	})
	must(t, err)
	c := &cluster{t: t, store: memory.New(memory.Options{}), known: make(chan struct{})}
	close(c.known)
	c.view, err = metadata.OpenView(t.Context(), meta, metadata.ViewOptions{})
	must(t, err)
	t.Cleanup(c.view.Close)
	must(t, insync.Ledger{Store: c.store, Cluster: "c", Shard: 1}.Write(t.Context(), insync.Record{Name: insync.Name{Term: 2, Number: 1}, Members: inSync, Binding: true}))
	return c
}

func logTo(index uint64) *wal.RecoveredShard {
	return &wal.RecoveredShard{Hard: wal.HardState{Term: 2}, Snapshot: wal.SnapshotPointer{Index: index, Term: 2, Trimmed: index, TrimmedTerm: 2}}
}

// start starts a broker whose log ends at an index.
func (c *cluster) start(id int, dir *directory, end uint64) *Witness {
	w := New(Options{
		Cluster: "c", Broker: metadata.BrokerID(id), Replica: metadata.ReplicaID(id), View: c.view, Store: c.store, StoreKnown: c.known,
		Directory: dir, Recovered: map[wal.ShardID]*wal.RecoveredShard{1: logTo(end)}, Replicas: func() []*replica.Replica { return nil },
		Logger: slog.New(slog.DiscardHandler),
	})
	w.machine.layout = func(id metadata.ShardID) ([]metadata.ReplicaID, bool) {
		replicas, _ := w.layout(id)
		return replicas, true
	}
	w.Start(c.t.Context(), transport.Options{Replica: uint64(id), Members: func(uint64) (transport.Member, bool) { return transport.Member{}, false }})
	return w
}

func TestWhoAbstainsAndWhoVouches(t *testing.T) {
	type peer struct {
		id     int
		copied bool
	}
	for name, x := range map[string]struct {
		inSync                      []metadata.ReplicaID
		copied, stopped, away, held bool
		heard                       []peer
	}{
		"a crash, all in sync":                   {inSync: []metadata.ReplicaID{1, 2, 3}},
		"a crash of the one that lags":           {inSync: []metadata.ReplicaID{2, 3}},
		"a crash, and one lags":                  {inSync: []metadata.ReplicaID{1, 2}, held: true},
		"the same, heard by the one that lags":   {inSync: []metadata.ReplicaID{1, 2}, heard: []peer{{id: 3}}, held: true},
		"the same, heard by its fellow":          {inSync: []metadata.ReplicaID{1, 2}, heard: []peer{{id: 2}}},
		"the same while the store is away":       {inSync: []metadata.ReplicaID{1, 2}, away: true},
		"a clean stop, and one lags":             {inSync: []metadata.ReplicaID{1, 2}, stopped: true},
		"a copy":                                 {inSync: []metadata.ReplicaID{1, 2, 3}, copied: true, held: true},
		"a copy beside an original":              {inSync: []metadata.ReplicaID{1, 2, 3}, copied: true, heard: []peer{{id: 2}}},
		"a copy beside another":                  {inSync: []metadata.ReplicaID{1, 2, 3}, copied: true, heard: []peer{{2, true}}, held: true},
		"three copies while the store is away":   {copied: true, away: true, heard: []peer{{2, true}, {3, true}}},
		"a copy that was taken after a last run": {inSync: []metadata.ReplicaID{1, 2, 3}, copied: true, stopped: true},
	} {
		t.Run(name, func(t *testing.T) {
			c, dir := newCluster(t, x.inSync...), &directory{}
			if x.stopped {
				before := c.start(1, dir, 5)
				before.machine.Observe(1, Observation{CaughtUp: true})
				before.tick(t.Context(), 0)
				before.Close()
			}
			if dir.copied = x.copied; x.away {
				c.known = nil
			}
			w := c.start(1, dir, 5)
			for _, p := range x.heard {
				request := c.start(p.id, &directory{copied: p.copied}, 7).message(t.Context())
				if _, ok := w.Respond(t.Context(), uint64(p.id), request); !ok {
					t.Fatal("the request is not understood")
				}
			}
			doubt := w.Doubt(1)
			if doubt.Abstain != x.held || len(x.heard) > 0 && doubt.End.Index != 7 {
				t.Errorf("expected it to abstain: %v, and to know its peer's end; found %+v", x.held, doubt)
			}

			w.tick(t.Context(), 0)
			if dir.copied != (x.copied && !x.stopped) {
				t.Errorf("before it has caught up, the directory is a copy: %v", dir.copied)
			}

			w.machine.Observe(1, Observation{CaughtUp: true})
			w.tick(t.Context(), 0)
			if dir.copied || w.Doubt(1).Abstain {
				t.Errorf("after it has caught up, the directory is a copy: %v, and its doubt is %+v", dir.copied, w.Doubt(1))
			}
		})
	}
}

// A copy from a clean stop is current only until the broker has run again.
func TestARunVoidsTheStopToken(t *testing.T) {
	c, dir := newCluster(t, 1, 2, 3), &directory{}
	w := c.start(1, dir, 5)
	w.tick(t.Context(), 0)
	w.Close()
	older := &directory{copied: true, token: dir.token}
	must(t, c.start(1, dir, 5).write(t.Context(), ""))
	if older.token == "" || !c.start(1, older, 5).Doubt(1).Abstain {
		t.Errorf("the copy with the token %q votes", older.token)
	}
}

func TestProgressIsNeverTakenBack(t *testing.T) {
	c := newCluster(t, 1, 2, 3)
	for _, end := range []uint64{9, 5} {
		must(t, c.start(1, &directory{}, end).write(t.Context(), ""))
	}
	damaged := bytes.Replace(progress{Shards: positions{1: {Index: 10, Term: 2}}}.encode(), []byte("10"), []byte("99"), 1)
	must(t, c.store.Put(t.Context(), key("c", 2), bytes.NewReader(damaged), object.PutOptions{CRC32C: object.CRC32C(damaged)}))
	most := uint64(0)
	for _, p := range c.start(3, &directory{}, 1).Committed(1) {
		most = max(most, p.Index)
	}
	if most != 9 {
		t.Errorf("expected index 9, found %d", most)
	}
}

func TestARestartKeepsTheChecksumOfATrimmedEntry(t *testing.T) {
	c := newCluster(t, 1, 2, 3)
	must(t, write(t.Context(), c.store, key("c", 1), progress{Broker: 1, Shards: positions{1: {Index: 9, Term: 2, Checksum: 7}}}))

	for _, step := range []struct{ end, checksum uint32 }{{9, 7}, {10, 0}} {
		must(t, c.start(1, &directory{}, uint64(step.end)).write(t.Context(), ""))
		stored, err := read(t.Context(), c.store, key("c", 1))
		if must(t, err); stored.Shards[1].Checksum != step.checksum {
			t.Errorf("at index %d: expected the checksum %d, found %+v", step.end, step.checksum, stored.Shards[1])
		}
	}
}

func TestNothingIsUploadedBeforeTheStoreIsRead(t *testing.T) {
	c := newCluster(t, 1, 2, 3)
	c.known = make(chan struct{})
	w := c.start(1, &directory{}, 5)
	if closed(w.checked) {
		t.Fatal("the store is away, and counts as read")
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	done := make(chan struct{})
	go func() { w.Run(ctx); close(done) }()
	close(c.known)
	if !w.Wait(ctx) {
		t.Error("the store is back, and is not read")
	}
	cancel()
	<-done
}

func TestEtcdOfAFormerGenerationDoesNotCount(t *testing.T) {
	store := memory.New(memory.Options{})
	must(t, write(t.Context(), store, key("c", 2), progress{Etcd: etcdPosition{"e", 7, "m"}}))
	for _, want := range []uint64{7, 0} {
		stored, err := Read(t.Context(), store, "c")
		must(t, err)
		if stored.Etcd("e") != want || stored.Etcd("another") != 0 || stored.Etcd("e", "m") != 0 {
			t.Errorf("expected index %d, found %d", want, stored.Etcd("e"))
		}
		if stored.Reformed(1) || stored.Reformed(2) != (want == 0) {
			t.Errorf("expected only broker 2 to be left out, and only afterwards")
		}
		must(t, stored.ResetEtcd(t.Context(), store, "c", 1))
	}
}

// The newest segment begins inside the log and ends beyond it.
func TestUploaded(t *testing.T) {
	store := memory.New(memory.Options{})
	for _, info := range []format.SegmentInfo{{Term: 2, FirstIndex: 6, LastIndex: 8}, {Term: shard.FirstTerm(1), FirstIndex: 50, LastIndex: 60}} {
		var b bytes.Buffer
		info.Cluster, info.Shard = "c", 1
		w, err := format.NewWriter(&b, info)
		must(t, err)
		must(t, w.BeginPartition(1, format.Key{}, "t"))
		must(t, w.Add(batch.NewBuilder(batch.BuilderOptions{}).Add(1, nil, nil).Build()))
		_, err = w.Finish()
		must(t, err)
		name := format.Name{Kind: format.KindSegment, Shard: 1, Term: info.Term, Number: info.FirstIndex}
		must(t, store.Put(t.Context(), format.ObjectKey("c", name.Key()), bytes.NewReader(b.Bytes()), object.PutOptions{CRC32C: object.CRC32C(b.Bytes())}))
	}
	if p, err := Uploaded(t.Context(), store, "c", 1, logTo(5)); err != nil || p.Index != 8 || p.Term != 2 {
		t.Errorf("expected index 8 of term 2, found %+v, %v", p, err)
	}
}

func TestThrottle(t *testing.T) {
	for degraded, every := range map[bool]time.Duration{false: writeEvery, true: degradedEvery} {
		var pace throttle
		writes, began := 0, time.Now()
		for now := began; now.Sub(began) < time.Hour; now = now.Add(pollEvery) {
			if pace.allows(now, degraded) {
				writes++
			}
		}
		if least := int(time.Hour / every); writes < least || writes > least*6/5+writeBurst {
			t.Errorf("degraded %v: expected about %d writes in an hour, found %d", degraded, least, writes)
		}
	}
}

// unlistable is a store whose listings fail.
type unlistable struct{ object.Store }

func (unlistable) List(context.Context, string, string, func(object.Info) bool) error {
	return object.ErrUnavailable
}

func TestFailedReadOfTheStoreDoesNotCount(t *testing.T) {
	c := newCluster(t, 1, 2, 3)
	c.store = unlistable{c.store}
	if closed(c.start(1, &directory{}, 5).checked) {
		t.Error("the store has failed, and counts as read")
	}
}

func TestRestartDoesNotEndTheDoubtOfACopy(t *testing.T) {
	c, dir := newCluster(t, 1, 2, 3), &directory{copied: true}
	w := c.start(1, dir, 5)
	w.tick(t.Context(), 0)
	w.Close()
	if !c.start(1, dir, 5).Doubt(1).Abstain {
		t.Error("the copy votes after a restart, though no peer has vouched for it")
	}
}

// A checksum that differs takes a replica out of service, and the peer may be the one that has diverged.
func TestPeerTellsItsIndexButNoChecksum(t *testing.T) {
	w := newCluster(t, 1, 2, 3).start(1, &directory{}, 5)
	w.note(2, progress{Shards: positions{1: {Index: 7, Term: 2, Checksum: 9}}})
	if known := w.Committed(1); !slices.Contains(known, shard.Position{Index: 7, Term: 2}) {
		t.Errorf("expected index 7 of term 2 without a checksum, found %+v", known)
	}
}
