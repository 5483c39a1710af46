package shard

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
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
	// defaultBudget is assumed when Config.Budget is not set.
	defaultBudget = 1 << 30
	// pressureAt is the share from which every trimmable byte is worth a snapshot.
	pressureAt = 500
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
	// Committed is how far others know the shard to have come (Core.RequireAtStart).
	Committed []Position
	// Doubt is the replica's first (Core.SetDoubt).
	Doubt Doubt
	// Send hands a message to the transport; it must not block, and owns the
	// message's payloads.
	Send func(m *transport.Message)
	// Link tells what reaches a peer (transport.Transport.Link). Nil means that all links are up.
	Link func(replica uint64) transport.LinkState
	// LagTicks, if not 0, is InSyncOptions.LagTicks for a replica that keeps no in-sync set.
	LagTicks int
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
	// Pulse, if not nil, delivers the ticks while the shard is idle, and lets it become quiescent.
	Pulse *Pulse
}

// Runner drives one shard replica, with the clock, the log and the transport around the core.
// One goroutine at a time has the core (runner_turns.go), and counts as the shard's. All methods are safe for concurrent use.
type Runner struct {
	Snapshots SnapshotIO
	Follower  FollowerState

	c     Config
	core  *Core
	stats *Stats
	log   *slog.Logger

	lead      atomic.Pointer[Leadership]
	fail      atomic.Pointer[error]
	behind    atomic.Pointer[error]
	stateless atomic.Bool
	caughtUp  atomic.Bool

	queues      *queues
	turn        turn
	admission   admission
	subscribers subscribers
	outlet      outlet
	recorder    recorder

	stop    chan struct{}
	stopped sync.Once
	workers sync.WaitGroup
	// toDiskMax bounds what is on its way to the disk, in bytes.
	toDiskMax int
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
		outlet: outlet{pass: c.Send}, stop: make(chan struct{}),
	}
	r.turn.r = r
	r.turn.log, _ = c.Log.(promptLog)
	r.toDiskMax = min(toDisk, share)
	r.admission = admission{budget: c.Budget, stats: r.stats, allow: share} // until the first tick says otherwise
	r.c.Core.Publish = func(l Leadership, failed error) {
		if failed != nil {
			r.fail.Store(&failed)
		}
		r.recorder.count(&r.core.members)
		r.lead.Store(&l)
	}
	r.c.Core.InSync = r.recorder.start(c.Core.InSync)
	r.lead.Store(&Leadership{})
	if err := r.c.first(); err != nil {
		return nil, err
	}
	if err := contained(func() (err error) {
		if r.core, err = NewCore(r.c.Core); err == nil {
			r.core.links.link = c.Link
			if c.Core.InSync == nil && c.LagTicks > 0 {
				r.core.pace.lagTicks = c.LagTicks
			}
			r.core.SetDoubt(c.Doubt)
			r.core.RequireAtStart(c.Committed...)
		}
		return err
	}); err != nil {
		return nil, err
	}
	r.Snapshots = SnapshotIO{c: &r.c, core: r.core, queues: r.queues}
	if err := r.Snapshots.clean(); err != nil {
		return nil, err
	}
	r.stateless.Store(r.core.at.stateless)
	go r.run()
	return r, nil
}

// first makes a new shard's replica durable before it runs.
func (c *Config) first() error {
	if c.Core.Recovered != nil || len(c.Voters) == 0 {
		return nil
	}
	var voters []uint64
	for _, v := range c.Voters {
		voters = append(voters, uint64(v))
	}
	slices.Sort(voters)
	a, rec, err := InitialSnapshot(c.FS, c.Dir, c.Core.Shard, voters, c.First)
	if err != nil {
		return err
	}
	if err := SubmitAndWait(c.Log, a); err != nil {
		return fmt.Errorf("shard %d: first append: %w", c.Core.Shard, err)
	}
	c.Core.Recovered = rec
	return nil
}

// SubmitAndWait returns once an append, whose Done it sets, is durable or has failed.
func SubmitAndWait(log Log, a *wal.Append) error {
	done := make(chan error, 1)
	a.Done = func(err error) { done <- err }
	log.Submit(a)
	return <-done
}

func (r *Runner) run() {
	defer close(r.queues.done)
	clock := newTicker(time.Now(), r.c.Tick, r.c.Core.ID)
	defer clock.timer.Stop()
	for {
		select {
		case <-r.queues.wake:
			r.queues.acquire()
		case <-clock.timer.C:
			r.queues.acquire()
			r.pass()
			clock.deliver(r)
		case <-r.stop:
			r.queues.acquire()
			r.finish()
			return
		}
		for r.pass() || !r.queues.release() {
			select { // The queues may never be empty.
			case <-clock.timer.C:
				r.pass()
				clock.deliver(r)
			case <-r.stop:
				r.finish()
				return
			default:
			}
		}
	}
}

func (r *Runner) ticked() {
	r.measure()
	r.core.Tick()
	r.caughtUp.Store(r.core.links.caughtUp)
	r.drain()
}

// skipped is ticked for a quiescent shard, whose core gets no tick.
func (r *Runner) skipped() {
	r.measure()
	r.drain()
}

