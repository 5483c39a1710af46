package sim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"thermocline/ingest/partition"
	"thermocline/tiering"
	"thermocline/tiering/format"
	stored "thermocline/tiering/object"
	"thermocline/wal/shard"
)

// life is how objects leave the store in runs that have it (plan.life): log starts
// move, topics are deleted and made anew, directory runs leave out what is dead, the
// collector (tiering.Collector) deletes what commits have left, and leaders look for
// orphans; one partition is compacted (tables). Checkers know what refers to what.
type life struct {
	w      *world
	tables tables
	// covers are the segments that a run refers to, by the run's key.
	covers map[string][]string
	// refs are the objects that a shard refers to, by what its first replica has
	// applied; manifest is what they were made of.
	refs     [shards]map[string]bool
	manifest [shards]*format.Manifest
	// dropped is when, and at which index, the shard let go of an object.
	dropped map[string]dropped
	// unnamed are objects that a commit has left without naming them.
	unnamed map[string]bool
	// archived is each shard's newest snapshot in the store.
	archived [shards]archived
	ended    bool
}

type dropped struct {
	at    int64
	index uint64
}

type archived struct {
	index uint64
	refs  map[string]bool
}

// Reckless are mistakes of those who delete objects.
type Reckless struct {
	// WithoutSnapshot: a snapshot that still refers to an object is no reason to keep it.
	WithoutSnapshot bool
	// WithoutGrace: it goes at once.
	WithoutGrace bool
	// OwnTerm: what nobody refers to is an orphan in the term in which it was uploaded.
	OwnTerm bool
	// Forget: commits never name what they leave.
	Forget bool
	// OneLook: what a look for orphans finds without a reference goes at once.
	OneLook bool
	// PassOver: a run whose commit was refused is taken for compacted.
	PassOver bool
	// UpToHW: a directory run leaves out all that was ever acknowledged.
	UpToHW bool
}

const (
	// lifeGrace is longer than a replica that serves may lag behind here.
	lifeGrace = 2500 * milli
	lifeEvery = 150 * milli
	lifeMax   = 20 * second
)

func (w *world) startLife() {
	w.life = &life{w: w, covers: map[string][]string{}, dropped: map[string]dropped{}, unnamed: map[string]bool{}, tables: tables{rows: map[string][]string{}}}
	for s := range shards {
		w.life.refs[s] = map[string]bool{}
		c := &producer{w: w, shard: s, pid: -1, key: topicKey(s, partitions), fleeting: true}
		w.clients = append(w.clients, c)
		w.after(w.between(800, 1500), c.work)
		w.life.again(lifeEvery, func() { w.life.expire(s) })
		w.life.again(lifeEvery, func() { w.life.merge(s) })
		every := 2 * lifeEvery
		if w.o.Seed%2 == 1 { // longer than the grace
			every = 2 * lifeGrace
		}
		w.life.again(every, func() { w.life.archive(s) })
		w.life.again(lifeEvery, func() { w.life.collect(s) })
		w.life.again(5*lifeEvery, func() { w.life.scrub(s) })
		w.life.startTable(s)
	}
}

// again calls fn now and then, also in the calm, until all is done.
func (l *life) again(mean int64, fn func()) {
	l.w.after(l.w.between(mean/2, mean*3/2), func() {
		if !l.ended {
			fn()
			l.again(mean, fn)
		}
	})
}

// leader is the shard's leader by its own account; nil if there is none.
func (l *life) leader(s int) *replica {
	if r := l.w.leaderOf(s); r != nil && r.core.Leadership().Ready {
		return r
	}
	return nil
}

// name makes an object's name, which is never used twice.
func (w *world) name(kind format.Kind, s int, term, number uint64) string {
	w.store.names++
	return format.Name{Kind: kind, Shard: shardID(s), Term: term, Number: number, Random: w.store.names}.Key()
}

func named(key string) format.Name {
	n, err := format.ParseName(key)
	if err != nil {
		panic(err)
	}
	return n
}

// expire moves some log starts, as retention does.
func (l *life) expire(s int) {
	r := l.leader(s)
	if r == nil || l.w.quiet {
		return
	}
	var starts []partition.LogStart
	for _, b := range r.set.Partitions(0, 100, nil) {
		if room := b.HW - b.LogStart; b.Key != tableKey(s) && room > 8 && l.w.rng.IntN(3) == 0 {
			starts = append(starts, partition.LogStart{Ref: b.Ref, Offset: b.LogStart + l.w.rng.Int64N(room)})
		}
	}
	if len(starts) > 0 {
		l.w.counts.Expired++
		l.w.command(s, &partition.MoveLogStarts{Starts: starts}, func(any, error) {})
	}
}

