package shard

import (
	"context"
	"sync/atomic"
)

// recorder is the runner's part in the in-sync set: it has records written, and keeps
// what other goroutines ask for.
type recorder struct {
	// ctx ends when the runner stops.
	ctx    context.Context
	cancel context.CancelFunc
	set    atomic.Pointer[InSync]
	// followers are pace.keeping, and settled is pace.settled.
	followers atomic.Pointer[[]ReplicaID]
	settled   atomic.Bool
	// majority is that of the voters.
	majority atomic.Int32
	// failing: the last write has failed, which was logged. The runner's goroutine owns it.
	failing bool
}

// start returns the options with which the core tells this recorder.
func (r *recorder) start(o *InSyncOptions) *InSyncOptions {
	r.ctx, r.cancel = context.WithCancel(context.Background())
	r.set.Store(&InSync{})
	r.followers.Store(new([]ReplicaID))
	if o == nil {
		return nil
	}
	own := *o
	own.Publish = func(s InSync) { r.set.Store(&s) }
	return &own
}

func (r *recorder) count(m *membership) { r.majority.Store(int32(len(m.conf.GetVoters())/2 + 1)) }

func (r *recorder) notePace(p *pace) {
	r.followers.Store(new(p.keeping))
	r.settled.Store(p.settled())
}

// record has a record written beside the runner's goroutine.
func (r *Runner) record(rec *InSyncRecord) {
	r.workers.Go(func() {
		err := contained(func() error { return r.c.Record(r.recorder.ctx, *rec) })
		r.post(func() {
			if err != nil && !r.recorder.failing && r.core.at.leads() {
				r.log.Warn("recording the in-sync set in the object store failed: if a replica is lost meanwhile, acks=all waits for some seconds (with ack.policy strict, until either is back)", "reason", err)
			}
			r.recorder.failing = err != nil
			r.core.Recorded(rec, err)
		})
	})
}

// InSync is the in-sync set, if this replica leads and keeps one. Subscribers are called
// when its members change.
func (r *Runner) InSync() InSync { return *r.recorder.set.Load() }

// KeepingUp returns the followers that keep up with this replica, if it leads. The list must not be
// changed. settled is false while a new leader may not know all of them. Subscribers are called when either changes.
func (r *Runner) KeepingUp() (followers []ReplicaID, settled bool) {
	settled = r.recorder.settled.Load()
	return *r.recorder.followers.Load(), settled
}

// Copies is on how many replicas, at least, an entry is durable that is acknowledged now.
func (r *Runner) Copies() int {
	return max(len(r.recorder.set.Load().Members), int(r.recorder.majority.Load()))
}

// RecordAgain has the in-sync set recorded anew, under the next number.
func (r *Runner) RecordAgain() { r.post(r.core.inSync.again) }
