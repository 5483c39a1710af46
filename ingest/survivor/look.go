package survivor

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"thermocline/ingest/insync"
	"thermocline/ingest/insync/lease"
	"thermocline/ingest/insync/witness"
	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/metadata"
	"thermocline/tiering/object"
	"thermocline/wal"
	"thermocline/wal/shard"
	"thermocline/wal/vfs"
)

// Options are the survivor, and what is left of its cluster.
type Options struct {
	Self metadata.Replica
	// Log is the broker's log, in Dir of FS; Recovered is what it holds.
	Log       shard.Log
	FS        vfs.FS
	Dir       string
	Recovered map[wal.ShardID]*wal.RecoveredShard

	Store    object.Store
	Metadata metadata.Store
	View     *metadata.View
	// Reformed: Metadata is a copy of what this broker's member of the embedded etcd had,
	// which may be behind the bucket and the shards.
	Reformed bool
	// Directory, if not nil, tells whether the broker's data directory is a copy.
	Directory witness.Directory
	// Leases are those of the broker's replicas, and Now is when the recovery was asked for.
	Leases lease.Table
	Now    time.Time
	// LostBy, unless zero, is the operator's word for when the other brokers last ran.
	LostBy time.Time
	// Answers tells whether another broker runs.
	Answers func(*metadata.Broker) bool
	// Say is told what is being done, in words.
	Say func(format string, args ...any)
}

// Plan is what a recovery will do.
type Plan struct {
	// Shards have lost their majority, and have a replica here.
	Shards []*Shard
	// Elsewhere have lost it too, and have none, or a better one on a broker that runs.
	Elsewhere []*metadata.Shard

	o       Options
	running map[metadata.ReplicaID]bool
	// known is the revision of the former store up to which a re-formed one has all.
	known int64
	// former are the topics that it had before it took the rows of a checkpoint.
	former   map[metadata.TopicID]bool
	progress *witness.Stored
	// skip is how many offsets the partitions of shards without a proof skip.
	skip int64
}

// Shard is one shard as it will be.
type Shard struct {
	Row   *metadata.Shard
	State *partition.Set
	// Doubt is why State may lack something that was acknowledged; empty if it is proven
	// to have all.
	Doubt string
	// Assumes, unless empty, is what the proof takes for granted.
	Assumes string
	// CompleteUntil is when the lease ran out, if that alone is the Doubt.
	CompleteUntil time.Time
	// FromStore: State is what the object store has, which is more than the log here.
	FromStore bool

	remains     shard.Remains
	ledger      insync.Ledger
	incarnation uint32
	// rolledBack is shard.ErrBehind or shard.ErrDiverged if the log lacks what the store knows of.
	rolledBack error
	// uploaded is the last index that any of its segments in the store has.
	uploaded uint64
	// copied: it is in a copy that may be older than the store can tell.
	copied bool
	// unleased is why the record in force may be out of date; empty if it is not.
	unleased string
	leaseEnd time.Time
	// claimedWithProof: an interrupted recovery had a proof, for which the lease may be too old by now.
	claimedWithProof bool
	// above is the highest index that the store or the log knows of.
	above uint64
	// stored is what the store has of a shard without a proof.
	stored *restore.Shard
	// markers end the transactions that a loss has left open. A state from the store has none.
	markers []any
	// gaps cover the offsets that its partitions skip.
	gaps []any
}

func (s *Shard) term() uint64 { return shard.FirstTerm(s.incarnation) }

// Proven tells whether no shard lacks anything that was acknowledged.
func (p *Plan) Proven() bool {
	return !slices.ContainsFunc(p.Shards, func(s *Shard) bool { return s.Doubt != "" })
}

