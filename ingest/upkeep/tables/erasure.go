package tables

import (
	"cmp"
	"context"
	"slices"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/tiering/iceberg"
)

// EraseSetting is the topic setting that says whether a table gives up what compaction has removed behind a tombstone.
const EraseSetting = settings.TableErase

const (
	erasureProperty = "thermocline.erasure"
	// maxRemovals bounds the commits whose old files are followed one by one.
	maxRemovals = 64
	// maxStalledRounds in a row end a pass, so that it does not hold up those of other tables.
	maxStalledRounds = 8
	// undecidedWait is how soon a table whose owner has not chosen yet is checked, so that status can tell.
	undecidedWait = time.Minute
)

// erasure is a table's property that says which removed records it may still have. Times are Unix milliseconds.
type erasure struct {
	// ByDefault is false for a table that version 0.2.0 created. That one erases only when its owner says so.
	ByDefault bool `json:"by_default,omitempty"`
	// Cleaned is how far compaction had come in each partition when the last finished pass began.
	Cleaned []int64 `json:"cleaned"`
	// Spared has the log starts at which the topic was first seen compacted. Tombstones below them were never applied.
	// They are 0 once a pass has erased behind those too.
	Spared []int64 `json:"spared,omitempty"`
	// Pending is when compaction was first seen to have gone on from there, or 0.
	Pending int64 `json:"pending,omitempty"`
	// Missed is the last version since then that found records removed before the table reached them, or 0.
	Missed int64 `json:"missed,omitempty"`
	// Held is since when the table is known to hold erased rows that it may not remove, or 0.
	Held int64 `json:"held,omitempty"`
	// Removals are the commits that have removed rows which older snapshots still show.
	Removals []removal `json:"removals,omitempty"`
	// Purges are the deletions of an upsert table whose values its files still have. The second waits for the first.
	Purges []purge `json:"purges,omitempty"`
	// RolledBack is the version that has followed a restore, or 0. All before it stays until the first of
	// Removals expires, since another restore may choose another moment.
	RolledBack int64 `json:"rolled_back,omitempty"`
}

// removal stands for the commits up to a version. The snapshots before that go at Expires.
type removal struct {
	Since   int64 `json:"since"`
	Version int64 `json:"version"`
	Expires int64 `json:"expires"`
	// Kept is how long after the commit that was, in milliseconds, if longer than snapshotsKept.
	Kept int64 `json:"kept,omitempty"`
}

// policy is what a table does with erased rows.
type policy int

const (
	// undecided keeps them, and says so.
	undecided policy = iota
	erase
	keep
)

func (e *erasure) policy(t *metadata.Topic) policy { return e.policyWith(eraseSetting(t)) }

func (e *erasure) policyWith(setting string) policy {
	switch {
	case setting == settings.EraseNever:
		return keep
	case setting == settings.EraseAlways, e.ByDefault:
		return erase
	}
	return undecided
}

func eraseSetting(t *metadata.Topic) string { return settings.TableOf(t.Config).Erase }

// noteFirstCompaction keeps the tombstones of years from erasing rows on the day that a topic is given compaction.
func (e *erasure) noteFirstCompaction(bounds []*Bounds) {
	if e.Spared != nil {
		return
	}

	e.Spared = make([]int64, len(bounds))
	if slices.ContainsFunc(e.Cleaned, func(offset int64) bool { return offset > 0 }) {
		return
	}

	for p, b := range bounds {
		if b != nil {
			e.Spared[p] = b.Stored.LogStart
		}
	}
}

// scope has the offsets in each partition between which a tombstone erases. A pass goes by it, and so does
// the count of what a change of settings deletes.
type scope struct{ from, to []int64 }

