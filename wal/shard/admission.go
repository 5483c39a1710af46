package shard

import "sync/atomic"

const (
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
	// spareBytes of small proposals pass in each tick though the links have no room, so that a quiet client waits for one backlog, not two.
	spareBytes = 16 << 10
	// unacknowledgedMax bounds the applied entries whose clients wait for the in-sync set.
	unacknowledgedMax = 1 << 14
)

// admission decides how much a leader takes from its clients. The shard's goroutine measures
// once in a tick; proposers ask from anywhere, without a lock.
//
// Rule: a full log never refuses the system's proposals, since they are what frees it.
type admission struct {
	budget int64 // Config.Budget
	stats  *Stats
	// allow is the bytes of client data that may still be taken in this tick. It belongs to
	// the shard's goroutine.
	allow int
	// spare is what is left of spareBytes in this tick.
	spare int

	logFull     atomic.Bool // a replica's log has used up its budget
	volumesFull atomic.Bool // see logRoom.tooManyFull
	backlog     atomic.Bool // unacknowledgedMax entries wait for the in-sync set

	// pauses counts the calls of PauseClients that have not been resumed.
	pauses atomic.Int32
}

// tick takes how much of its budget the fullest log among the replicas has used, in 1/1000.
func (a *admission) tick(worst int, volumesFull bool, unacknowledged int) {
	a.logFull.Store(worst >= fullAt)
	a.volumesFull.Store(volumesFull)
	a.backlog.Store(unacknowledged >= unacknowledgedMax)
	if worst >= throttleFrom && worst < fullAt {
		a.stats.Throttled.Add(1)
	}
	share := intakeShare(a.budget, worst)
	if a.pauses.Load() > 0 {
		share = 0
	}
	// What the last proposal took beyond its share is paid back first.
	a.allow = min(a.allow+share, share)
	a.spare = spareBytes
}

// PauseClients keeps all but the system's proposals waiting in the queue, from the next tick on. resume must be called once.
func (r *Runner) PauseClients() (resume func()) {
	r.admission.pauses.Add(1)
	return func() { r.admission.pauses.Add(-1) }
}

// refusal is why p is not taken at the moment, or nil.
func (a *admission) refusal(p *Proposal) error {
	switch {
	case p.Class != ClassSystem && a.logFull.Load(), p.Class == ClassClient && a.volumesFull.Load():
		a.stats.LogFull.Add(1)
		return ErrLogFull
	case (p.Acks == AcksAll || p.Acks == AcksMemory) && a.backlog.Load():
		return a.busy(p)
	}
	return nil
}

// busy returns ErrBusy, and counts each proposal that gets it once.
func (a *admission) busy(p *Proposal) error {
	if !p.foundBusy {
		a.stats.QueueFull.Add(1)
	}
	p.foundBusy = true
	return ErrBusy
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
