package witness

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"thermocline/ingest/insync"
	"thermocline/ingest/replica"
	"thermocline/metadata"
	"thermocline/tiering/object"
	"thermocline/wal"
	"thermocline/wal/shard"
	"thermocline/wal/sleep"
	"thermocline/wal/transport"
)

const (
	// pollEvery is the pause between looks at the replicas, and the shortest between two writes.
	pollEvery = 250 * time.Millisecond
	// pollDegraded takes its place while an in-sync set lacks a replica.
	pollDegraded = 50 * time.Millisecond
	// writeEvery is the mean pause between writes once writeBurst are used up, and degradedEvery
	// the longest while an in-sync set lacks a replica: then one rollback can lose records.
	writeEvery    = 5 * time.Second
	writeBurst    = 24
	degradedEvery = time.Second
	// storeDeadline bounds what the store adds to a start, and each write.
	storeDeadline = 10 * time.Second
	// lateDeadline bounds a later try at reading the store, which may have much to list.
	lateDeadline = 10 * time.Minute
	// failureLogEvery throttles the log while the store fails.
	failureLogEvery = 10 * time.Minute
)

// Options are a broker, and what it knows at its start.
type Options struct {
	Cluster string
	Broker  metadata.BrokerID
	Replica metadata.ReplicaID
	View    *metadata.View
	Store   object.Store
	// StoreKnown is closed once Store is known to be the cluster's.
	StoreKnown <-chan struct{}
	// Directory is the broker's, which may be nil, and Recovered what its log held.
	Directory Directory
	Recovered map[wal.ShardID]*wal.RecoveredShard
	// Replicas lists those that run.
	Replicas func() []*replica.Replica
	// Etcd is the id of the embedded etcd and its committed index; nil without a member here.
	Etcd func() (cluster string, index uint64)
	// EtcdMember is the id of that member.
	EtcdMember string
	// EtcdNode takes the place of both where the broker may become a member, or cease to be one.
	EtcdNode interface {
		Committed() (cluster, member string, index uint64)
	}
	Logger *slog.Logger
}

// Witness is one broker's part. Call Start before the replicas start, and Run afterwards.
type Witness struct {
	o Options
	// checked is closed once the replicas have been held against the store.
	checked chan struct{}
	peers   transport.Options
	// stopToken is what the directory had at the start.
	stopToken string

	mu      sync.Mutex
	machine *Machine
	// generation is the highest that the store had when it was read.
	generation uint64
	// written is what the broker's progress object was last seen to have.
	written positions
	// adopted tells that the directory was marked as the original.
	adopted bool
}

// New makes a Witness that knows the broker's own log.
func New(o Options) *Witness {
	w := &Witness{o: o, checked: make(chan struct{})}

	copied := false
	if o.Directory != nil {
		copied, w.stopToken = o.Directory.Copied(), o.Directory.StopToken()
	}
	w.machine = NewMachine(o.Replica, o.Recovered, copied, w.layout)

	return w
}

// Committed is all that is known of how far a shard has come.
func (w *Witness) Committed(id metadata.ShardID) []shard.Position {
	w.mu.Lock()
	defer w.mu.Unlock()
	return append(w.machine.Committed(id), w.written[id])
}

// Wait waits until the store is known to be the cluster's, and the replicas have been held against
// it; false when ctx ends first. Nothing may be uploaded or deleted before.
func (w *Witness) Wait(ctx context.Context) bool {
	select {
	case <-w.checked:
		return true
	case <-ctx.Done():
		return false
	}
}

// Start asks the store, unless that is away, and the peers. It takes a bounded time.
func (w *Witness) Start(ctx context.Context, peers transport.Options) {
	var wg sync.WaitGroup
	defer wg.Wait()

	w.peers = peers
	wg.Go(func() { w.askPeers(ctx) })
	select {
	case <-w.o.StoreKnown:
		if err := w.readStore(ctx, storeDeadline); err != nil {
			w.o.Logger.Warn("checking the log against the object store failed: nothing is uploaded or deleted until it succeeds", "error", err)
		}
	default:
	}
}

// readStore learns all that the store knows, and tells the replicas.
func (w *Witness) readStore(ctx context.Context, deadline time.Duration) error {
	bounded, cancel := context.WithTimeout(ctx, deadline)
	defer cancel()

	found := Reading{Committed: map[metadata.ShardID][]shard.Position{}, Records: map[metadata.ShardID]insync.Record{}}
	var mu sync.Mutex // guards found
	var g errgroup.Group
	g.SetLimit(requests)

	var generation uint64
	g.Go(func() error {
		stored, err := Read(bounded, w.o.Store, w.o.Cluster, w.o.Broker)
		if err != nil {
			return err
		}

		mu.Lock()
		defer mu.Unlock()
		generation, found.Clean = stored.generation, stored.StoppedWith(w.o.Broker, w.stopToken)
		for _, p := range stored.objects {
			if p.Broker == w.o.Broker && p.Shards != nil {
				found.Own = p.Shards
			}
			for id, at := range p.Shards {
				found.Committed[id] = append(found.Committed[id], at)
			}
		}
		return nil
	})

	for shardID, log := range w.o.Recovered {
		id := metadata.ShardID(shardID)
		g.Go(func() error {
			record, err := insync.Ledger{Store: w.o.Store, Cluster: w.o.Cluster, Shard: id}.InForceBefore(bounded, math.MaxUint64)
			if err != nil && !errors.Is(err, insync.ErrDamaged) {
				return err
			}

			mu.Lock()
			defer mu.Unlock()
			found.Records[id] = record
			return nil
		})

		if log.Snapshot.Index == 0 {
			continue // it has no vote
		}
		g.Go(func() error {
			at, err := Uploaded(bounded, w.o.Store, w.o.Cluster, id, log)

			mu.Lock()
			defer mu.Unlock()
			found.Committed[id] = append(found.Committed[id], at)
			return err
		})
	}
	err := g.Wait()

	w.mu.Lock()
	w.machine.HearStore(found) // a part is better than nothing
	w.generation = generation
	w.mu.Unlock()

	w.poll(ctx)
	if err == nil {
		close(w.checked)
	}
	return err
}

