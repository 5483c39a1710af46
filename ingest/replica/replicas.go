package replica

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/wal"
	"thermocline/wal/shard"
	"thermocline/wal/transport"
	"thermocline/wal/vfs"
)

// Options are what the replicas of one broker share.
type Options struct {
	Broker metadata.BrokerID
	// Replica is the id that the broker's data directory has in every shard.
	Replica metadata.ReplicaID
	View    *metadata.View
	Store   metadata.Store

	// Log is the broker's log, in Dir of FS; Recovered is what it held at the start.
	Log       *wal.Writer
	FS        vfs.FS
	Dir       string
	Recovered map[wal.ShardID]*wal.RecoveredShard
	// Send hands a message to the transport; it does not block.
	Send func(*transport.Message)
	// Link, if not nil, tells what reaches a peer; it does not block either.
	Link func(replica uint64) transport.LinkState

	Buffers *shard.Buffers
	Stats   *shard.Stats
	// First returns the state with which a shard's replicas begin, and the entry that
	// their logs follow. It may ask the store, for as long as ctx allows.
	First func(ctx context.Context, id metadata.ShardID) (shard.First, error)
	// Committed, if not nil, tells how far others know a shard to have come (shard.Core.Require).
	Committed func(metadata.ShardID) []shard.Position
	// Doubt, if not nil, tells how far a replica may vote when it starts.
	Doubt func(metadata.ShardID) shard.Doubt
	// CacheBytes bounds the tail caches of all replicas together.
	CacheBytes int
	// NoFastPath is shard.Options.NoFastPath.
	NoFastPath bool
	// InSync is nil under ack.policy quorum.
	InSync *InSyncPolicy
	// MaxLag is replica.lag.time.max.ms under that policy; 0 is its default.
	MaxLag time.Duration

	// Work runs beside each replica, Duties while its shard is led here.
	Work   []Work
	Duties []Duty
	Logger *slog.Logger
}

// Replicas are this broker's. One is added when the metadata names the broker's data
// directory as a member of a shard, and stays until the shard dismisses it, or the broker stops.
type Replicas struct {
	// Pulse ticks the replicas that are idle, while its Run runs.
	Pulse shard.Pulse

	o    Options
	mu   sync.RWMutex
	byID map[metadata.ShardID]*Replica
	led  chan struct{}
}

// New makes an empty set of replicas; Run fills it.
func New(o Options) *Replicas {
	o.Recovered = maps.Clone(o.Recovered) // drop changes it
	return &Replicas{o: o, byID: map[metadata.ShardID]*Replica{}, led: make(chan struct{}, 1)}
}

// LeadersChanged has an element after a change of leader in any shard. One
// goroutine may wait for it.
func (s *Replicas) LeadersChanged() <-chan struct{} { return s.led }

// Get returns the replica of a shard, if there is one here.
func (s *Replicas) Get(id metadata.ShardID) (*Replica, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	r, ok := s.byID[id]
	return r, ok
}

// All lists the replicas in order of shard.
func (s *Replicas) All() []*Replica {
	s.mu.RLock()
	defer s.mu.RUnlock()
	out := make([]*Replica, 0, len(s.byID))
	for _, r := range s.byID {
		out = append(out, r)
	}
	slices.SortFunc(out, func(a, b *Replica) int { return int(a.ID) - int(b.ID) })
	return out
}

// Led lists the replicas that lead, in order of shard.
func (s *Replicas) Led() []*Replica {
	return slices.DeleteFunc(s.All(), func(r *Replica) bool { return !r.Leadership().Ready })
}

