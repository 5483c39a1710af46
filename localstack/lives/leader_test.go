package lives

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"thermocline/ingest/archive"
	"thermocline/ingest/move"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal"
	"thermocline/wal/shard"
)

// leader is a shard, in the shapes that the product's workers want it in.
type leader struct {
	*partition.Set
	life   *life
	broker *broker
	id     metadata.ShardID
	term   uint64
	mu     sync.Mutex // of Commit

	// These last for a term. sealer is nil while the shard has no leader.
	sealer    *tiering.Sealer
	mover     *move.Mover
	collector *tiering.Collector
	sightings *tiering.Sightings
	// archived is when the last snapshot was stored; asked: a worker wants the next one soon.
	archived time.Time
	asked    bool
	// deposed: no commit of a segment succeeds any more.
	deposed bool
}

// lead begins the next term.
func (s *leader) lead() {
	l, b := s.life, s.broker
	s.term++
	l.must(s.append(nil, nil))
	l.must(s.recordInSync(1, 1, 2, 3))
	var err error
	var drawing sync.Mutex
	names := rand.New(rand.NewPCG(l.rand.Uint64(), 0))
	s.sealer, err = tiering.Start(tiering.Options{
		Cluster: clusterID, Shard: uint32(s.id), Term: s.term, Source: source{s}, Committer: s, Store: l.bucket,
		Tick: 1000 * time.Hour, SegmentAge: 1000 * time.Hour, PaceFactor: -1, // the model says when to seal
		Random: func() uint64 {
			drawing.Lock()
			defer drawing.Unlock()
			return names.Uint64()
		},
	})
	l.must(err)
	s.mover = move.New(move.Options{
		ID: s.id, Term: s.term, Shard: s, View: b.view, Store: b.etcd, Peers: peers{l, b}, Pace: &move.Pace{}, Stats: &move.Stats{},
		Stored: b.newest.State, Intend: move.Intents{Store: l.bucket, Cluster: clusterID}.Write, Now: time.Now, Logger: quiet,
	})
	s.collector = tiering.NewCollector(tiering.CollectOptions{
		Cluster: clusterID, Store: l.bucket, Queue: garbageQueue{s}, Stats: &tiering.CollectStats{}, Logger: quiet, Now: time.Now,
		Snapshot:    func() uint64 { return b.view.Cuts().Shards[s.id].Kept },
		AskSnapshot: func(uint64) { s.asked = true },
		Grace:       func() time.Duration { return deleteDelay },
	})
	s.sightings, s.archived, s.deposed = &tiering.Sightings{}, time.Now(), false
}

func (s *leader) stepDown() {
	if s.sealer != nil {
		s.sealer.Stop()
		s.sealer = nil
	}
}

// append makes the next entry durable, applies it and acknowledges it.
func (s *leader) append(payload []byte, outcome func(int, any, error)) error {
	e, now := wal.Entry{Index: s.Status().Index + 1, Term: s.term}, time.Now().UnixMilli()
	if payload != nil {
		d := shard.Descriptor{Kind: shard.KindItems, Term: s.term, HW: e.Index, TimeUnixMilli: now, PayloadLen: uint32(len(payload)), PayloadCRC: object.CRC32C(payload)}
		e.Descriptor, e.Payload, e.PayloadCRC = d.Append(nil), payload, d.PayloadCRC
	}
	err := shard.SubmitAndWait(s.broker.log, &wal.Append{Shard: wal.ShardID(s.id), Entries: []wal.Entry{e}, Hard: &wal.HardState{Term: s.term, Commit: e.Index}})
	if err == nil && payload != nil {
		err = s.Apply(shard.Applied{Index: e.Index, Term: e.Term, Kind: shard.KindItems, TimeUnixMilli: now, Payload: payload}, outcome)
	} else if err == nil {
		s.SkipEntry(e.Index, e.Term)
	}
	s.SetHW(e.Index, true)
	return err
}

// Commit implements move.Shard, and is the way of all commands into the log.
func (s *leader) Commit(_ context.Context, command any) (result any, refusal error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	payload, prepared := s.Prepare(command, s.term, s.Status().Index, time.Now().UnixMilli(), nil)
	if prepared.Err != nil || len(payload) == 0 {
		return prepared.Result, prepared.Err
	}
	err := s.append(payload, func(_ int, r any, err error) { result, refusal = r, err })
	return result, errors.Join(err, refusal)
}

// do commits a client's command, which must be taken.
func (s *leader) do(command any) (any, entry) {
	s.life.t.Helper()
	result, err := s.Commit(s.life.ctx, command)
	if err != nil {
		s.life.failf("shard %d refuses %T: %v", s.id, command, err)
	}
	return result, s.last()
}

func (s *leader) last() entry { return entry{uint32(s.id), s.Status().Index, time.Now()} }

func (s *leader) propose(ctx context.Context, command any) error {
	_, err := s.Commit(ctx, command)
	return err
}

// State implements move.Shard.
func (s *leader) State() *partition.Set { return s.Set }

// Confirm implements move.Shard.
func (s *leader) Confirm(context.Context) error { return nil }

// Seal implements move.Shard.
func (s *leader) Seal(ctx context.Context) error {
	if p, ok := s.SealPending(); ok {
		s.life.note("  shard %d uploads up to index %d", s.id, p.LastIndex)
	}
	return s.seal(ctx)
}