// merge commits a directory run that leaves out what is dead, over the loose segments
// or in place of all runs.
func (l *life) merge(s int) {
	r := l.leader(s)
	if r == nil {
		return
	}
	m := r.set.Manifest()
	run := format.RunRow{Level: 1}
	var keys, table []string
	var replaces []format.RunRow
	switch {
	case r.round == nil && (len(m.Runs) >= 3 || len(m.Segments) == 0 && len(m.Runs) > 0 && l.w.calm):
		run.First, run.Last = m.Runs[0].First, m.Runs[len(m.Runs)-1].Last
		replaces = m.Runs
		for _, o := range m.Runs {
			keys = append(keys, l.covers[o.Key]...)
			table = append(table, l.tables.rows[o.Key]...)
		}
		if l.w.calm && !slices.ContainsFunc(keys, func(k string) bool { return l.dead(r, k) && !slices.Contains(table, k) }) {
			return // nothing comes of it
		}
	case len(m.Segments) > 0:
		run.First, run.Last = m.Segments[0].ID, m.Segments[len(m.Segments)-1].ID
		for _, o := range m.Segments {
			keys = append(keys, o.Key)
			if len(l.w.store.objects[o.Key].parts[tableKey(s)]) > 0 {
				table = append(table, o.Key)
			}
		}
	default:
		return
	}
	l.commit(r, run, replaces, keys, table, func(error) {})
}

// commit has a run take the place of others. Of the objects keys it refers to those that
// somebody may still read; table are the ones that have its part of the compacted partition.
func (l *life) commit(r *replica, run format.RunRow, replaces []format.RunRow, keys, table []string, done func(error)) {
	s, m, term := r.shard, r.set.Manifest(), r.core.Leadership().Term
	run.ID = 1
	for _, o := range m.Runs {
		run.ID = max(run.ID, o.ID+1)
	}
	var alive, gone []string
	for _, k := range keys {
		if l.dead(r, k) && !slices.Contains(table, k) {
			gone = append(gone, k)
		} else {
			alive = append(alive, k)
		}
	}
	var ids []uint32
	for _, o := range replaces {
		ids = append(ids, o.ID)
		if o.Key != "" {
			gone = append(gone, o.Key)
		}
	}
	if m.Fence.Key != "" {
		gone = append(gone, m.Fence.Key)
	}
	fence := format.FenceRow{Key: l.w.name(format.KindFence, s, term, uint64(run.ID))}
	l.w.store.objects[fence.Key] = &object{}
	made := []string{fence.Key}
	if len(alive) > 0 {
		run.Key, run.Pages = l.w.name(format.KindRun, s, term, uint64(run.ID)), 1
		l.w.store.objects[run.Key] = &object{}
		l.covers[run.Key], l.tables.rows[run.Key] = alive, table
		made = append(made, run.Key)
	}
	for _, k := range table { // one that was written for this run
		if len(replaces) == 1 && !slices.Contains(l.covers[replaces[0].Key], k) {
			made = append(made, k)
		}
	}
	var garbage []format.Name
	for _, k := range gone[:min(len(gone), partition.MaxGarbageNames)] {
		garbage = append(garbage, named(k))
	}
	switch {
	case l.w.o.Reckless.Forget:
		garbage = nil
	case !l.w.calm && l.w.chance(0.1) && run.Key != "": // an older broker has a replica
		garbage = nil
		for _, k := range gone {
			l.unnamed[k] = true
		}
	}
	l.w.command(s, &partition.CommitRun{Run: run, Replaces: ids, Fence: fence, Garbage: garbage}, func(_ any, err error) {
		if err != nil && definite(err) {
			r.giveUp(made...)
		}
		done(err)
	})
}

// giveUp notes objects that no commit of this leader will name.
func (r *replica) giveUp(keys ...string) {
	if r.node.w.life == nil {
		return
	}
	for _, k := range keys {
		r.givenUp = append(r.givenUp, named(k))
	}
}

