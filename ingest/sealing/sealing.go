package sealing

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"thermocline/index"
	"thermocline/ingest/partition"
	"thermocline/ingest/replica"
	"thermocline/metadata"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal"
	"thermocline/wal/shard"
	"thermocline/wal/trace"
)

// Options are what the sealers of one broker share.
type Options struct {
	Cluster string // its id
	// Replica is this broker's id in every shard.
	Replica metadata.ReplicaID
	View    *metadata.View
	Store   object.Store
	// Ready waits until Store may be written to; false when ctx ends first.
	Ready func(ctx context.Context) bool
	// TempDir is this package's alone: what is in it is removed. Empty where no shard is
	// ever led.
	TempDir string
	// SegmentBytes and SegmentAge bound what waits to be sealed.
	SegmentBytes int64
	SegmentAge   time.Duration
	// GatherDelay is that of tiering.Options.
	GatherDelay time.Duration
	Log         *wal.Writer
	// LinkWaits is that of shard.Stats. It may be nil.
	LinkWaits *atomic.Uint64
	// Reader learns of each segment that is built here.
	Reader *index.Reader
	// Rolled is called after each roll that somebody has asked for.
	Rolled func(metadata.ShardID)
	// Fail ends the broker: these options are wrong, and will be for every shard.
	Fail   func(error)
	Tracer *trace.Tracer
	Logger *slog.Logger
}

// Sealing has the records of the shards that are led here brought into the store.
// For each replica it is a replica.Work (NoteRolls) and a replica.Duty (Seal).
type Sealing struct {
	o      Options
	memory *tiering.Memory

	mu      sync.Mutex
	sealers map[metadata.ShardID]*tiering.Sealer
	rolls   map[metadata.ShardID]*owedRoll
	unready map[metadata.ShardID]time.Time // since when a sealer waits to start
}

// New empties the directory for temporary files: what an earlier run left there
// belongs to no segment.
func New(o Options) (*Sealing, error) {
	if o.TempDir != "" {
		if err := errors.Join(os.RemoveAll(o.TempDir), os.MkdirAll(o.TempDir, 0o755)); err != nil {
			return nil, err
		}
	}
	return &Sealing{
		o: o, memory: tiering.NewMemory(tiering.DefaultMemory),
		sealers: map[metadata.ShardID]*tiering.Sealer{}, rolls: map[metadata.ShardID]*owedRoll{},
		unready: map[metadata.ShardID]time.Time{},
	}, nil
}

// Memory is what objects that are being built take, in bytes.
func (s *Sealing) Memory() int64 { return s.memory.Used() }

// Sealer is the shard's sealer while it is led here.
func (s *Sealing) Sealer(id metadata.ShardID) (*tiering.Sealer, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sealer, ok := s.sealers[id]
	return sealer, ok
}

// shortTail is not worth an upload of its own.
const shortTail = 4 << 20

// UploadTail returns once the tail of a shard that is led here is short, or ctx has ended. It does not wait for a store that fails.
func (s *Sealing) UploadTail(ctx context.Context, id metadata.ShardID) {
	sealer, led := s.Sealer(id)
	if !led {
		return
	}

	if stats := sealer.Stats(); stats.PendingBytes > shortTail && stats.Blocked == 0 {
		_ = sealer.Roll(ctx) // The sealer reports its failures, and the caller goes on with a long tail.
	}
}

// Blocked is for how long a shard that is led here has got nothing into the store though
// it tried; 0 while all is well.
func (s *Sealing) Blocked() (longest time.Duration) {
	s.mu.Lock()
	led := slices.AppendSeq(slices.Collect(maps.Keys(s.sealers)), maps.Keys(s.unready))
	s.mu.Unlock()
	for _, id := range led {
		longest = max(longest, s.blocked(id))
	}
	return longest
}