// poll tells the replicas what the Machine has decided, and the Machine how they stand.
func (w *Witness) poll(ctx context.Context) Report {
	for _, r := range w.o.Replicas() {
		end, _ := r.SetDoubt(ctx, w.Doubt(r.ID)) // nobody is to wait for one that has stopped
		at, err := r.Require(ctx, w.Committed(r.ID))
		seen := Observation{Committed: at, End: end, Term: r.Leadership().Term, CaughtUp: err == nil && r.CaughtUp()}

		w.mu.Lock()
		if err != nil && !errors.Is(r.Failed(), shard.ErrDiverged) { // only that takes its word back
			seen.Committed = w.machine.own.Committed[r.ID]
		}
		w.machine.Observe(r.ID, seen)
		w.mu.Unlock()
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	return w.machine.Report()
}

// Run keeps the replicas told and the broker's progress object current, until ctx ends.
func (w *Witness) Run(ctx context.Context) {
	var last progress
	var pace throttle
	var logged time.Time
	if w.o.Directory != nil {
		_ = w.o.Directory.SetStopToken("") // the first write voids it in any case
	}
	ticked := time.Now()
	for sleep.For(ctx, sleep.UntilNext(w.pause())) {
		elapsed := time.Since(ticked)
		ticked = ticked.Add(elapsed)
		w.tick(ctx, elapsed)

		now := progress{Shards: w.poll(ctx).Committed, Etcd: w.etcd()}
		var err error
		switch {
		case !closed(w.o.StoreKnown):
		case !closed(w.checked):
			err = w.readStore(ctx, lateDeadline)
		case last.Shards != nil && now.Etcd == last.Etcd && maps.Equal(now.Shards, last.Shards):
		case pace.allows(time.Now(), w.degraded()):
			if err = w.write(ctx, ""); err == nil {
				last = now
			}
		}
		if err != nil && ctx.Err() == nil && time.Since(logged) > failureLogEvery {
			logged = time.Now()
			w.o.Logger.Warn("recording the shards' progress in the object store failed: a data directory from an older copy may go unnoticed; will retry", "error", err)
		}
	}
}

func (w *Witness) pause() time.Duration {
	if w.degraded() {
		return pollDegraded
	}
	return pollEvery
}

func (w *Witness) etcd() (at etcdPosition) {
	if w.o.EtcdNode != nil {
		at.Cluster, at.Member, at.Index = w.o.EtcdNode.Committed()
	} else if w.o.Etcd != nil {
		at.Cluster, at.Index = w.o.Etcd()
		at.Member = w.o.EtcdMember
	}
	return at
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// write never takes back what the object says, and has the replicas look at it first: a machine
// may be rolled back with its memory, and then has no start.
func (w *Witness) write(ctx context.Context, stopToken string) error {
	ctx, cancel := context.WithTimeout(ctx, storeDeadline)
	defer cancel()
	key := key(w.o.Cluster, w.o.Broker)
	before, err := read(ctx, w.o.Store, key)
	if err != nil {
		return err
	}
	next := progress{Etcd: w.etcd(), Broker: w.o.Broker, Stopped: stopToken}
	w.mu.Lock()
	w.written, next.Generation = before.Shards, w.generation
	w.mu.Unlock()
	if before.Generation > next.Generation {
		next.Generation, next.Etcd = before.Generation, before.Etcd
	}
	next.Shards = w.poll(ctx).Committed
	for id, was := range before.Shards {
		is := next.Shards[id]
		switch {
		case cmp.Or(cmp.Compare(was.Term, is.Term), cmp.Compare(was.Index, is.Index), cmp.Compare(was.Acknowledged, is.Acknowledged)) > 0:
			next.Shards[id] = was
		case was.Term == is.Term && was.Index == is.Index && is.Checksum == 0 && was.Checksum != 0:
			// A restart forgets the checksum of a trimmed entry. Only that tells it from another history's.
			is.Checksum = was.Checksum
			next.Shards[id] = is
		}
	}
	return write(ctx, w.o.Store, key, next)
}

// degraded tells whether a shard that is led here acknowledges without one of its replicas.
func (w *Witness) degraded() bool {
	c := w.o.View.Cluster()
	return slices.ContainsFunc(w.o.Replicas(), func(r *replica.Replica) bool {
		row, set := c.Shard(r.ID), r.InSync()
		return row != nil && set.Recorded && len(set.Members) < len(row.Replicas)
	})
}

// throttle is a token bucket for writes, each of which the store charges for.
type throttle struct {
	// full is when the bucket will be full again.
	full, last time.Time
}

func (t *throttle) allows(now time.Time, degraded bool) bool {
	switch debt := max(0, t.full.Sub(now)); {
	case debt <= (writeBurst-1)*writeEvery:
		t.full = now.Add(debt + writeEvery)
	case !degraded || now.Sub(t.last) < degradedEvery:
		return false
	}
	t.last = now
	return true
}