// dead: a segment has nothing that anybody may still read, but for the table.
func (l *life) dead(r *replica, key string) bool {
	o := l.w.store.objects[key]
	if o == nil {
		return true
	}
	for k, batches := range o.parts {
		if k == tableKey(r.shard) {
			continue // its run says which objects have it
		}
		b := r.set.Bounds([]format.PartitionRef{o.refs[k]}, nil)[0]
		from := b.LogStart
		if l.w.o.Reckless.UpToHW {
			from = b.HW
		}
		if b.Exists && batches[len(batches)-1].LastOffset() >= from {
			return false
		}
	}
	return true
}

// learn takes what the first replica to apply an entry refers to now.
func (l *life) learn(s int, m *format.Manifest, index uint64) {
	if m == l.manifest[s] {
		return
	}
	now := l.references(m)
	for k := range l.refs[s] {
		if !now[k] {
			l.dropped[k] = dropped{l.w.now, index}
		}
	}
	l.refs[s], l.manifest[s] = now, m
}

func (l *life) references(m *format.Manifest) map[string]bool {
	refs := map[string]bool{}
	for _, r := range m.Segments {
		refs[r.Key] = true
	}
	for _, r := range m.Runs {
		refs[r.Key] = true
		for _, k := range l.covers[r.Key] {
			refs[k] = true
		}
	}
	refs[m.Fence.Key] = true
	delete(refs, "")
	return refs
}

// archive brings the shard's snapshot into the store, some time later.
func (l *life) archive(s int) {
	if r := l.leader(s); r != nil {
		a := archived{r.set.Status().Index, l.references(r.set.Manifest())}
		l.w.after(l.w.between(10, 300), func() {
			if a.index > l.archived[s].index {
				l.archived[s] = a
			}
		})
	}
}

// collect lets the leader's collector do a round.
func (l *life) collect(s int) {
	r := l.leader(s)
	if r == nil {
		return
	}
	if term := r.core.Leadership().Term; r.collector == nil || r.collects != term {
		r.collects = term
		r.collector = tiering.NewCollector(tiering.CollectOptions{
			Cluster: "sim", Store: yard{l, r}, Queue: queue{r},
			Snapshot: func() uint64 {
				if l.w.o.Reckless.WithoutSnapshot {
					return 1 << 62
				}
				return l.archived[s].index
			},
			AskSnapshot: func(uint64) {},
			Grace: func() time.Duration {
				if l.w.o.Reckless.WithoutGrace {
					return 0
				}
				return time.Duration(lifeGrace) * time.Millisecond
			},
			Stats: &tiering.CollectStats{}, Logger: slog.New(slog.DiscardHandler), Now: func() time.Time { return time.UnixMilli(l.w.now) },
		})
	}
	_, _ = r.collector.Round(context.Background()) // whatever fails is repeated
}

// scrub has the leader look for orphans.
func (l *life) scrub(s int) {
	r := l.leader(s)
	if r == nil {
		return
	}
	if term := r.core.Leadership().Term; r.looks != term { // an earlier term's are forgotten
		r.looks, r.sightings = term, tiering.Sightings{}
	}
	state := tiering.ScrubState{GivenUp: slices.Clone(r.givenUp), Term: r.set.Status().Term}
	if l.w.o.Reckless.OwnTerm {
		state.Term++
	}
	grace := time.Duration(lifeGrace) * time.Millisecond
	if l.w.o.Reckless.OneLook {
		grace = 0
	}
	covered := l.archived[s].index >= r.set.Status().Index
	refs := l.references(r.set.Manifest())
	for _, g := range r.set.Garbage() {
		for _, n := range g.Names {
			refs[n.Key()] = true
		}
	}
	for _, k := range slices.Sorted(maps.Keys(l.w.store.objects)) {
		n := named(k)
		if n.Shard != shardID(s) || refs[k] || !state.Orphan(n, false) {
			continue
		}
		due := r.sightings.Due(n, time.UnixMilli(l.w.now), grace)
		if covered && due || slices.Contains(state.GivenUp, n) {
			l.w.counts.Orphans++
			l.delete(s, k)
		}
	}
	r.sightings.Looked()
}

// delete is the only way out of the store.
func (l *life) delete(s int, key string) {
	if l.w.store.objects[key] == nil {
		return
	}
	d, was := l.dropped[key]
	switch {
	case l.refs[s][key]:
		l.w.violate("referred-stays", "shard %d: %s is deleted, and referred to", s, key)
	case l.archived[s].refs[key]:
		l.w.violate("snapshot-stays-whole", "shard %d: %s is deleted, and the snapshot at %d refers to it", s, key, l.archived[s].index)
	case was && l.w.now-d.at < lifeGrace:
		l.w.violate("readers-have-time", "shard %d: %s is deleted %d ms after the last reference", s, key, l.w.now-d.at)
	}
	l.w.counts.Collected++
	l.w.log("collect", uint64(s), named(key).Random)
	delete(l.w.store.objects, key)
}