// scope ends where compaction does, also in a topic that is no longer compacted. It begins after the tombstones
// that are spared, but an owner who has asked for erasure gets all of it.
func (e *erasure) scope(setting string, bounds []*Bounds) scope {
	s := scope{to: padded(e.Cleaned, len(bounds))}
	s.from = make([]int64, len(s.to))
	if e.ByDefault && setting != settings.EraseAlways {
		copy(s.from, e.Spared)
	}

	for p, b := range bounds {
		s.to[p] = cmp.Or(b.cleanedTo(), s.to[p])
	}
	return s
}

// overlaps tells whether the scope has any of a partition's offsets from first to last.
func (s scope) overlaps(partition int32, first, last int64) bool {
	return int(partition) < len(s.to) && max(first, s.from[partition]) < min(last+1, s.to[partition])
}

func (s scope) has(r iceberg.RowKey) bool { return s.overlaps(r.Partition, r.Offset, r.Offset) }

// mayLackTombstones tells that a key can be deleted although the table has no row that says so.
func (e *erasure) mayLackTombstones() bool { return e.Missed != 0 || e.Held != 0 }

// cleanedTo is how far compaction has come. Nothing lies before the first offset, so up to there it has removed nothing.
func (b *Bounds) cleanedTo() int64 {
	if b == nil || b.CleanedTo <= 1 {
		return 0
	}
	return b.CleanedTo
}

// compacted tells whether compaction has gone on since the last pass began.
func (e *erasure) compacted(bounds []*Bounds) bool {
	for p, b := range bounds {
		if b.cleanedTo() > 0 && (p >= len(e.Cleaned) || b.cleanedTo() != e.Cleaned[p]) {
			return true
		}
	}
	return false
}

// timing shares the erasure deadline out. Half of it is left for the work.
type timing struct {
	// wait is how long a pass is put off, so that one serves many tombstones.
	wait time.Duration
	// kept is how long the snapshots stay that show removed rows.
	kept time.Duration
}

func (w *writer) timing(config settings.TopicTable) timing {
	if w.deadline == nil {
		return timing{kept: w.snapshotAge(config)}
	}

	deadline := w.deadline()
	kept := min(config.SnapshotAge, deadline/4)
	if config.Outlives() {
		kept = max(kept, w.restorable()) // as for the topic's own records
	}
	return timing{wait: max(deadline/2-kept, deadline/4), kept: kept}
}

// purgeDue tells whether it is time to write the files again that have the values of deleted keys.
func (w *writer) purgeDue(t *metadata.Topic, p *progress, e *erasure) bool {
	if len(e.Purges) == 0 || e.policy(t) != erase {
		return false
	}

	first := e.Purges[0]
	waited := w.now().Sub(time.UnixMilli(first.Since))
	reclaimed := p.reclaim && first.Since <= p.reclaimBegan
	return first.Begun || reclaimed || waited >= w.timing(settings.TableOf(t.Config)).wait || waited < 0
}

// passDue tells whether it is time to look for erased rows.
func (w *writer) passDue(t *metadata.Topic, e *erasure, reclaim bool) bool {
	policy := e.policy(t)
	if policy == erase && e.Held != 0 {
		return true // The owner has just chosen.
	}
	if policy == keep || e.Pending == 0 {
		return false
	}

	wait := w.timing(settings.TableOf(t.Config)).wait
	if policy == undecided && e.Held == 0 {
		wait = min(wait, undecidedWait)
	}
	waited := w.now().Sub(time.UnixMilli(e.Pending))
	return reclaim || waited >= wait || waited < 0 // A wrong clock must not put it off.
}

// erasureDue tells whether a round has work for a pass, by what the last one has seen.
func (w *writer) erasureDue(t *metadata.Topic, p *progress, bounds []*Bounds) bool {
	mayBegin := w.passing.Load() == nil && w.passDue(t, &p.erasure, false)
	return p.pass != nil || p.reclaim || mayBegin || p.erasure.unnoticed(t, bounds) || w.purgeDue(t, p, &p.erasure)
}