// Look finds out what can be rebuilt, and changes nothing but a re-formed copy of the
// metadata. insync.ErrRebuilt: another survivor was first.
func Look(ctx context.Context, o Options) (p *Plan, err error) {
	if err := checkStore(ctx, &o); err != nil {
		return nil, err
	}

	p = &Plan{o: o, running: map[metadata.ReplicaID]bool{o.Self.ID: true}}
	if o.Reformed { // by old rows a shard may seem lost that lives on other brokers
		p.former = map[metadata.TopicID]bool{}
		for _, t := range o.View.Topics() {
			p.former[t.ID] = true
		}
		if p.known, err = restore.CatchUp(ctx, restore.Options{Store: o.Store, Say: o.Say}, o.Metadata, o.View); err != nil {
			return nil, err
		}
	}
	if err := p.readProgress(ctx); err != nil {
		return nil, err
	}
	c := o.View.Cluster()
	for _, b := range c.Brokers {
		if b.ID != o.Self.Broker {
			p.running[b.Replica] = o.Answers(b)
		}
	}
	for _, row := range c.Shards {
		if err := p.consider(ctx, row); err != nil {
			return nil, fmt.Errorf("shard %d: %w", row.ID, err)
		}
	}
	return p, p.resumeMoves(ctx)
}

// consider adds a shard to the plan, if it has to be rebuilt.
func (p *Plan) consider(ctx context.Context, row *metadata.Shard) error {
	self, lost := p.o.Self.ID, p.lost(row)
	if _, here := row.BrokerOf(self); !here {
		if lost {
			p.Elsewhere = append(p.Elsewhere, row)
		}
		return nil
	}
	s := p.newShard(row)
	begun, err := s.chooseIncarnation(ctx, self)
	if err == nil {
		err = s.checkRollback(ctx, p)
	}
	// The only replica is a majority, and nobody can fill it.
	if alone := len(row.Replicas) == 1 && row.Has(self); err != nil || !lost && !begun && (!alone || s.rolledBack == nil) {
		return err
	}
	if !s.claimedWithProof {
		s.checkLease(p)
	}
	s.noteMemoryAcks(p.o.View)
	record, err := s.prove(ctx, &p.o)
	if err != nil {
		return err
	}
	complete := func(r metadata.Replica) bool { return r.ID != self && p.running[r.ID] && record.Proves(r.ID) }
	if !begun && (!record.Proves(self) || s.rolledBack != nil) && slices.ContainsFunc(slices.Concat(row.Replicas, row.Target()), complete) {
		p.Elsewhere = append(p.Elsewhere, row) // rebuilt here, it would have that replica deleted
		return nil
	}
	p.Shards = append(p.Shards, s)
	return s.look(ctx, &p.o, record.Term)
}

// lost tells whether a shard may be without a majority. Its row does not say how far a change
// of replicas has come: both the old and the new one may have a vote.
func (p *Plan) lost(row *metadata.Shard) bool {
	minority := func(voters []metadata.Replica) bool {
		left := slices.DeleteFunc(slices.Clone(voters), func(r metadata.Replica) bool { return !p.running[r.ID] })
		return len(left) <= len(voters)/2
	}
	joining := slices.DeleteFunc(row.Target(), func(r metadata.Replica) bool { return row.Has(r.ID) })
	return minority(row.Replicas) || minority(row.Target()) || minority(slices.Concat(row.Replicas, joining))
}

func (p *Plan) newShard(row *metadata.Shard) *Shard {
	o, id := &p.o, wal.ShardID(row.ID)
	s := &Shard{Row: row, ledger: insync.Ledger{Store: o.Store, Cluster: o.View.Cluster().Info.ID, Shard: row.ID}}
	s.remains = shard.Remains{
		Shard: id, FS: o.FS, Dir: o.Dir,
		ReadPayload: func(index, term uint64) ([]byte, error) {
			return o.Log.ReadPayload(id, index, term, func(n int) []byte { return make([]byte, n) })
		},
		Append: func(a *wal.Append) error { return shard.SubmitAndWait(o.Log, a) },
	}
	if log := o.Recovered[id]; log != nil {
		s.remains.RecoveredShard = *log
	}
	return s
}

