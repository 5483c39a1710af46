package sim

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"time"

	"thermocline/ingest/move"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/wal/shard"
)

// Rash are mistakes in moves, planted between a move.Mover and its shard.
type Rash struct {
	// AdoptAtLocalSync: the target says yes when its leader alone has the copy, and is believed
	// from then on.
	AdoptAtLocalSync bool
	// TellUncommitted: the source tells what it has proposed, not what its log has decided.
	TellUncommitted bool
	// ServeUndecided: the target serves its copy at once.
	ServeUndecided bool
	// DropUnasked: a new leader of the target drops the copy.
	DropUnasked bool
	// SameEpochs: epochs follow the target's terms, however low these are.
	SameEpochs bool
	// ReleaseAll: a lender lets go of all records when the first are deleted.
	ReleaseAll bool
}

// mover is the real move.Mover of a leader in one term, and all that it sees and does: its
// move.Shard, move.View and move.Peers.
type mover struct {
	*move.Mover
	m    *moves
	r    *replica
	set  *partition.Set
	gen  int
	term uint64
	// skipped is added to its clock, so that it never rests for longer than a run takes.
	skipped time.Duration
}

func newMover(m *moves, r *replica) *mover {
	l := &mover{m: m, r: r, set: r.set.Set, gen: r.node.gen, term: r.core.Leadership().Term}
	l.Mover = move.New(move.Options{
		ID: metadata.ShardID(shardID(r.shard)), Term: l.term, Shard: l, View: l, Peers: l, Store: etcd{m.store, l}, Stored: l.stored,
		Pace: &move.Pace{}, Stats: &move.Stats{},
		Intend: func(context.Context, move.Attempt, *partition.Intent) error { return nil }, // no shard is rebuilt with a loss here
		Now:    func() time.Time { return time.UnixMilli(r.node.clock()).Add(l.skipped) }, Logger: slog.New(slog.DiscardHandler),
	})
	return l
}

// leads by its own account: a deposed one that is cut off works on.
func (l *mover) leads() bool {
	return l != nil && l.r.alive(l.gen) && l.r.core.Leadership().Ready && l.r.core.Leadership().Term == l.term
}

// run is Mover.Run; what fails is tried again.
func (l *mover) run(ctx context.Context) {
	if _, in := partition.MovesOf(l.set).Pending(); l.m.w.o.Rash.DropUnasked {
		_, _ = l.Commit(ctx, &partition.Conclude{Transfer: in})
	}
	for ; l.leads(); l.m.tasks.sleep(ctx, 5, 40) {
		if l.skipped += time.Hour; l.Step(ctx) == nil {
			_, _ = l.Look(ctx)
		}
		if l.m.w.chance(0.1) {
			_ = l.Release(ctx)
		}
	}
}

// call waits for what a leader begins.
func (l *mover) call(ctx context.Context, begin func(done func(error))) error {
	if !l.leads() {
		return shard.ErrNotLeader
	}
	return l.m.tasks.await(ctx, requestTimeout, begin)
}

// remote is a call to etcd or the bucket. One that fails may have its effect all the same, later.
func (l *mover) remote(ctx context.Context, effect func() error) error {
	w := l.m.w
	return l.call(ctx, func(done func(error)) {
		switch {
		case w.now < l.m.awayUntil && !w.calm:
			done(errMoody)
		case w.chance(0.03):
			done(errMoody)
			w.after(w.between(1, 600), func() { _ = effect() })
		default:
			w.after(w.between(1, 8), func() { done(effect()) })
		}
	})
}

func (l *mover) State() *partition.Set { return l.set }

func (l *mover) Commit(ctx context.Context, command any) (any, error) {
	rash, acks := l.m.w.o.Rash, shard.AcksAll
	var claimed any
	switch c := command.(type) {
	case *partition.Freeze:
		if l.m.strike(l.r); rash.SameEpochs {
			c.EpochStep = 0
		}
	case *partition.Adopt:
		if l.m.strike(l.r); rash.AdoptAtLocalSync {
			acks = shard.AcksLeader
		}
		if rash.ServeUndecided {
			l.m.w.command(l.r.shard, &partition.Conclude{Transfer: c.Transfer, Given: true}, func(any, error) {})
		}
	case *partition.Decide:
		if c.Give {
			l.m.strike(l.r)
		}
		if c.Give && rash.TellUncommitted {
			acks, claimed = shard.AcksLeader, true
		}
	case *partition.Conclude:
		if rash.AdoptAtLocalSync {
			claimed = true
		}
	case *partition.Depart:
		l.m.strike(l.r)
	case *partition.MoveLogStarts:
		for _, lent := range partition.MovesOf(l.set).Lent() {
			if rash.ReleaseAll && lent.Ref == c.Starts[0].Ref {
				c.Starts[0].Offset = lent.End
			}
		}
	}
	result, err := l.propose(ctx, command, acks)
	if claimed != nil {
		result = claimed
	}
	return result, err
}