// unnoticed tells whether the scope has grown without the table's having noted it. Either compaction
// has gone on, or the owner wants the spared rows erased.
func (e *erasure) unnoticed(t *metadata.Topic, bounds []*Bounds) bool {
	setting := eraseSetting(t)
	unspared := setting == settings.EraseAlways && slices.ContainsFunc(e.Spared, func(offset int64) bool { return offset > 0 })
	return e.policyWith(setting) != keep && e.Pending == 0 && (unspared || e.compacted(bounds))
}

// noteErasure commits that compaction has gone on, or that somebody waits.
func (c *change) noteErasure(ctx context.Context, t *metadata.Topic, p *progress, bounds []*Bounds) error {
	hastened := p.reclaim && c.hastenRemovals()
	unnoticed := c.erasure.unnoticed(t, bounds)
	if unnoticed {
		c.erasure.Pending = c.w.now().UnixMilli()
		c.erasure.noteFirstCompaction(bounds)
	}

	if !hastened && !unnoticed {
		return nil
	}
	return c.commit(ctx, "")
}

// erase notes what is to be erased, and takes one step of a pass if one is due.
func (c *change) erase(ctx context.Context, t *metadata.Topic, p *progress, bounds []*Bounds) error {
	if err := c.noteErasure(ctx, t, p, bounds); err != nil {
		return err
	}

	if c.w.purgeDue(t, p, &c.erasure) {
		return c.purge(ctx, p.reclaim)
	}

	if s := p.pass; s != nil && (s.uuid != c.table.UUID || s.setting != eraseSetting(t) || s.outlives != c.offsets.Outlives) {
		c.w.endPass(p)
		return nil // Another table may be waiting for its turn.
	}
	if p.pass == nil && !c.w.passDue(t, &c.erasure, p.reclaim) {
		p.reclaim = p.reclaim && !p.trimNoticed.IsZero()
		return nil
	}
	if c.outdatedBytes() > 0 {
		return nil // Those files do not say which rows are tombstones.
	}
	if p.pass == nil {
		if p.yielding || !c.w.passing.CompareAndSwap(nil, p) {
			return nil
		}
		p.pass = newPass(c, t, bounds, p.reclaim)
	}

	finished, err := p.pass.advance(ctx, c, t)
	if err != nil || !finished {
		return err
	}
	return c.finishPass(ctx, p, bounds)
}

// finishPass commits what a pass has found.
func (c *change) finishPass(ctx context.Context, p *progress, bounds []*Bounds) error {
	s, e := p.pass, &c.erasure
	defer c.w.endPass(p)

	e.Cleaned = slices.Concat(s.settled, e.Cleaned[len(s.settled):])
	e.Pending, e.Held = 0, 0
	if e.compacted(bounds) {
		e.Pending = s.began
	}
	if s.found && s.policy != erase {
		e.Held = s.since
	}
	if e.Missed == s.missed {
		e.Missed = 0
	}
	if s.setting == settings.EraseAlways {
		e.Spared = make([]int64, len(bounds))
	}

	if err := c.commit(ctx, ""); err != nil {
		return err
	}
	if s.reclaim && p.trimNoticed.IsZero() {
		p.reclaim = false
	}
	return nil
}

// endStalledPass is called as a round begins. It counts rounds, not steps, since a table may fail before it gets to its pass.
func (p *progress) endStalledPass(w *writer) {
	p.yielding = p.pass != nil && p.pass.stalled >= maxStalledRounds
	if p.yielding {
		w.endPass(p)
	} else if p.pass != nil {
		p.pass.stalled++
	}
}

// endPass frees a table's pass, if it has one, so that another table can begin its own.
func (w *writer) endPass(p *progress) {
	p.pass = nil
	w.passing.CompareAndSwap(p, nil)
}

func (e *erasure) expiryDue(now time.Time) bool {
	return slices.ContainsFunc(e.Removals, func(r removal) bool { return r.expired(now) })
}

