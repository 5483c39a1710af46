package shard

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal"
	"thermocline/wal/transport"
	"thermocline/wal/vfs"
)

// Bounds of a runner.
const (
	// DefaultTick is Raft's clock: heartbeats every 2 ticks, elections after 12.
	DefaultTick = 50 * time.Millisecond
	// toDisk stops taking MsgApps while so much is on its way to the disk: at
	// most that, and a sixteenth of the log's budget.
	toDisk = 32 << 20
	// throttleFrom is the share of the log's budget (1/1000) from which intake
	// of client data slows down; at fullAt it stops.
	throttleFrom, fullAt = 750, 1000
	// freeShare of what is left of the budget is what one shard may take in one
	// tick (120 MB/s of an empty log of 64 MiB), so that half a dozen shards that
	// share a log do not use it up before its owner has told how full it is; and
	// throttleShare once it is throttled, when they stay below half of what is
	// left for the five ticks that the report of another broker, whose log is
	// trimmed later, may be late. A log that runs full all the same refuses
	// appends for a moment, which costs a resend.
	freeShare, throttleShare = 8, 64
	// throttleLeast keeps a throttled shard going, one payload at a time.
	throttleLeast = 64 << 10
	// defaultBudget is assumed when Config.Budget is not set.
	defaultBudget = 1 << 30
	// pressureAt is the share from which every trimmable byte is worth a snapshot.
	pressureAt = 500
	// unacknowledgedMax bounds the applied entries whose clients wait for the in-sync set.
	unacknowledgedMax = 1 << 14
	// handoverMax bounds the hand-over of leadership when a runner closes.
	handoverMax = 2 * time.Second
)

// Config is what a Runner needs beside the core's options.
type Config struct {
	// Core's ReadPayload, OpenSnapshot and (for a new replica) Recovered are
	// set by the runner.
	Core Options
	Log  Log
	// FS and Dir hold the snapshot files (the log's directory).
	FS  vfs.FS
	Dir string
	// Voters, with no Recovered, makes the first start of a new shard's replica;
	// without Voters the replica waits to be added by the leader.
	Voters []ReplicaID
	// First is the state that a new shard's replicas begin with.
	First First
	// Send hands a message to the transport; it must not block, and owns the
	// message's payloads.
	Send func(m *transport.Message)
	// Record puts an in-sync set in force, within a bounded time (Core.Recorded). It is
	// needed with Core.InSync.
	Record func(ctx context.Context, r InSyncRecord) error
	// Load tells of this broker's log, once in a tick; nil means empty and sound.
	Load func() Load
	// Budget is what 1000 of Load.LogUsed stands for, in bytes (1 GiB when 0). It
	// bounds what is on its way to the log.
	Budget int64
	Tick   time.Duration
	Now    func() time.Time
}

// Runner drives one shard replica: one goroutine owns the core, with the clock,
// the log and the transport around it. All methods are safe for concurrent use.
type Runner struct {
	c     Config
	core  *Core
	stats *Stats
	log   *slog.Logger

	lead      atomic.Pointer[Leadership]
	full      atomic.Bool // intake of client data is refused
	fail      atomic.Pointer[error]
	crowded   atomic.Bool // by full volumes
	stateless atomic.Bool

	queues      *queues
	subscribers subscribers
	outlet      outlet
	recorder    recorder

	stop    chan struct{}
	stopped sync.Once
	done    chan struct{}
	workers sync.WaitGroup
	stream  sync.Mutex // one snapshot stream is taken in at a time
	// toDiskMax bounds what is on its way to the disk, in bytes.
	toDiskMax int
	allow     int // bytes that throttled intake may take in this tick
	late      lateness
}