func (s *Sealing) blocked(id metadata.ShardID) time.Duration {
	if sealer, ok := s.Sealer(id); ok {
		return sealer.Stats().Blocked
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if since, ok := s.unready[id]; ok {
		return time.Since(since)
	}
	return 0
}

// awaitStore waits for Options.Ready, and counts as blocked meanwhile.
func (s *Sealing) awaitStore(ctx context.Context, id metadata.ShardID) bool {
	s.mu.Lock()
	s.unready[id] = time.Now()
	s.mu.Unlock()
	ready := s.o.Ready(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.unready, id)
	return ready
}

func (s *Sealing) set(id metadata.ShardID, sealer *tiering.Sealer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if sealer == nil {
		delete(s.sealers, id)
		return
	}
	s.sealers[id] = sealer
}

// Seal runs a sealer for one term, and has it do the rolls that are owed. None runs
// before the store is ready.
func (s *Sealing) Seal(ctx context.Context, r *replica.Replica, term uint64) {
	if !s.awaitStore(ctx, r.ID) {
		return
	}
	sealer, err := tiering.Start(tiering.Options{
		Cluster: s.o.Cluster, Shard: uint32(r.ID), Term: term,
		Source: source{r, s}, Committer: committer{r, term}, Store: s.o.Store,
		SegmentBytes: s.o.SegmentBytes, SegmentAge: s.o.SegmentAge, GatherDelay: s.o.GatherDelay,
		Memory: s.memory, TempDir: s.o.TempDir, Committed: s.learned(r.Log), Keep: s.o.Reader.Keep, Tracer: s.o.Tracer, Logger: r.Log,
	})
	if err != nil {
		s.o.Fail(err)
		return
	}
	s.set(r.ID, sealer)
	defer s.set(r.ID, nil)
	defer sealer.Stop()
	s.carryOutRolls(ctx, r, sealer)
}

// Warm lets the reader see a shard's recent segments when its term begins, so that
// the first cold fetch here need not open every one.
func (s *Sealing) Warm(ctx context.Context, r *replica.Replica, _ uint64) {
	if !s.o.Ready(ctx) {
		return
	}
	if err := s.o.Reader.Warm(ctx, r.State().Manifest()); err != nil && ctx.Err() == nil {
		r.Log.Debug("warming the index failed", "error", err)
	}
}

// learned hands a segment's directory, which was just built here, to the
// reader, so that it need not be read back.
func (s *Sealing) learned(log *slog.Logger) func(format.SegmentRow, []byte) {
	return func(row format.SegmentRow, tail []byte) {
		if err := s.o.Reader.Learn(row, tail); err != nil {
			log.Warn("the index rejected the directory of a segment built here", "segment", row.Key, "error", err)
		}
	}
}

// source lets a sealer read a shard.
type source struct {
	*replica.Replica
	s *Sealing
}

func (s source) Pending() (tiering.Pending, bool) {
	p, ok := s.State().SealPending()
	if !ok {
		return tiering.Pending{}, false
	}

	pending := tiering.Pending{Bytes: p.Bytes, OldestIndex: p.OldestIndex, OldestUnixMilli: p.OldestUnixMilli, LastIndex: p.LastIndex, Urgent: s.urgent()}
	if waits := s.s.o.LinkWaits; waits != nil {
		pending.LinkWaits = waits.Load()
	}
	return pending, true
}

// urgent: the shard's oldest live entry lies behind half of the log's budget.
func (s source) urgent() bool {
	oldest, ok := s.s.o.Log.OldestLive(wal.ShardID(s.ID))
	return ok && int64(s.s.o.Log.End()-oldest) > s.s.o.Log.Usage().Max/2
}

func (s source) Seal(maxBytes int64) (*format.SealRange, bool) { return s.State().Seal(maxBytes) }

// Payload hands the shard over when this log cannot be read there: another replica
// has the entry too, and once it has brought it into the store nobody needs ours.
// Without that the shard would fill every log of the cluster.
func (s source) Payload(index, term uint64) (tiering.Payload, error) {
	p, err := s.Replica.Payload(index, term)
	if err != nil && !errors.Is(err, wal.ErrTrimmed) && !errors.Is(err, wal.ErrNotFound) {
		s.s.handAway(s.Replica, err)
	}
	return p, err
}

func (s source) Manifest() *format.Manifest { return s.State().Manifest() }

func (s source) Bounds(ref format.PartitionRef) tiering.Bounds {
	var one [1]partition.Bounds
	b := s.State().Bounds([]format.PartitionRef{ref}, one[:0])[0]
	return tiering.Bounds{Exists: b.Exists, Key: b.Key, Topic: b.Topic, From: b.LogStart, TieredEnd: b.TieredEnd}
}

// handAway hands a shard over to any other broker that is alive, since this one
// cannot do a leader's work. The balancer brings it home later.
func (s *Sealing) handAway(r *replica.Replica, why error) {
	c := s.o.View.Cluster()
	row := c.Shard(r.ID)
	if row == nil {
		return
	}
	others := slices.DeleteFunc(slices.Clone(row.Replicas), func(m metadata.Replica) bool {
		return m.ID == s.o.Replica || !c.Alive(m.Broker)
	})
	if len(others) == 0 {
		return
	}
	to := others[rand.IntN(len(others))]
	r.Log.Warn("this broker's uploads to the store keep failing: it transfers the shard's leadership", "to", to.Broker, "error", why)
	r.TransferLeader(shard.ReplicaID(to.ID))
}

// committer proposes tiering commits of one term as system entries, which a full log
// still takes.
type committer struct {
	*replica.Replica
	term uint64
}

func (c committer) CommitSegment(ctx context.Context, row format.SegmentRow) (format.SegmentID, error) {
	result, err := c.systemCommand(ctx, &partition.TierSegment{Row: row})
	if err != nil {
		return 0, err
	}
	return result.(format.SegmentID), nil
}

// CommitRun leaves the garbage to the scrubber where the shard cannot take note of it:
// too much waits already, or a replica's broker does not know of such things.
func (c committer) CommitRun(ctx context.Context, run format.RunRow, replaces []uint32, fence format.FenceRow, garbage []format.Name) error {
	_, err := c.systemCommand(ctx, &partition.CommitRun{Run: run, Replaces: replaces, Fence: fence, Garbage: garbage})
	if unknown := errors.Is(err, partition.ErrNotYetKnown); run.Key != "" && (unknown || errors.Is(err, partition.ErrGarbageFull)) {
		if unknown {
			run.Bytes, run.Scattered = 0, 0
		}
		_, err = c.systemCommand(ctx, &partition.CommitRun{Run: run, Replaces: replaces, Fence: fence})
	}
	return err
}

func (c committer) systemCommand(ctx context.Context, cmd any) (any, error) {
	// Who leads again proposes nothing of an earlier term: objects of that which are not
	// committed pass for orphans now, and may be deleted at any time.
	if c.Leadership().Term != c.term {
		return nil, tiering.ErrNotLeader
	}
	result, err := c.Do(ctx, shard.ClassSystem, cmd)
	return result, verdict(err)
}

// refusals are what the shard answers to a commit that it does not take as it is. Whoever
// proposed it is not to repeat it: he may be keeping the others of this broker waiting.
var refusals = []error{partition.ErrNotNextSegment, partition.ErrStaleRows, partition.ErrNotYetKnown, partition.ErrGarbageFull, partition.ErrInvalidCommand}

// verdict tells a sealer what has become of a commit.
func verdict(err error) error {
	if errors.Is(err, shard.ErrNotLeader) || errors.Is(err, shard.ErrUnknownFate) {
		return errors.Join(tiering.ErrNotLeader, err)
	}
	for _, refusal := range refusals {
		if errors.Is(err, refusal) {
			return errors.Join(tiering.ErrRefused, err)
		}
	}
	return err
}