// Run starts a replica for each shard row that names this data directory, as one of
// its replicas or as the one that takes another's place, until ctx ends. A replica
// that cannot start is reported and tried again at the next change. What runs
// beside the replicas ends with ctx too; Close ends the replicas.
func (s *Replicas) Run(ctx context.Context) {
	changes := s.o.View.Subscribe()
	defer changes.Close()
	for {
		var again <-chan time.Time
		changes.Take()
		if !s.dropDismissed(ctx) {
			again = time.After(startAgain)
		}
		for _, row := range s.startOrder(s.o.View.Cluster()) {
			if _, ok := s.Get(row.ID); ok {
				continue
			}
			if err := s.start(ctx, row); err != nil {
				s.o.Logger.Error("a shard's replica failed to start", "shard", row.ID, "error", err)
				again = time.After(startAgain)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-changes.C:
		case <-again:
		}
	}
}

// startAgain is the pause after a replica that could not start: the store may have been
// away, from which the first state of a restored shard comes.
const startAgain = 5 * time.Second

// startOrder lists this broker's shards. Those that are at home here come first: they are to lead,
// and the others wait for them. Those that were just added come last: they may wait for the store.
func (s *Replicas) startOrder(c *metadata.Cluster) []*metadata.Shard {
	rank := func(row *metadata.Shard) (later int) {
		if row.Added && row.Has(s.o.Replica) && s.o.Recovered[wal.ShardID(row.ID)] == nil {
			later += 2
		}
		if row.Home != s.o.Broker {
			later++
		}
		return later
	}
	rows := c.Replicas(s.o.Replica)
	slices.SortStableFunc(rows, func(x, y *metadata.Shard) int { return rank(x) - rank(y) })
	return rows
}

// homeOf is the replica that is to lead a shard, 0 if its home has none.
func homeOf(row *metadata.Shard) shard.ReplicaID {
	r, ok := row.On(row.Home)
	if !ok {
		return 0
	}
	return shard.ReplicaID(r.ID)
}

func (s *Replicas) start(ctx context.Context, row *metadata.Shard) error {
	options := partition.Options{Shard: uint32(row.ID), Known: func() int { return s.o.View.Cluster().StateVersion(row.ID) }}
	set := partition.NewSet(options)
	log := s.o.Logger.With("shard", row.ID)
	recovered := s.o.Recovered[wal.ShardID(row.ID)]
	first, voters, err := s.beginning(ctx, row, recovered != nil)
	if err != nil {
		return err
	}
	var committed []shard.Position
	if s.o.Committed != nil {
		committed = s.o.Committed(row.ID)
	}
	var doubt shard.Doubt
	if s.o.Doubt != nil {
		doubt = s.o.Doubt(row.ID)
	}
	runner, err := shard.NewRunner(shard.Config{
		Core: shard.Options{
			Shard: wal.ShardID(row.ID), ID: shard.ReplicaID(s.o.Replica), Home: homeOf(row),
			CacheBytes: s.cacheShare(row.ID), InSync: s.o.InSync.options(s.o.View, row.ID),
			StateMachine: set, CheckPayload: partition.CheckPayload, NoFastPath: s.o.NoFastPath,
			Buffers: s.o.Buffers, Recovered: recovered, Logger: log,
			Stats: s.o.Stats, Planned: func(id shard.ReplicaID) bool { return s.planned(row.ID, id) },
		},
		Log: s.o.Log, FS: s.o.FS, Dir: s.o.Dir,
		Voters: voters, First: first, Committed: committed, Doubt: doubt,
		Send: s.o.Send,
		Link: s.o.Link, LagTicks: ticksOf(s.o.MaxLag),
		Record: func(ctx context.Context, r shard.InSyncRecord) error { return s.o.InSync.Record(ctx, row.ID, r) },
		Load:   func() shard.Load { return s.load(row.ID) },
		Budget: s.o.Log.Usage().Max,
		Pulse:  &s.Pulse,
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	r := &Replica{Runner: runner, ID: row.ID, Log: log, set: set, cancel: cancel, hintOutdated: make(chan struct{}, 1)}
	r.countLeaders(s.led)
	s.mu.Lock()
	s.byID[r.ID] = r
	s.mu.Unlock()
	for _, work := range s.o.Work {
		r.work.Go(func() { work(ctx, r) })
	}
	for _, duty := range s.o.Duties {
		r.work.Go(func() { carry(ctx, r, func(led context.Context, term uint64) { duty(led, r, term) }) })
	}
	return nil
}

// beginning is with what a replica begins that is one of the shard's from its first day.
// Without voters it waits for the shard's leader, which adds it, or fills it.
func (s *Replicas) beginning(ctx context.Context, row *metadata.Shard, recovered bool) (first shard.First, voters []shard.ReplicaID, err error) {
	if recovered || row.Incarnation > 0 || !row.Has(s.o.Replica) {
		return first, nil, nil
	}
	if first, err = s.o.First(ctx, row.ID); err != nil || first.State == nil {
		return first, nil, err
	}
	for _, r := range row.Replicas {
		voters = append(voters, shard.ReplicaID(r.ID))
	}
	return first, voters, nil
}

// planned tells whether the newest row of a shard that is known here names a
// replica, as it is or as it is to be. Without a row nobody is excluded.
func (s *Replicas) planned(id metadata.ShardID, replica shard.ReplicaID) bool {
	row := s.o.View.Cluster().Shard(id)
	return row == nil || row.Has(metadata.ReplicaID(replica)) ||
		slices.ContainsFunc(row.Target(), func(r metadata.Replica) bool { return r.ID == metadata.ReplicaID(replica) })
}

// load is how the broker's log stands, for one shard.
func (s *Replicas) load(id metadata.ShardID) shard.Load {
	u := s.o.Log.Usage()
	return shard.Load{
		LogUsed: uint16(min(1000*u.Used/max(u.Max, 1), 1000)), VolumeFull: u.VolumeFull,
		Damaged: wal.LastDamaged(s.o.Log.Damaged(), wal.ShardID(id)), CacheBytes: s.cacheShare(id),
	}
}

// leaderShares is how many times a follower's tail cache a leader has. A leader reads its
// whole tail again, to seal it; a follower only serves consumers of its rack, near the end.
const leaderShares = 32

// cacheShare is the tail cache of one replica, of as many as there are now.
func (s *Replicas) cacheShare(id metadata.ShardID) int {
	s.mu.RLock()
	defer s.mu.RUnlock()
	leaders, leads := 0, false
	for _, r := range s.byID {
		if r.Leadership().Ready {
			leaders++
			leads = leads || r.ID == id
		}
	}
	return shareOf(s.o.CacheBytes, leaders, len(s.byID)-leaders, leads)
}

// shareOf is one replica's part of so many bytes. It is never 0, which a shard takes for its default.
func shareOf(bytes, leaders, followers int, leads bool) int {
	share := bytes / max(1, leaders*leaderShares+followers)
	if leads {
		share *= leaderShares
	}
	return max(1, share)
}

// Fail takes every replica out of service.
func (s *Replicas) Fail(err error) {
	for _, r := range s.All() { // also those that have nothing to append
		r.Fail(err)
	}
}

// Close stops all replicas at once: what works for them, then their runners, which
// hand leadership over.
func (s *Replicas) Close(ctx context.Context) {
	var wg sync.WaitGroup
	given := inheritances{}
	for _, r := range s.All() {
		followers, _ := r.KeepingUp()
		heir := given.next(followers, r.mayBeInSync)
		wg.Go(func() { r.close(ctx, &s.o, heir) })
	}
	wg.Wait()
}

// The replicas take what the transport delivers (transport.Handler). A message
// for a shard that is not here yet is dropped: Raft sends it again.

// Receive hands a message to its shard, and a broker's heartbeat to the pulse.
func (s *Replicas) Receive(in *transport.Inbound) {
	if in.Shard == shard.BrokerShard {
		s.Pulse.Receive(in)
		return
	}
	if r, ok := s.Get(metadata.ShardID(in.Shard)); ok {
		r.Receive(in)
	}
}

// ReceiveSnapshot hands a snapshot stream to its shard.
func (s *Replicas) ReceiveSnapshot(in *transport.Inbound, r io.Reader) error {
	at, ok := s.Get(metadata.ShardID(in.Shard))
	if !ok {
		return fmt.Errorf("broker: no replica of shard %d here", in.Shard)
	}
	return at.Snapshots.Receive(in, r)
}

// Unreachable tells a shard that messages to a replica were dropped.
func (s *Replicas) Unreachable(id uint32, to uint64) {
	if r, ok := s.Get(metadata.ShardID(id)); ok {
		r.Unreachable(shard.ReplicaID(to))
	}
}

// SnapshotSent tells a shard the outcome of a stream.
func (s *Replicas) SnapshotSent(id uint32, to uint64, err error) {
	if r, ok := s.Get(metadata.ShardID(id)); ok {
		r.SnapshotSent(shard.ReplicaID(to), err)
	}
}
