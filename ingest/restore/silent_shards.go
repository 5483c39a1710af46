package restore

import (
	"slices"

	"thermocline/tiering/format"
)

// A shard whose snapshot has not changed for hours was idle, or had no leader. The bucket looks the same in both cases.
// Say a transaction commits at 4:13, one of its shards loses its leader before it uploads anything, and the cluster is
// lost at 9:00. By then the checkpoints of 4:13 have expired, and groups have forgotten their transactions of that time.
// So a part that is not found proves no loss, and is no reason to undo five hours of work. It gets a warning.

// warnOfSilentShards tells of the transactions that return although their group's offsets are not found.
func (w *rewinding) warnOfSilentShards() {
	forgotten := 0
	for n, f := range w.h.fates {
		if w.h.whole(n) && f.old && w.slotsWith(n) < f.groups {
			forgotten++
		}
	}

	if silent := w.p.silentShards(); forgotten > 0 && len(silent) > 0 {
		w.o.Say("no group remembers the offsets of %d older transactions that return. That is as it should be if the shards %v were idle in the last hour. "+
			"If one of them had no leader, a job may repeat the transactions from just before that", forgotten, silent)
	}
}

// warnOfFormerLives tells of the shards that return from before their last restore. The markers of that time are
// read only in those, so a transaction that they shared with another shard can be aborted in them alone.
func (p *Plan) warnOfFormerLives(o *Options) {
	for _, s := range p.Shards {
		if named, _ := p.Cut.Snapshot(s.ID); s.predates(named.Object) && s.State.Transactional() {
			o.Say("WARNING: any transaction from before the last restore or recovery of shard %d may return in part, "+
				"since that shard goes back to that time, and others may not. Put the lost snapshots back if you can", s.ID)
		}
	}
}

// warnOfUncounted names the span after a shard's last sign of life in which transactions cannot be checked.
// It needs no sign of a half: merged segments do not even tell that there was a transaction.
func (b *baseline) warnOfUncounted(o *Options) {
	if b.far == nil || b.far.UnixMilli < b.lastSign {
		return
	}
	if !slices.ContainsFunc(b.far.Snapshots, func(s format.CutSnapshot) bool { return !ofRestore(s.Object) }) {
		return // that restore has judged them
	}

	span := "before " + rfc3339(b.far.UnixMilli)
	if b.lastSign > 0 {
		span = "between " + rfc3339(b.lastSign) + " and " + rfc3339(b.far.UnixMilli)
	}

	why := "the bucket no longer has all checkpoints and segments to count them in"
	if b.far.UnixMilli < b.at {
		why += ". That does no harm if every shard has had a leader since then"
	}
	o.Say("transactions that ended %s may lack a part, and their groups' offsets may be ahead of their records or behind them: %s", span, why)
}

// silentShards have not changed for as long as groups remember.
func (p *Plan) silentShards() (ids []uint32) {
	for _, s := range p.Shards {
		if s.lastEntry < p.Cut.UnixMilli-groupsRemember.Milliseconds() {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

func (w *rewinding) slotsWith(n name) (count uint32) {
	for _, s := range w.slots {
		if s.has(n) {
			count++
		}
	}
	return count
}