// measure is the runner's own part of a tick.
func (r *Runner) measure() {
	var load Load
	if r.c.Load != nil {
		load = r.c.Load()
	}
	load.LateTicks = r.late.tick(time.Now(), r.c.Tick)
	r.core.SetLoad(load)
	volumesFull := r.core.room.tooManyFull(r.core.members.conf.GetLearners())
	r.admission.tick(int(r.core.room.worst()), volumesFull, len(r.core.proposals.applied)+len(r.core.proposals.repeats))
	r.queues.tick()
	r.outlet.tick()
	r.Follower.fellBehind.Store(r.core.links.fellBehind())
}

// pass takes what waits and works on it once: results before messages before
// proposals, so that what frees room comes first.
func (r *Runner) pass() bool {
	in := &r.turn.inputs
	results, ok := r.queues.take(in, r.core.appends.bytes < r.toDiskMax, r.turn.borrowed)
	if !ok {
		return false
	}
	for _, done := range in.appends {
		r.turn.appendDone(done)
	}
	for _, fn := range results {
		r.guard(fn)
	}
	for _, m := range in.control {
		r.step(m)
	}
	for _, m := range in.msgApps {
		r.step(m)
	}
	did := len(in.appends)+len(results)+len(in.control)+len(in.msgApps) > 0
	in.reset()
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
	batch := r.queues.proposals(r.turn.proposals, &r.admission, r.core.outbound.backlogs.room())
	if len(batch) == 0 {
		return false
	}
	r.outlet.rounds++
	r.guard(func() {
		r.core.Propose(batch, r.c.Now().UnixMilli())
		r.drain()
	})
	clear(batch)
	r.turn.proposals = batch[:0]
	return true
}

// drain carries out what the core asks for.
func (r *Runner) drain() {
	out := r.core.TakeOutbox()
	r.stateless.Store(r.core.at.stateless)
	for _, s := range out.Appends {
		r.turn.submit(s)
	}
	r.turn.appending.Store(r.core.appends.bytes > 0)
	r.outlet.send(out.Messages, r.core.proposals.entries > 0)
	out.recycle(r.core)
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
		r.workers.Go(func() { // it may wait for the disk to discard the blocks
			if err := r.c.FS.Remove(r.c.Dir + "/" + name); err != nil {
				r.log.Warn("removing a snapshot file failed", "shard", r.c.Core.Shard, "file", name, "reason", err)
			}
		})
	}
	if out.Leadership != nil {
		r.recorder.count(&r.core.members)
		r.recorder.notePace(&r.core.pace)
		r.subscribers.tell(*out.Leadership)
	}
}

// post lets the goroutine run fn; after the runner has stopped fn is dropped.
func (r *Runner) post(fn func()) bool { return r.queues.post(fn) }

// finish ends the goroutine's work: every waiter is answered.
func (r *Runner) finish() {
	r.guard(func() { r.core.Fail(ErrStopped) })
	appends, results := r.queues.stop()
	for _, done := range appends {
		r.turn.appendDone(done)
	}
	for _, fn := range results {
		r.guard(fn) // a stopped core answers everything at once
	}
	r.queues.refuse(ErrStopped)
	r.lead.Store(&Leadership{})
	r.subscribers.tell(Leadership{})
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
	<-r.queues.done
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
	case <-r.queues.done:
	}
}

// Propose queues a proposal, or says why not, and then will not answer it: ErrBusy
// when the queue is full; ErrLogFull; else an error that does not go away by waiting
// a little.
func (r *Runner) Propose(p *Proposal) error {
	if err := r.refuses(p); err != nil {
		return err
	}
	if !r.queues.propose(p) {
		return r.admission.busy(p)
	}
	// While the log is at work, proposals gather in the queue and share an entry.
	r.turn.work(p.Inline && !r.turn.appending.Load())
	return nil
}

// refuses is why the shard does not take p at the moment, or nil.
func (r *Runner) refuses(p *Proposal) error {
	switch l := r.lead.Load(); {
	case r.fail.Load() != nil:
		return ErrStopped
	case l.Leader != r.c.Core.ID || l.Leader == 0:
		return ErrNotLeader
	case !l.Ready:
		return ErrNotReady
	}
	return r.admission.refusal(p)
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
		return
	}
	r.turn.work(true)
}

// Unreachable says that messages to a replica were dropped.
func (r *Runner) Unreachable(to ReplicaID) {
	r.post(func() { r.core.Unreachable(to) })
}

// SnapshotSent tells the outcome of a stream to a replica.
func (r *Runner) SnapshotSent(to ReplicaID, err error) {
	r.post(func() { r.core.SnapshotSent(to, err) })
}

// subscribers want to hear of each change of leadership. They are told in the order
// in which they came.
type subscribers struct {
	mu   sync.Mutex
	next int
	fns  map[int]func(Leadership)
}

// add returns how to end the subscription.
func (s *subscribers) add(fn func(Leadership)) (cancel func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := s.next
	s.next++
	if s.fns == nil {
		s.fns = map[int]func(Leadership){}
	}
	s.fns[id] = fn
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.fns, id)
	}
}

func (s *subscribers) tell(l Leadership) {
	s.mu.Lock()
	fns := make([]func(Leadership), 0, len(s.fns))
	for _, id := range slices.Sorted(maps.Keys(s.fns)) {
		fns = append(fns, s.fns[id])
	}
	s.mu.Unlock()
	for _, fn := range fns {
		fn(l)
	}
}