// NewRunner starts a replica: it recovers, or writes a new shard's first
// snapshot, and begins to run.
func NewRunner(c Config) (*Runner, error) {
	if c.Tick == 0 {
		c.Tick = DefaultTick
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Budget == 0 {
		c.Budget = defaultBudget
	}
	share := int(max(c.Budget/16, 2*PayloadMaxBytes))
	if c.Core.LogBytes == 0 {
		c.Core.LogBytes = c.Budget
	}
	if c.Core.UncommittedBytes == 0 {
		c.Core.UncommittedBytes = min(toDisk, share)
	}
	c.Core.defaults()
	id := c.Core.Shard
	c.Core.ReadPayload = logReader(c.Log, id, c.Core.Buffers)
	c.Core.OpenSnapshot = func(file string) (SnapshotMeta, io.ReadCloser, error) {
		return OpenSnapshot(c.FS, c.Dir, file)
	}
	r := &Runner{
		c: c, stats: c.Core.Stats, log: c.Core.Logger, queues: newQueues(),
		outlet: outlet{pass: c.Send}, stop: make(chan struct{}), done: make(chan struct{}),
	}
	r.toDiskMax = min(toDisk, share)
	r.allow = share // until the first tick says otherwise
	r.c.Core.Publish = func(l Leadership, failed error) {
		if failed != nil {
			r.fail.Store(&failed)
		}
		r.recorder.count(&r.core.members)
		r.lead.Store(&l)
	}
	r.c.Core.InSync = r.recorder.start(c.Core.InSync)
	r.lead.Store(&Leadership{})
	if err := r.first(); err != nil {
		return nil, err
	}
	if err := contained(func() (err error) {
		r.core, err = NewCore(r.c.Core)
		return err
	}); err != nil {
		return nil, err
	}
	if err := r.clean(); err != nil {
		return nil, err
	}
	r.stateless.Store(r.core.at.stateless)
	go r.run()
	return r, nil
}

// first makes a new shard's replica durable before it runs.
func (r *Runner) first() error {
	if r.c.Core.Recovered != nil || len(r.c.Voters) == 0 {
		return nil
	}
	var voters []uint64
	for _, v := range r.c.Voters {
		voters = append(voters, uint64(v))
	}
	slices.Sort(voters)
	a, rec, err := InitialSnapshot(r.c.FS, r.c.Dir, r.c.Core.Shard, voters, r.c.First)
	if err != nil {
		return err
	}
	if err := r.submitAndWait(a); err != nil {
		return fmt.Errorf("shard %d: first append: %w", r.c.Core.Shard, err)
	}
	r.c.Core.Recovered = rec
	return nil
}

func (r *Runner) submitAndWait(a *wal.Append) error { return SubmitAndWait(r.c.Log, a) }

// SubmitAndWait returns once an append, whose Done it sets, is durable or has failed.
func SubmitAndWait(log Log, a *wal.Append) error {
	done := make(chan error, 1)
	a.Done = func(err error) { done <- err }
	log.Submit(a)
	return <-done
}

// clean removes this shard's snapshot files that the log does not point to:
// unfinished ones, and those replaced just before a crash.
func (r *Runner) clean() error {
	names, err := r.c.FS.List(r.c.Dir)
	if err != nil {
		return fmt.Errorf("shard %d: list snapshots: %w", r.c.Core.Shard, err)
	}
	for _, name := range StaleSnapshots(names, r.c.Core.Shard, r.core.snapshots.files.current) {
		if err := r.c.FS.Remove(r.c.Dir + "/" + name); err != nil {
			return fmt.Errorf("shard %d: remove %s: %w", r.c.Core.Shard, name, err)
		}
	}
	return nil
}

// StaleSnapshots picks the snapshot files of a shard that are not current.
func StaleSnapshots(names []string, id wal.ShardID, current string) []string {
	prefix := fmt.Sprintf("shard-%08x-", uint32(id))
	var stale []string
	for _, n := range names {
		if len(n) > len(prefix) && n[:len(prefix)] == prefix && n != current {
			stale = append(stale, n)
		}
	}
	return stale
}

func (r *Runner) run() {
	defer close(r.done)
	tick := time.NewTicker(untilTick(time.Now(), r.c.Tick, r.c.Core.ID))
	defer tick.Stop()
	aligned := false
	for {
		select {
		case <-r.queues.wake:
		case <-tick.C:
			if !aligned {
				aligned = true
				tick.Reset(r.c.Tick)
			}
			r.pass()
			r.guard(r.ticked)
		case <-r.stop:
			r.finish()
			return
		}
		for r.pass() {
		}
	}
}

// untilTick is the time until the first tick. The shards of one broker tick
// together, so that their heartbeats leave as one and wake everybody once; those
// of different brokers do not, or they would stand for election at the same time.
func untilTick(now time.Time, tick time.Duration, id ReplicaID) time.Duration {
	phase := time.Duration(uint64(id) % uint64(tick))
	return tick - (time.Duration(now.UnixNano())-phase)%tick
}

func (r *Runner) ticked() {
	var load Load
	if r.c.Load != nil {
		load = r.c.Load()
	}
	load.LateTicks = r.late.tick(time.Now(), r.c.Tick)
	r.core.SetLoad(load)
	worst := int(r.core.room.worst())
	r.full.Store(worst >= fullAt)
	r.crowded.Store(r.core.room.crowded())
	r.recorder.crowded.Store(len(r.core.proposals.applied)+len(r.core.proposals.repeats) >= unacknowledgedMax)
	if worst >= throttleFrom && worst < fullAt {
		r.stats.Throttled.Add(1)
	}
	share := intakeShare(r.c.Budget, worst)
	// What the last proposal took beyond its share is paid back first.
	r.allow = min(r.allow+share, share)
	r.outlet.tick()
	r.core.Tick()
	r.drain()
}

// intakeShare is how many bytes of client data a shard may take in one tick
// when the fullest log among its replicas has used worst/1000 of its budget.
func intakeShare(budget int64, worst int) int {
	left := int(budget) / fullAt * max(0, fullAt-worst)
	switch {
	case worst >= fullAt:
		return 0
	case worst >= throttleFrom:
		return max(left/throttleShare, throttleLeast)
	}
	return max(left/freeShare, throttleLeast)
}

// pass takes what waits and works on it once: results before messages before
// proposals, so that what frees room comes first.
func (r *Runner) pass() bool {
	results, control, msgApps := r.queues.take(r.core.appends.bytes < r.toDiskMax)
	for _, fn := range results {
		r.guard(fn)
	}
	for _, in := range control {
		r.step(in)
	}
	for _, in := range msgApps {
		r.step(in)
	}
	did := len(results)+len(control)+len(msgApps) > 0
	if did {
		r.guard(r.drain)
	}
	return r.propose() || did
}

// propose gives queued proposals to the core, as far as it takes any.
func (r *Runner) propose() bool {
	open, refusal := r.core.Intake()
	if refusal != nil {
		r.queues.refuse(refusal)
	}
	if !open {
		return false
	}
	batch := r.queues.proposals(&r.allow)
	if len(batch) == 0 {
		return false
	}
	r.outlet.rounds++
	r.guard(func() {
		r.core.Propose(batch, r.c.Now().UnixMilli())
		r.drain()
	})
	return true
}

// drain carries out what the core asks for.
func (r *Runner) drain() {
	out := r.core.TakeOutbox()
	r.stateless.Store(r.core.at.stateless)
	for _, s := range out.Appends {
		id := s.ID
		s.Append.Done = func(err error) { r.post(func() { r.core.AppendDone(id, err) }) }
		r.c.Log.Submit(s.Append)
	}
	r.outlet.send(out.Messages, r.core.proposals.entries > 0)
	for _, l := range out.Loads {
		r.workers.Go(func() {
			var b []byte
			err := contained(func() (err error) {
				b, err = r.c.Core.ReadPayload(l.Index, l.Term)
				return err
			})
			r.post(func() { r.core.PayloadLoaded(l, b, err) })
		})
	}
	if s := out.Snapshot; s != nil {
		r.workers.Go(func() {
			err := contained(func() error {
				return WriteSnapshot(r.c.FS, r.c.Dir, s.File, s.Meta, s.Image.Encode)
			})
			r.post(func() { r.core.SnapshotWritten(s, err) })
		})
	}
	if out.Record != nil {
		r.record(out.Record)
	}
	for _, name := range out.Remove {
		if err := r.c.FS.Remove(r.c.Dir + "/" + name); err != nil {
			r.log.Warn("snapshot file not removed", "shard", r.c.Core.Shard, "file", name, "reason", err)
		}
	}
	if out.Leadership != nil {
		r.recorder.count(&r.core.members)
		r.subscribers.tell(*out.Leadership)
	}
}

// post lets the goroutine run fn; after the runner has stopped fn is dropped.
func (r *Runner) post(fn func()) bool { return r.queues.post(fn) }

// ask runs fn on the shard's goroutine and returns its answer, or ErrStopped.
func ask[T any](ctx context.Context, r *Runner, fn func() T) (answer T, err error) {
	got := make(chan T, 1)
	if !r.post(func() { got <- fn() }) {
		return answer, ErrStopped
	}
	select {
	case answer = <-got:
		return answer, nil
	case <-r.done:
		return answer, ErrStopped
	case <-ctx.Done():
		return answer, ctx.Err()
	}
}

// finish ends the goroutine's work: every waiter is answered.
func (r *Runner) finish() {
	r.guard(func() { r.core.Fail(ErrStopped) })
	for _, fn := range r.queues.stop() {
		r.guard(fn) // a stopped core answers everything at once
	}
	r.queues.refuse(ErrStopped)
	r.lead.Store(&Leadership{})
	r.subscribers.tell(Leadership{})
}

func releaseMessage(m *transport.Message) {
	for _, p := range m.Payloads {
		if p != nil {
			p.Release()
		}
	}
	if m.Snapshot != nil {
		m.Snapshot.Close()
	}
}

// Close hands leadership over if it can, then stops. It returns once the
// goroutine has ended and every waiter has been answered.
func (r *Runner) Close(ctx context.Context) error {
	r.HandOver(ctx)
	r.Stop()
	return nil
}

// Stop is Close without a hand-over.
func (r *Runner) Stop() {
	r.stopped.Do(func() { close(r.stop) })
	<-r.done
	r.recorder.cancel()
	r.workers.Wait()
}

// HandOver transfers leadership, if this replica has it, to the most advanced voter, and
// waits for two seconds at most.
func (r *Runner) HandOver(ctx context.Context) {
	if !r.Leadership().Ready {
		return
	}
	ctx, end := context.WithTimeout(ctx, handoverMax)
	defer end()
	lost := make(chan struct{})
	var once sync.Once
	cancel := r.Subscribe(func(l Leadership) {
		if !l.Ready {
			once.Do(func() { close(lost) })
		}
	})
	defer cancel()
	r.post(func() {
		if !r.core.TransferLeader(0) {
			once.Do(func() { close(lost) })
		}
	})
	select {
	case <-lost:
	case <-ctx.Done():
	case <-r.done:
	}
}

// Propose queues a proposal, or says why not, and then will not answer it: ErrBusy
// when the queue is full; ErrLogFull; else an error that does not go away by waiting
// a little.
func (r *Runner) Propose(p *Proposal) error {
	if err := r.refuses(p.Class); err != nil {
		return err
	}
	if crowded := p.Acks == AcksAll && r.recorder.crowded.Load(); crowded || !r.queues.propose(p) {
		r.stats.QueueFull.Add(1)
		return ErrBusy
	}
	return nil
}

// refuses is why the shard takes no proposals of that class at the moment, or nil.
func (r *Runner) refuses(class Class) error {
	switch l := r.lead.Load(); {
	case r.fail.Load() != nil:
		return ErrStopped
	case l.Leader != r.c.Core.ID || l.Leader == 0:
		return ErrNotLeader
	case !l.Ready:
		return ErrNotReady
	case class != ClassSystem && r.full.Load(), class == ClassClient && r.crowded.Load():
		r.stats.LogFull.Add(1)
		return ErrLogFull
	}
	return nil
}

// Leadership is the replica's newest view of who leads.
func (r *Runner) Leadership() Leadership { return *r.lead.Load() }

// Failed is why the replica is out of service, or nil.
func (r *Runner) Failed() error {
	if p := r.fail.Load(); p != nil {
		return *p
	}
	return nil
}

// Fail takes the replica out of service (Core.Fail).
func (r *Runner) Fail(err error) { r.post(func() { r.core.Fail(err) }) }

// Subscribe calls fn on the shard's goroutine at each change of leadership,
// beginning with the next; it must not block. cancel ends it.
func (r *Runner) Subscribe(fn func(Leadership)) (cancel func()) { return r.subscribers.add(fn) }

// ReadIndex calls done on the shard's goroutine once leadership has been
// confirmed by a quorum after this call, or with why not.
func (r *Runner) ReadIndex(done func(error)) {
	if !r.post(func() { r.core.ReadIndex(done) }) {
		done(ErrStopped)
	}
}

// Payload returns a live entry's payload, from the tail cache or the log.
func (r *Runner) Payload(index, term uint64) (PayloadView, error) { return r.core.View(index, term) }

// TransferLeader asks for leadership to go to another replica.
func (r *Runner) TransferLeader(to ReplicaID) {
	r.post(func() { r.core.TransferLeader(to) })
}

// RequestSnapshot asks for a snapshot at the next occasion.
func (r *Runner) RequestSnapshot() { r.post(r.core.RequestSnapshot) }

// ProposeConfChange proposes a change of replicas; done learns its fate.
func (r *Runner) ProposeConfChange(changes []*raftpb.ConfChangeSingle, done func(error)) {
	if !r.post(func() { r.core.ProposeConfChange(changes, done) }) {
		done(ErrStopped)
	}
}

// Receive takes a message for this shard. A MsgApp waits while too much is on
// its way to the disk already; anything else never does.
func (r *Runner) Receive(in *transport.Inbound) {
	if !r.queues.receive(in) {
		r.c.Core.Buffers.putAll(in.Payloads)
	}
}

// ReceiveSnapshot takes a snapshot stream in and returns once it is durable
// and restored, or was not needed.
func (r *Runner) ReceiveSnapshot(in *transport.Inbound, stream io.Reader) error {
	r.stream.Lock()
	defer r.stream.Unlock()
	index := in.Raft.GetSnapshot().GetMetadata().GetIndex()
	var refused error
	file, err := ask(context.Background(), r, func() (file string) {
		file, refused = r.core.BeginReceive(index)
		return file
	})
	if err != nil || refused != nil {
		return errors.Join(err, refused)
	}
	sink := StreamSink{
		FS: r.c.FS, Dir: r.c.Dir, File: file, Shard: r.c.Core.Shard, Buffers: r.c.Core.Buffers,
		Submit: r.submitAndWait, CheckPayload: r.c.Core.CheckPayload,
	}
	defer func() {
		if err := sink.End(); err != nil {
			r.log.Warn("what a snapshot stream has staged stays in the log for now", "shard", r.c.Core.Shard, "reason", err)
		}
	}()
	rs, err := sink.Receive(stream)
	if err != nil {
		return errors.Join(err, r.c.FS.Remove(r.c.Dir+"/"+sink.File))
	}
	done := make(chan error, 1)
	rs.Done = func(err error) { done <- err }
	if !r.post(func() { r.core.StepSnapshot(in, rs) }) {
		return ErrStopped
	}
	select {
	case err := <-done:
		return err
	case <-r.done:
		return ErrStopped
	}
}

// Unreachable says that messages to a replica were dropped.
func (r *Runner) Unreachable(to ReplicaID) {
	r.post(func() { r.core.Unreachable(to) })
}

// SnapshotSent tells the outcome of a stream to a replica.
func (r *Runner) SnapshotSent(to ReplicaID, err error) {
	r.post(func() { r.core.SnapshotSent(to, err) })
}