// expired is also true of a time from a clock that was far ahead.
func (r removal) expired(now time.Time) bool {
	return r.Expires <= now.UnixMilli() || r.Expires > now.Add(2*snapshotsKept).UnixMilli()+r.Kept
}

// reclaimDelay is how long removed rows stay when a reclaim is asked for. That does not end a promoted copy's past, as it does not for records.
func (c *change) reclaimDelay() time.Duration {
	if !c.config.Outlives() && c.erasure.RolledBack == 0 {
		return c.w.deleteDelay
	}
	return max(c.w.deleteDelay, c.w.keptUntil.Sub(c.w.now()))
}

// commitRemoval commits a snapshot that lacks rows, which have been waiting for that since a time.
func (c *change) commitRemoval(ctx context.Context, since int64, reclaim bool) error {
	kept := c.w.timing(c.config).kept
	if c.policy == keep {
		kept = c.w.snapshotAge(c.config)
	}
	if c.erasure.RolledBack != 0 {
		kept = max(kept, c.w.restorable())
	}
	if reclaim {
		kept = min(kept, c.reclaimDelay())
	}

	r := removal{Since: since, Version: c.table.Version, Expires: c.w.now().Add(kept).UnixMilli()}
	if kept > snapshotsKept {
		r.Kept = kept.Milliseconds()
	}

	// Retention removes rows at every commit. Those that begin at about the same time share one sweep.
	all := slices.Clone(c.erasure.Removals)
	if n := len(all); n == maxRemovals || n > 0 && since-all[n-1].Since < kept.Milliseconds()/4 {
		r.Since = min(since, all[n-1].Since)
		all = all[:n-1]
	}
	c.erasure.Removals = append(all, r)
	return c.commit(ctx, iceberg.Overwrite)
}

// hastenRemovals lets old snapshots stay no longer than old segments do, and tells whether that changes anything.
func (c *change) hastenRemovals() (changed bool) {
	latest := c.w.now().Add(c.reclaimDelay()).UnixMilli()
	c.erasure.Removals = slices.Clone(c.erasure.Removals)
	for i, r := range c.erasure.Removals {
		if r.Expires > latest {
			c.erasure.Removals[i].Expires = latest
			changed = true
		}
	}
	return changed
}

// expireRemovals forgets the snapshots whose removed rows have had their time, and tells whether there were any.
func (c *change) expireRemovals() (changed bool) {
	for _, r := range c.erasure.Removals {
		if !r.expired(c.w.now()) {
			continue
		}

		if c.table.ExpireBefore(r.Version) || c.erasure.RolledBack != 0 {
			changed = true
		}
		c.erasure.RolledBack = 0
	}
	return changed
}

// forgetRemovals commits that a sweep has deleted all that only snapshots before a version had.
func (c *change) forgetRemovals(ctx context.Context, oldestSnapshot int64) error {
	left := slices.DeleteFunc(slices.Clone(c.erasure.Removals), func(r removal) bool { return r.Version <= oldestSnapshot })
	if len(left) == len(c.erasure.Removals) {
		return nil
	}

	c.erasure.Removals = left
	return c.commit(ctx, "")
}

// waitingSince returns when the oldest removal was noticed whose records the table's files may still have, or the zero time.
func (p *progress) waitingSince(t *metadata.Topic) (since time.Time) {
	e := &p.erasure
	note := func(at time.Time) {
		if since.IsZero() || at.Before(since) {
			since = at
		}
	}

	if !p.trimNoticed.IsZero() {
		note(p.trimNoticed)
	}

	// No deadline holds for what its old snapshots show.
	if e.policy(t) == keep {
		return since
	}

	for _, r := range e.Removals {
		note(time.UnixMilli(r.Since))
	}
	if len(e.Purges) > 0 {
		note(time.UnixMilli(e.Purges[0].Since))
	}
	if at := cmp.Or(e.Held, e.Pending); at != 0 {
		note(time.UnixMilli(at))
	}
	return since
}