// chooseIncarnation takes the next one, or that of a claim on which nothing was built yet:
// what that claim has fenced is still what tells of the survivor. begun: a recovery was cut
// off here, and has to be ended whoever has come back since.
func (s *Shard) chooseIncarnation(ctx context.Context, self metadata.ReplicaID) (begun bool, err error) {
	last, err := s.ledger.InForceBefore(ctx, math.MaxUint64)
	if err != nil && !errors.Is(err, insync.ErrDamaged) {
		return false, err
	}
	_, own := s.remains.End()
	own = max(own, s.remains.Hard.Term)
	begun = s.unfinished(&last, self)
	s.claimedWithProof = begun && !last.Lossy
	switch {
	case begun && own < last.Term:
		s.incarnation = shard.IncarnationOf(last.Term)
	case own > 0 && shard.LaterIncarnation(last.Term, own):
		return false, errRebuiltElsewhere
	default:
		s.incarnation = shard.NextIncarnation(max(own, last.Term, shard.FirstTerm(s.Row.Incarnation)))
	}
	return begun, nil
}

// look makes the state with which the shard goes on; latest is as for behind.
func (s *Shard) look(ctx context.Context, o *Options, latest uint64) error {
	o.Say("shard %d: reading %d entries of its log", s.Row.ID, len(s.remains.Entries))
	s.State = partition.NewSet(partition.Options{Shard: uint32(s.Row.ID)})
	part := restore.Part{Cluster: s.ledger.Cluster, Shard: uint32(s.Row.ID), Led: max(latest, shard.FirstTerm(s.Row.Incarnation))}
	bucket := restore.Options{Store: o.Store, Say: func(string, ...any) {}}
	unreadable := s.remains.Replay(s.State)
	if unreadable != nil { // the damage may lie before the bucket's snapshot
		set, err := part.Snapshot(ctx, bucket)
		if err != nil {
			return err
		}
		if at := set.Status(); at.Index > partition.BootstrapIndex && s.remains.ReplayFrom(set, at.Index, at.Term) == nil {
			s.State, unreadable = set, nil
		}
	}
	end, _ := s.remains.End()
	if unreadable != nil { // what precedes the damage may still be more than the store has
		s.Doubt = fmt.Sprintf("its log cannot be read here (%v)", unreadable)
		s.remains.Shorten()
		s.State = partition.NewSet(partition.Options{Shard: uint32(s.Row.ID)})
		unreadable = s.remains.Replay(s.State)
	}
	if s.Doubt == "" {
		return nil
	}
	stored, err := part.Look(ctx, bucket, s.term())
	if err != nil {
		return err
	}
	if s.uploaded > max(stored.Stored, end) {
		o.Say("shard %d: the store has segments up to Raft index %d, but lacks one after index %d: unless offsets are skipped, new records will take the offsets of those beyond it. "+
			"If a backup of the bucket has that segment, put it back first", s.Row.ID, s.uploaded, stored.Stored)
	}
	pointer, _ := o.View.SnapshotPointer(s.Row.ID)
	s.above = max(stored.Known, pointer.Index, s.uploaded, end)
	if s.stored, s.FromStore = stored, unreadable != nil || s.behind(stored, latest); !s.FromStore {
		s.FromStore, err = s.unusable(ctx, o, stored, stored.Known > s.certain(latest))
	}
	if s.FromStore {
		s.State = stored.State
	}
	return err
}

// prove reads the record in force, and sets Doubt unless that proves the survivor complete.
func (s *Shard) prove(ctx context.Context, o *Options) (insync.Record, error) {
	r, err := s.ledger.InForceBefore(ctx, s.term())
	_, term := s.remains.End()
	switch {
	case errors.Is(err, insync.ErrDamaged):
		s.Doubt = err.Error()
	case err != nil:
		return r, err
	case s.unfinished(&r, o.Self.ID) && r.Lossy:
		s.Doubt = "a recovery with --accept-loss was begun here, and has not ended"
		return s.beforeClaims(ctx, r, o.Self.ID)
	case r.Term == 0:
		s.Doubt = "the store has no record of its in-sync set"
	case !r.Binding || !o.View.Cluster().AcksInSync(s.Row.ID):
		s.Doubt = "not all of its brokers ran with ack.policy insync"
	case !r.Proves(o.Self.ID):
		s.Doubt = fmt.Sprintf("this broker was not in its in-sync set, as recorded at %s", r.Written.UTC().Format(time.RFC3339))
	case term < r.Term: // a member has the first entry of the record's term
		s.Doubt = "this data directory is older than the record that names it: is it a copy?"
	case s.rolledBack != nil:
		s.Doubt = "the store knows of acknowledged entries that this data directory lacks: is it an older copy?"
	case s.copied:
		s.Doubt = "this data directory is a copy, and its broker may have gone on after it was taken"
	case s.unleased != "":
		s.Doubt, s.CompleteUntil = s.unleased, s.leaseEnd
	}
	return r, nil
}