func (l *mover) propose(ctx context.Context, command any, acks shard.Acks) (result any, err error) {
	err = l.call(ctx, func(done func(error)) {
		l.m.w.submit(l.r, &shard.Proposal{
			Commands: []any{command}, Bytes: l.set.Size(command), Acks: acks, Class: shard.ClassSystem,
			Done: func(out []shard.Outcome) { result = out[0].Result; done(out[0].Err) },
		})
	})
	return result, err
}

func (l *mover) Confirm(ctx context.Context) error {
	return l.call(ctx, func(done func(error)) {
		l.m.w.readIndex(l.r, done)
		l.m.w.drain(l.r)
	})
}

func (l *mover) Seal(ctx context.Context) error {
	w := l.m.w
	for upTo, end := l.r.sm.hw, w.now+2*requestTimeout; l.leads() && w.now < end; l.m.tasks.sleep(ctx, 2, 10) {
		if _, pending := l.set.SealPending(); !pending || l.set.Manifest().TieredIndex >= upTo {
			return nil
		}
		if l.r.sealing == 0 {
			w.seal(l.r)
		}
	}
	return errLost
}

func (l *mover) Archive(ctx context.Context) error {
	var image bytes.Buffer
	state := partition.NewSet(partition.Options{Shard: shardID(l.r.shard)})
	l.m.must(l.set.Image().Encode(&image))
	l.m.must(state.Restore(&image))
	return l.remote(ctx, func() error {
		if newest := &l.m.archived[l.r.shard]; *newest == nil || (*newest).Status().Index < state.Status().Index {
			*newest = state
		}
		return nil
	})
}

func (l *mover) stored(_ context.Context, id metadata.ShardID) (*partition.Set, error) {
	if state := l.m.archived[shardAt(uint32(id))]; state != nil {
		return state, nil
	}
	return nil, metadata.ErrNotFound
}

func (l *mover) Cluster() *metadata.Cluster       { return l.m.views[l.r.node.index].cluster }
func (l *mover) Topics() []*metadata.Topic        { return l.m.views[l.r.node.index].topics }
func (l *mover) Cuts() *metadata.Cuts             { return &l.m.views[l.r.node.index].cuts }
func (l *mover) WasDeleted(metadata.TopicID) bool { return false }

func (l *mover) TopicByID(id metadata.TopicID) *metadata.Topic {
	return l.Topics()[slices.IndexFunc(l.Topics(), func(t *metadata.Topic) bool { return t.ID == id })]
}

// Ask asks all replicas, and takes the first answer.
func (l *mover) Ask(ctx context.Context, to metadata.ShardID, q move.Question) (first move.Answer, err error) {
	m, from := l.m, l.r.node.index
	err = l.call(ctx, func(done func(error)) {
		if !slices.ContainsFunc(m.movers[shardAt(uint32(to))][:], (*mover).leads) {
			done(shard.ErrNotLeader)
		}
		for i := range nodes {
			m.send(from, i, func() {
				m.movers[shardAt(uint32(to))][i].hear(q, func(a move.Answer) {
					m.send(i, from, func() { first = a; done(nil) })
				})
			})
		}
	})
	return first, err
}

func (l *mover) hear(q move.Question, answer func(move.Answer)) {
	if !l.leads() {
		return
	}
	l.m.tasks.start(func(ctx context.Context) {
		a, err := l.Answer(ctx, q)
		l.m.w.log("move-answer", uint64(l.r.node.index), uint64(l.r.shard), uint64(q.Kind), q.Number, b2u(a.Yes && err == nil))
		if err == nil && l.r.alive(l.gen) {
			answer(a)
		}
	})
}

func (l *mover) Announce(_ context.Context, n *move.Notice) {
	for i := range nodes {
		l.m.send(l.r.node.index, i, func() {
			for _, p := range n.Partitions {
				l.m.views[i].place(partition.Key{Topic: p.Topic, Partition: p.Partition}, p.To, p.ToBase)
			}
		})
	}
}

// etcd is the metadata store of a mover.
type etcd struct {
	metadata.Store
	l *mover
}

func (e etcd) Get(ctx context.Context, key string) (metadata.Row, error) {
	return e.Store.Get(context.WithoutCancel(ctx), key)
}

func (e etcd) Commit(ctx context.Context, t metadata.Txn) (revision int64, err error) {
	err = e.l.remote(ctx, func() (err error) {
		revision, err = e.Store.Commit(context.Background(), t)
		return err
	})
	return revision, err
}
