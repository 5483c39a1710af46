package witness

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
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

type positions = map[metadata.ShardID]shard.Position

// Witness is one broker's part. Call Start before the replicas start, and Run afterwards.
type Witness struct {
	o Options
	// checked is closed once the replicas have been held against the store.
	checked chan struct{}
	peers   transport.Options
	// stopToken is what the directory had at the start.
	stopToken string

	mu sync.Mutex
	// stored is what the store had when it was read, nil before, and generation its highest.
	stored     map[metadata.ShardID][]shard.Position
	generation uint64
	// own is what the replicas here have committed, written what the broker's progress object
	// was last seen to have, and told what each peer has said.
	own, written positions
	told         map[uint64]progress
	// ends are those of the logs here.
	ends   positions
	doubts doubts
	// started is when the peers had been asked at the start.
	started time.Time
}

// New makes a Witness that knows the broker's own log.
func New(o Options) *Witness {
	w := &Witness{o: o, checked: make(chan struct{}), own: positions{}, ends: positions{}, told: map[uint64]progress{}}
	w.doubts = doubts{copied: o.Directory != nil && o.Directory.Copied(), shards: map[metadata.ShardID]shard.Doubt{}, records: map[metadata.ShardID]insync.Record{}}
	w.doubts.endsExpire = map[metadata.ShardID]time.Time{}
	if o.Directory != nil {
		w.stopToken = o.Directory.StopToken()
	}
	for shardID, log := range o.Recovered {
		id := metadata.ShardID(shardID)
		index, term := (&shard.Remains{RecoveredShard: *log}).End()
		w.own[id], w.ends[id] = shard.CommittedIn(log), shard.Position{Index: index, Term: term}
		if w.doubts.copied {
			w.doubts.shards[id] = shard.Doubt{Abstain: true}
		}
	}
	return w
}

// Committed is all that is known of how far a shard has come.
func (w *Witness) Committed(id metadata.ShardID) []shard.Position {
	w.mu.Lock()
	defer w.mu.Unlock()
	list := append(slices.Clone(w.stored[id]), w.written[id])
	for _, peer := range w.told {
		// A peer that has diverged must not take the others out of service.
		p := peer.Shards[id]
		p.Checksum = 0
		list = append(list, p)
	}
	return list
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
	defer func() {
		wg.Wait()
		w.mu.Lock()
		defer w.mu.Unlock()
		w.started = time.Now()
	}()
	w.peers = peers
	wg.Go(func() { w.askPeers(ctx) })
	select {
	case <-w.o.StoreKnown:
		clean, err := w.readStore(ctx, storeDeadline)
		if !clean {
			w.doubtAfterCrash()
		}
		if err != nil {
			w.o.Logger.Warn("checking the log against the object store failed: nothing is uploaded or deleted until it succeeds", "error", err)
		}
	default:
	}
}

// readStore learns all that the store knows, and tells the replicas. clean: the directory is as
// the broker's last run left it.
func (w *Witness) readStore(ctx context.Context, deadline time.Duration) (clean bool, _ error) {
	bounded, cancel := context.WithTimeout(ctx, deadline)
	defer cancel()
	found := map[metadata.ShardID][]shard.Position{}
	var mu sync.Mutex
	add := func(id metadata.ShardID, p shard.Position) {
		mu.Lock()
		defer mu.Unlock()
		found[id] = append(found[id], p)
	}
	var g errgroup.Group
	g.SetLimit(requests)
	var generation uint64
	var wentBack bool
	g.Go(func() error {
		stored, err := Read(bounded, w.o.Store, w.o.Cluster, w.o.Broker)
		if err != nil {
			return err
		}
		generation, clean = stored.generation, stored.StoppedWith(w.o.Broker, w.stopToken)
		wentBack = w.lacksOwnProgress(stored)
		for _, p := range stored.objects {
			for id, at := range p.Shards {
				add(id, at)
			}
		}
		return nil
	})
	w.readRecords(bounded, g.Go)
	for id, log := range w.o.Recovered {
		if log.Snapshot.Index == 0 {
			continue // it has no vote
		}
		g.Go(func() error {
			p, err := Uploaded(bounded, w.o.Store, w.o.Cluster, metadata.ShardID(id), log)
			add(metadata.ShardID(id), p)
			return err
		})
	}
	err := g.Wait()
	w.mu.Lock()
	for id, record := range w.doubts.records {
		found[id] = append(found[id], shard.Position{Term: record.Term, Election: record.Term})
	}
	w.stored, w.generation = found, generation // a part is better than nothing
	w.doubts.wentBack = wentBack
	if clean {
		w.doubts.copied = false
		clear(w.doubts.shards)
	}
	w.mu.Unlock()
	if w.poll(ctx); err == nil {
		close(w.checked)
	}
	return clean, err
}

// poll tells the replicas what is known, and returns what they have committed.
func (w *Witness) poll(ctx context.Context) positions {
	now, ends := positions{}, positions{}
	for _, r := range w.o.Replicas() {
		ends[r.ID], _ = r.SetDoubt(ctx, w.Doubt(r.ID)) // nobody is to wait for one that has stopped
		at, err := r.Require(ctx, w.Committed(r.ID))
		if err == nil || errors.Is(r.Failed(), shard.ErrDiverged) { // which takes its word back
			now[r.ID] = at
		}
		if l := r.Leadership(); l.Leader != 0 && l.Term == at.Term {
			w.caughtUp(r.ID)
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.Copy(w.own, now)
	maps.Copy(w.ends, ends)
	return maps.Clone(w.own)
}

// Run keeps the replicas told and the broker's progress object current, until ctx ends.
func (w *Witness) Run(ctx context.Context) {
	var last progress
	var pace throttle
	var logged time.Time
	if w.o.Directory != nil {
		_ = w.o.Directory.SetStopToken("") // the first write voids it in any case
	}
	for sleep.For(ctx, sleep.UntilNext(w.pause())) {
		w.settleDoubts(ctx)
		now := progress{Shards: w.poll(ctx), Etcd: w.etcd()}
		var err error
		switch {
		case !closed(w.o.StoreKnown):
		case !closed(w.checked):
			_, err = w.readStore(ctx, lateDeadline)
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
	next.Shards = w.poll(ctx)
	for id, was := range before.Shards {
		if is := next.Shards[id]; cmp.Or(cmp.Compare(was.Term, is.Term), cmp.Compare(was.Index, is.Index), cmp.Compare(was.Acknowledged, is.Acknowledged)) > 0 {
			next.Shards[id] = was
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