// excused: a replica that has not heard yet that an object is not needed any more may
// miss it, once the grace is over; it says so, and its readers ask again.
func (l *life) excused(r *replica, key string) bool {
	if l == nil {
		return false
	}
	d, ok := l.dropped[key]
	return ok && r.set.Status().Index < d.index
}

// done: the store has what the shards refer to, and nothing else.
func (l *life) done() bool {
	for s := range shards {
		for k := range l.refs[s] {
			if l.w.store.objects[k] == nil {
				return false
			}
		}
		if len(l.left(s)) > 0 {
			return false
		}
	}
	return true
}

// left lists what a shard has in the store and does not refer to. What nobody has named
// may stay until a later term.
func (l *life) left(s int) (keys []string) {
	r := l.leader(s)
	for _, k := range slices.Sorted(maps.Keys(l.w.store.objects)) {
		n := named(k)
		if n.Shard == shardID(s) && !l.refs[s][k] && !(l.unnamed[k] && r != nil && n.Term >= r.set.Status().Term) {
			keys = append(keys, k)
		}
	}
	return keys
}

// finish demands that all garbage goes once the faults have ended.
func (l *life) finish() {
	end, next := l.w.now+lifeMax, l.w.now
	l.w.runUntil(func() bool {
		if l.w.now < next {
			return false
		}
		next += lifeEvery // a look goes over the whole store
		return l.done() || l.w.now > end
	})
	if !l.done() {
		for s := range shards {
			for _, k := range l.left(s) {
				l.w.violate("garbage-goes", "shard %d: %s is left, %d s after the faults have ended", s, k, lifeMax/second)
			}
		}
		l.w.violate("garbage-goes", "something is missing in the store")
	}
	l.ended = true
}

// queue is a shard's garbage as its collector sees it.
type queue struct{ r *replica }

// Garbage implements tiering.GarbageQueue. Clocks here are wrong by more than the
// grace, so that only what the leader has seen itself counts.
func (q queue) Garbage() (out []tiering.Garbage) {
	for _, g := range q.r.set.Garbage() {
		out = append(out, tiering.Garbage{Index: g.Index, Names: g.Names})
	}
	return out
}

// Collected implements tiering.GarbageQueue.
func (q queue) Collected(_ context.Context, upTo uint64, spared []uint64) error {
	w := q.r.node.w
	w.submit(q.r, &shard.Proposal{
		Commands: []any{&partition.Collected{UpTo: upTo, Spared: spared}}, Bytes: 100, Acks: shard.AcksAll, Class: shard.ClassSystem,
		Done: func([]shard.Outcome) {},
	})
	return nil // what is lost is repeated
}

// yard is the store as a collector sees it: it only deletes, and not always.
type yard struct {
	l *life
	r *replica
}

var errMoody = errors.New("sim: the store says no")

// Delete implements object.Store.
func (y yard) Delete(_ context.Context, keys []string) (map[string]error, error) {
	if y.l.w.chance(0.1) {
		return nil, errMoody
	}
	failed := map[string]error{}
	for _, k := range keys {
		if y.l.w.chance(0.02) {
			failed[k] = errMoody
			continue
		}
		y.l.delete(y.r.shard, k[len("sim/"):])
	}
	if y.l.w.chance(0.1) {
		return nil, errMoody // it has done so all the same
	}
	return failed, nil
}

func (yard) unused() error { return fmt.Errorf("sim: %w", stored.ErrRefused) }

// Put implements object.Store.
func (y yard) Put(context.Context, string, stored.Body, stored.PutOptions) error { return y.unused() }

// GetRange implements object.Store.
func (y yard) GetRange(context.Context, string, int64, []byte) (int, error) { return 0, y.unused() }

// Head implements object.Store.
func (y yard) Head(context.Context, string) (stored.Info, error) { return stored.Info{}, y.unused() }

// List implements object.Store.
func (y yard) List(context.Context, string, string, func(stored.Info) bool) error { return y.unused() }

// String implements object.Store.
func (yard) String() string { return "sim" }
