package fetch

import (
	"context"
	"time"

	"thermocline/ingest/partition"
	"thermocline/ingest/partition/delivery"
)

// A record that fails its last allowed delivery is given up, so it must fail by its own fault. It
// comes alone in its response, and a member has only one such record at a time. The group's
// coordinator sees to the latter, since the member fetches from other brokers too.

// LastAttempt names a record that a member has for its last allowed delivery.
type LastAttempt struct {
	Group, Member string
	Key           partition.Key
	Offset        int64
}

// isLastAttempt tells whether what one partition has given is a record for its last delivery.
func (r *shareRequest) isLastAttempt(got []delivery.Acquired) bool {
	return len(got) > 0 && int(got[0].Deliveries) >= r.settings.DeliveryCountLimit
}

// claimLastAttempt tells whether the member may have a record for its last delivery now. If not,
// the partition is left to later fetches.
func (f *shareFetch) claimLastAttempt(key partition.Key, offset int64) bool {
	attempt := &LastAttempt{Group: f.group, Member: f.member, Key: key, Offset: offset}
	refusedBefore := len(f.heldBack) > 0
	if !refusedBefore && f.askForLastAttempt(f.req.ctx, attempt, f.settings.RecordLockDuration) {
		f.session.lastAttempt.Store(attempt)
		return true
	}

	if f.heldBack == nil {
		f.heldBack = map[partition.Key]bool{}
	}
	f.heldBack[key] = true
	// The acknowledgement of the member's other record may be queued behind this fetch.
	f.req.deadline = earliest(f.req.deadline, time.Now().Add(blockerWait))
	return false
}

// settleLastAttempt lets the member have another last attempt, if it no longer holds the one that
// it got in this session. A record that is lost with its session stays claimed until its lock would
// have expired, because the member may be crashing.
func (r *shareRequest) settleLastAttempt() {
	if r.session == nil || r.session.closed.Load() {
		return
	}
	attempt := r.session.lastAttempt.Load()
	if attempt == nil || r.holds(attempt) {
		return
	}

	if r.session.lastAttempt.CompareAndSwap(attempt, nil) {
		r.askForLastAttempt(r.wire.Context(), attempt, 0)
	}
}

func (r *shareRequest) askForLastAttempt(ctx context.Context, attempt *LastAttempt, lockMillis int64) bool {
	if r.o.ClaimLastAttempt == nil {
		return true
	}

	ctx, cancel := context.WithTimeout(ctx, checkWait)
	defer cancel()
	return r.o.ClaimLastAttempt(ctx, *attempt, lockMillis)
}

// holds tells whether the member still has the record's lock.
func (r *shareRequest) holds(attempt *LastAttempt) bool {
	target, err := r.locate(attempt.Key)
	if err != nil {
		return false
	}
	p := r.lockPartition(&target, false)
	if p == nil {
		return false
	}
	defer p.mu.Unlock()

	return p.machine != nil && p.machine.Holder(attempt.Offset) == r.member
}

// logExhausted names a record that was given up, which neither clients nor the metric do.
func (p *sharePartition) logExhausted(counts delivery.Counts) {
	if counts.Exhausted == 0 {
		return
	}

	h := p.shares.h
	suppressed, ok := p.shares.exhaustedLog.admit(p.group, h.o.Now())
	if ok {
		h.o.Logger.Warn("a share group has given up a record that failed its last allowed delivery",
			"group", p.group, "topic", p.topic, "partition", p.place.key.Partition, "offset", counts.ExhaustedOffset, "suppressed", suppressed)
	}
}