// seal also waits for the merges that follow an upload.
func (s *leader) seal(ctx context.Context) error {
	if err := s.sealer.Roll(ctx); err != nil {
		return err
	}
	for _, p := range s.life.history.partitions() {
		v, _ := s.View(p.key())
		for _, e := range p.events {
			e.uploaded = e.uploaded || e.offset >= p.start && e.offset < v.TieredEnd
		}
	}
	return s.sealer.Settle(ctx)
}

// Archive implements move.Shard.
func (s *leader) Archive(ctx context.Context) error {
	at := s.Status()
	file := shard.SnapshotName(wal.ShardID(s.id), at.Index, 0)
	meta := shard.SnapshotMeta{Shard: wal.ShardID(s.id), Index: at.Index, Term: at.Term, HW: at.Index}
	if err := shard.WriteSnapshot(s.broker.scratch, ".", file, meta, s.Image().Encode); err != nil {
		return err
	}
	s.archived, s.asked = time.Now(), false
	s.life.note("  shard %d stores a snapshot at index %d", s.id, at.Index)
	hold := func(context.Context) (*shard.PinnedSnapshot, error) {
		return shard.Pinned(file, at.Index, at.Term), nil
	}
	err := s.broker.archiver.Now(ctx, archive.Shard{ID: s.id, Term: s.term, Applied: at.Index, Hold: hold})
	return errors.Join(err, s.broker.scratch.Remove(file))
}

// CommitSegment implements tiering.Committer.
func (s *leader) CommitSegment(ctx context.Context, row format.SegmentRow) (format.SegmentID, error) {
	if s.deposed {
		s.life.bucket.uncommitted[format.ObjectKey(clusterID, row.Key)] = true
		return 0, tiering.ErrNotLeader
	}
	id, err := s.Commit(ctx, &partition.TierSegment{Row: row})
	if err != nil {
		return 0, errors.Join(tiering.ErrRefused, err)
	}
	return id.(format.SegmentID), nil
}

// CommitRun implements tiering.Committer.
func (s *leader) CommitRun(ctx context.Context, run format.RunRow, replaces []uint32, fence format.FenceRow, garbage []format.Name) error {
	if err := s.propose(ctx, &partition.CommitRun{Run: run, Replaces: replaces, Fence: fence, Garbage: garbage}); err != nil {
		return errors.Join(tiering.ErrRefused, err)
	}
	return nil
}

// MoveLogStarts implements retention.Shard.
func (s *leader) MoveLogStarts(ctx context.Context, starts []partition.LogStart) error {
	return s.propose(ctx, &partition.MoveLogStarts{Starts: starts})
}

// Lent implements compaction.Shard.
func (s *leader) Lent() []partition.Lent { return partition.MovesOf(s.Set).Lent() }

// MarkCleaned implements compaction.Shard.
func (s *leader) MarkCleaned(ctx context.Context, cleaned []partition.Cleaned) error {
	return s.propose(ctx, &partition.MarkCleaned{Partitions: cleaned})
}

// Clean implements compaction.Shard.
func (s *leader) Clean(ctx context.Context, partitions map[format.PartitionRef]*tiering.Cleaning) error {
	return s.sealer.Clean(ctx, partitions)
}

// source is a tiering.Source.
type source struct{ *leader }

func (s source) Pending() (tiering.Pending, bool) {
	p, ok := s.SealPending()
	return tiering.Pending{Bytes: p.Bytes, OldestIndex: p.OldestIndex, OldestUnixMilli: p.OldestUnixMilli, LastIndex: p.LastIndex}, ok
}

func (s source) Seal(maxBytes int64) (*format.SealRange, bool) { return s.Set.Seal(maxBytes) }

func (s source) Payload(index, term uint64) (tiering.Payload, error) {
	p, err := s.broker.log.payload(wal.ShardID(s.id), index, term)
	return payload(p), err
}

func (s source) Bounds(ref format.PartitionRef) tiering.Bounds {
	b := s.Set.Bounds([]format.PartitionRef{ref}, nil)[0]
	return tiering.Bounds{Exists: b.Exists, Key: b.Key, Topic: b.Topic, From: b.LogStart, TieredEnd: b.TieredEnd}
}

type payload []byte

func (p payload) Bytes() []byte { return p }
func (payload) Release()        {}

// garbageQueue is a tiering.GarbageQueue.
type garbageQueue struct{ *leader }

func (q garbageQueue) Garbage() (list []tiering.Garbage) {
	for _, g := range q.Set.Garbage() {
		list = append(list, tiering.Garbage{Index: g.Index, Age: time.Duration(g.AgeMilli) * time.Millisecond, Names: g.Names})
	}
	return list
}

func (q garbageQueue) Collected(ctx context.Context, upTo uint64, spared []uint64) error {
	return q.propose(ctx, &partition.Collected{UpTo: upTo, Spared: spared})
}

// otherShards is a compaction.Others.
type otherShards struct{ *leader }

func (o otherShards) Owner(k partition.Key) metadata.ShardID {
	if t := o.broker.view.TopicByID(k.Topic); t != nil {
		return t.Stored().ShardOf(k.Partition)
	}
	return 0
}

func (o otherShards) Newest(id metadata.ShardID) uint64 {
	p, _ := o.broker.view.SnapshotPointer(id)
	return p.Index
}

func (o otherShards) State(ctx context.Context, id metadata.ShardID) (*partition.Set, error) {
	return o.broker.newest.State(ctx, id)
}

func (o otherShards) Publish() { o.asked = true }