// unfinished tells the claim of a recovery that was cut off here.
func (s *Shard) unfinished(r *insync.Record, self metadata.ReplicaID) bool {
	return r.IsClaim() && r.Proves(self) && r.Term > shard.FirstTerm(s.Row.Incarnation)
}

// beforeClaims goes back from r to the record that the first try has found. Its term tells which
// of the store's snapshots count.
func (s *Shard) beforeClaims(ctx context.Context, r insync.Record, self metadata.ReplicaID) (_ insync.Record, err error) {
	for s.unfinished(&r, self) {
		if r, err = s.ledger.InForceBefore(ctx, r.Term); err != nil && !errors.Is(err, insync.ErrDamaged) {
			return r, err
		}
	}
	return r, nil
}

// behind tells whether the shard goes on better from the store than from the log here.
// latest is the last term that is known to have had a leader.
func (s *Shard) behind(stored *restore.Shard, latest uint64) bool {
	last, _ := s.remains.End()
	end := s.certain(latest)
	// Other shards rely on each step of a move that the store has, and on none that was replaced.
	superseded := stored.Known > end || end < last
	if stored.Stored > end || superseded && !partition.MovesOf(stored.State).Equal(partition.MovesOf(s.State)) {
		return true
	}
	hasMore := slices.ContainsFunc(s.Partitions(), func(b partition.Bounds) bool {
		v, ok := stored.State.View(b.Key)
		if !ok {
			return stored.Known < last // else it was deleted since, or has moved away
		}
		return b.LogEnd > v.LogEnd
	})
	return stored.Known > end && !hasMore // the store has later offsets of groups
}

// certain is the last entry of the log that no later leader can have replaced.
func (s *Shard) certain(latest uint64) uint64 {
	last, term := s.remains.End()
	if latest > term {
		return max(s.remains.Hard.Commit, s.remains.Snapshot.Index)
	}
	return last
}

// Partitions are those of the shard, with their ends.
func (s *Shard) Partitions() []partition.Bounds {
	return s.State.Partitions(0, s.State.Status().Partitions, nil)
}

// CheckStart returns insync.ErrRebuilt if the store knows of a later incarnation of a shard
// than both a broker's log and its metadata do. A store that does not answer knows of none.
func CheckStart(ctx context.Context, store object.Store, c *metadata.Cluster, logs map[wal.ShardID]*wal.RecoveredShard) error {
	if len(logs) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, checkWithin)
	defer cancel()
	terms, _ := insync.LastTerms(ctx, store, c.Info.ID) // a leader looks again, with its first record
	for _, row := range c.Shards {
		log := logs[wal.ShardID(row.ID)]
		if log != nil && log.Snapshot.Index > 0 && shard.LaterIncarnation(terms[row.ID], max(log.Hard.Term, shard.FirstTerm(row.Incarnation))) {
			return fmt.Errorf("shard %d: %w, and this broker's etcd knows nothing of it. Stop all brokers that were given up for lost, "+
				"start the one on which `thermocline shard recover` was run, then the others; after `thermocline restore`, start them with empty data directories. %s", row.ID, insync.ErrRebuilt, restoreRemedy)
		}
	}
	return nil
}

// checkWithin bounds what CheckStart adds to a broker's start.
const checkWithin = 5 * time.Second
