package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"thermocline/ingest/archive"
	"thermocline/ingest/insync"
	"thermocline/ingest/partition"
	"thermocline/ingest/restore/internal/storecopy"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/wal/shard"
)

// moment fills a plan with what belongs to a point in time, for restores and replays alike: a
// checkpoint, a snapshot of each shard, and the segments that follow it.
type moment struct {
	*Plan
	// fixed is the checkpoint that Read was asked for.
	fixed uint64
	// rebuilt: one shard is read for a recovery.
	rebuilt bool
	// had are the topics that existed at the checkpoint or before.
	had map[metadata.TopicID]bool
	// snapshots are each shard's, the newest first, but for those of restores that were given up.
	snapshots map[uint32][]format.Name
	// unfinished has, by shard, the highest term and index of the snapshots that a copier has not finished with.
	unfinished map[uint32]format.Name
}

// Read returns what the bucket has as of o.To, for a caller that only reads records: the states,
// topics and gaps that Look finds. With a checkpoint's number it begins at that one, and adds all
// that the same life of the cluster uploaded since. The plan cannot be carried out.
func Read(ctx context.Context, o Options, checkpoint uint64) (*Plan, error) {
	p := &moment{Plan: &Plan{readOnly: true}, fixed: checkpoint}
	if err := p.open(ctx, &o); err != nil {
		return nil, err
	}
	return p.Plan, p.assemble(ctx, &o)
}

// open finds the bucket's cluster and chooses its checkpoint.
func (p *moment) open(ctx context.Context, o *Options) (err error) {
	if o.Say == nil {
		o.Say = func(string, ...any) {}
	}

	o.Store = archive.ConfirmingListings(o.Store)

	p.Cluster, p.unmarked, err = marker.Cluster(ctx, o.Store)
	if errors.Is(err, object.ErrNotFound) {
		return fmt.Errorf("%s has no %s and no objects of a cluster: is store.url right? %w", o.Store, format.MarkerKey, ErrNothing)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", o.Store, err)
	}
	if p.unmarked {
		o.Say("%s is missing or damaged; the bucket's other objects belong to cluster %s", format.MarkerKey, p.Cluster)
	}

	err = p.choose(ctx, o)
	noCheckpoint := errors.Is(err, ErrNothing) || damaged(err) && p.newest == nil && p.fixed == 0
	if noCheckpoint && p.readOnly && o.To.IsZero() { // the first release wrote none
		p.Cut = &format.Cut{Cluster: p.Cluster}
		p.newest = &format.Cut{}
		err = nil
	}
	return err
}

// choose reads the checkpoint to begin with, and the newest one.
func (p *moment) choose(ctx context.Context, o *Options) (err error) {
	if p.history, err = archive.OpenHistory(ctx, o.Store, p.Cluster); err != nil {
		return err
	}
	if len(p.history.Cuts) == 0 {
		return fmt.Errorf("%s belongs to cluster %s, which has not written yet what a restore needs: %w", o.Store, p.Cluster, ErrNothing)
	}

	p.next = p.history.Cuts[0].Number + 1

	// A copier that has just been ended may yet write the checkpoints that it has announced.
	state, err := storecopy.ReadState(ctx, o.Store, p.Cluster)
	if err != nil && !unreadable(err) {
		return err
	}
	if err == nil && state.Coming != nil {
		p.next = max(p.next, state.Coming.Checkpoint+1)
	}

	if p.history.Cuts, err = withoutIntruders(ctx, o, p.Cluster, p.history.Cuts); err != nil {
		return err
	}

	// Damage to the copier's state is reported below.
	if p.history.Cuts, err = storecopy.Finished(ctx, o.Store, p.Cluster, p.history.Cuts); err != nil && !unreadable(err) {
		return err
	}
	if len(p.history.Cuts) == 0 {
		return fmt.Errorf("%s is a copy whose first round has not ended: run `thermocline store copy` again: %w", o.Store, ErrNothing)
	}

	// read tells whether a checkpoint can be read. One that is damaged is reported once, and passed over.
	unreadable := map[uint64]error{}
	read := func(number uint64, into **format.Cut) (bool, error) {
		if unreadable[number] != nil {
			return false, nil
		}
		c, err := archive.ReadCut(ctx, o.Store, p.Cluster, number)
		if damaged(err) {
			o.Say("checkpoint %d cannot be read, the one before it is taken: %v", number, err)
			unreadable[number] = err
			err = nil
		} else if err == nil {
			*into = c
		}
		return c != nil, err
	}

	at, err := p.history.Find(ctx, func(n uint64) (bool, error) { return read(n, &p.newest) })
	if err != nil || at < 0 {
		return cmp.Or(err, unreadable[p.next-1])
	}
	p.Cut = p.newest

	// The checkpoint of a past moment is the newest one that is not later.
	if p.fixed != 0 || !o.To.IsZero() {
		oldest := p.newest.UnixMilli
		at, err = p.history.Find(ctx, func(n uint64) (bool, error) {
			if p.fixed != 0 && n != p.fixed {
				return false, nil
			}

			head, err := p.history.Head(ctx, n)
			if head == nil {
				unreadable[n] = archive.ErrNoCut
				return false, err
			}
			oldest = head.UnixMilli
			if p.fixed == 0 && head.UnixMilli > o.To.UnixMilli() {
				return false, nil
			}
			return read(n, &p.Cut)
		})
		if err != nil || at < 0 {
			return cmp.Or(err, p.beforeOldest(oldest))
		}

		if at > 0 && p.fixed == 0 && unreadable[p.history.Cuts[at-1].Number] != nil {
			reason := fmt.Sprintf("checkpoint %d cannot be read: what was written after %s is left out", p.history.Cuts[at-1].Number, rfc3339(p.Cut.UnixMilli))
			p.Gaps = append(p.Gaps, Gap{Partition: anyPartition, Reason: reason})
		}
	}

	p.older = slices.Clone(p.history.Cuts[at+1:])

	p.Copy, err = storecopy.ReadLimit(ctx, o.Store, p.Cut)
	if damaged(err) || errors.Is(err, object.ErrRange) {
		o.Say("the store is a copy, and nothing says how far it is whole: %v", err)
		return nil
	}
	return err
}

func (p *moment) beforeOldest(oldestUnixMilli int64) error {
	if p.fixed != 0 {
		return fmt.Errorf("checkpoint %d: %w", p.fixed, archive.ErrNoCut)
	}
	return fmt.Errorf("the bucket reaches back to %s (restore.window.ms says how long it keeps the past): %w", rfc3339(oldestUnixMilli), ErrNothing)
}

func rfc3339(unixMilli int64) string { return time.UnixMilli(unixMilli).UTC().Format(time.RFC3339) }

// latest tells that all which the bucket has is wanted, of whichever life of the cluster.
func (p *moment) latest(o *Options) bool { return o.To.IsZero() && p.fixed == 0 }

// assemble makes each shard's state, with each partition in one of them, and the topics to match.
func (p *moment) assemble(ctx context.Context, o *Options) error {
	newer, err := p.newerSnapshots(ctx, o)
	if err != nil {
		return err
	}

	if p.Cut.Number == 0 {
		p.Cut = withSnapshots(p.Cut, newer)
	}
	ids, err := p.ids(ctx, o, newer)
	if err != nil {
		return err
	}

	o.Say("cluster %s as of %s: reading %d shards", p.Cluster, rfc3339(p.Cut.UnixMilli), len(ids))
	if err := p.load(ctx, o, ids, newer); err != nil {
		return err
	}

	p.had = map[metadata.TopicID]bool{}
	for _, s := range p.Shards {
		for id := range s.Revisions {
			p.had[id] = p.Cut.Number != 0
		}

		// Without its snapshot a shard can return from before a promotion, with topics that the promotion has left out.
		if named, _ := p.Cut.Snapshot(s.ID); s.predates(named.Object) {
			for _, t := range s.State.Topics() {
				p.had[t.ID] = p.Cut.Number != 0
			}
		}
	}

	// All shards go on together: compaction and moves keep the newest snapshots consistent, and no mixture.
	if p.latest(o) && slices.ContainsFunc(p.Shards, func(s *Shard) bool { return s.outdated }) {
		o.Say("the checkpoint lacks objects, or is from before a recovery: the shards' newest snapshots are taken")
		p.older = slices.Insert(p.older, 0, archive.CutInfo{Number: p.Cut.Number})
		p.Cut = withSnapshots(p.Cut, newer)
		if err := p.load(ctx, o, ids, nil); err != nil {
			return err
		}
	}

	if err := p.dropLater(o); err != nil {
		return err
	}

	known := p.knownEnds(o)
	partition.Reunite(p.states())
	if err := p.arrange(ctx, o); err != nil {
		return err
	}
	p.followMoves()
	p.checkEnds(o, known)
	return nil
}

// newerSnapshots returns, by shard, the newest snapshot that is later than the newest checkpoint's.
func (p *moment) newerSnapshots(ctx context.Context, o *Options) (map[uint32]format.Name, error) {
	names, err := archive.AllSnapshots(ctx, o.Store, p.Cluster)
	for _, s := range p.newest.Snapshots {
		if !slices.Contains(names, s.Object) {
			names = append(names, s.Object)
		}
	}

	slices.SortFunc(names, func(a, b format.Name) int { return cmp.Compare(b.Number, a.Number) })

	newer := map[uint32]format.Name{}
	p.snapshots = map[uint32][]format.Name{}
	p.unfinished = map[uint32]format.Name{}
	for _, n := range names {
		named, _ := p.newest.Snapshot(n.Shard)
		if n.Number > named.Object.Number {
			if ofRestore(n) || shard.LaterIncarnation(named.Object.Term, n.Term) { // the latter is a replaced site's
				continue
			}
			if p.Copy != nil { // what it refers to may not have come
				p.unfinished[n.Shard] = highest(p.unfinished[n.Shard], n)
				p.snapshots[n.Shard] = append(p.snapshots[n.Shard], n)
				continue
			}
			newer[n.Shard] = cmp.Or(newer[n.Shard], n)
		}
		p.snapshots[n.Shard] = append(p.snapshots[n.Shard], n)
	}
	return newer, err
}

// highest has the higher term and the higher index of two names.
func highest(a, b format.Name) format.Name {
	return format.Name{Term: max(a.Term, b.Term), Number: max(a.Number, b.Number)}
}

// ofRestore tells a snapshot or a segment that a restore has written. It counts only if a checkpoint names it: the
// restore may have been given up.
func ofRestore(n format.Name) bool { return n.Number%(1<<lifeBits) == 0 }

// withSnapshots is a copy of a checkpoint that names other snapshots for some shards.
func withSnapshots(c *format.Cut, others map[uint32]format.Name) *format.Cut {
	next := *c
	next.Snapshots = slices.DeleteFunc(slices.Clone(c.Snapshots), func(s format.CutSnapshot) bool {
		_, replaced := others[s.Object.Shard]
		return replaced
	})
	for _, n := range others {
		next.Snapshots = append(next.Snapshots, format.CutSnapshot{Object: n, Term: n.Term})
	}

	slices.SortFunc(next.Snapshots, func(a, b format.CutSnapshot) int { return cmp.Compare(a.Object.Shard, b.Object.Shard) })
	return &next
}

// ids are all shards that the bucket knows. Those that were added after the moment return empty:
// made again, they would meet their former life.
func (p *moment) ids(ctx context.Context, o *Options, newer map[uint32]format.Name) ([]uint32, error) {
	ids, err := shardsWithSegments(ctx, o.Store, p.Cluster)
	if err != nil {
		return nil, err
	}

	if p.Copy != nil {
		ids = idsInCopy(p, ids)
	}

	if p.Cut.Number == 0 {
		if len(newer) == 0 {
			return nil, fmt.Errorf("%s has no snapshot of a shard yet for cluster %s, which its %s names: brokers write the first some minutes after they began",
				o.Store, p.Cluster, format.MarkerKey)
		}
		lacksSnapshot := func(id uint32) bool {
			_, ok := newer[id]
			return !ok
		}
		if i := slices.IndexFunc(ids, lacksSnapshot); i >= 0 {
			return nil, fmt.Errorf("%s has records of shard %d, but no snapshot yet: try again in a minute", o.Store, ids[i])
		}
	}

	for _, c := range []*format.Cut{p.Cut, p.newest} {
		rows, err := metadata.CutShards(cutRows(c))
		if err != nil {
			return nil, err
		}
		for _, id := range rows {
			ids = append(ids, uint32(id))
		}
		for _, s := range c.Snapshots {
			ids = append(ids, s.Object.Shard)
		}
	}

	ids = slices.AppendSeq(ids, maps.Keys(newer))
	if len(ids) == 0 {
		return nil, fmt.Errorf("cluster %s had no shards yet: %w", p.Cluster, ErrNothing)
	}

	slices.Sort(ids)
	return slices.Compact(ids), nil
}

// shardsAheadMax is how far a round may have come beyond a shard of which it has copied nothing. An object
// with a yet higher number is a stray.
const shardsAheadMax = 256

// idsInCopy adds to the shards of a copy's point those of a round that was cut off, which may have come in any order.
func idsInCopy(p *moment, withSegments []uint32) (ids []uint32) {
	ids = slices.Collect(maps.Keys(p.Copy.Shards))
	if p.readOnly || len(ids) == 0 {
		return ids
	}

	seen := slices.AppendSeq(withSegments, maps.Keys(p.unfinished))
	slices.Sort(seen)

	last := slices.Max(ids)
	for _, id := range seen {
		for last < id && id-last <= shardsAheadMax {
			last++
			ids = append(ids, last)
		}
	}
	return ids
}

// eachShard calls fn for several shards at the same time.
func (p *Plan) eachShard(ctx context.Context, fn func(context.Context, *Shard) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(loads)
	for _, s := range p.Shards {
		g.Go(func() error { return fn(ctx, s) })
	}
	return g.Wait()
}

// load reads the shards' snapshots and revives them. newer are later snapshots to hold the result against.
func (p *moment) load(ctx context.Context, o *Options, ids []uint32, newer map[uint32]format.Name) error {
	p.Shards = make([]*Shard, len(ids))
	for i, id := range ids {
		p.Shards[i] = &Shard{ID: id}
	}

	if err := p.loadSnapshots(ctx, o, newer); err != nil {
		return err
	}

	leap := Above * (1 + o.unknownLives)
	recorded := map[metadata.ShardID]uint64{}
	var reached uint64
	if !p.readOnly { // a shard that was rebuilt lately is in terms that no snapshot knows of
		var err error
		if recorded, err = insync.LastTerms(ctx, o.Store, p.Cluster); err != nil {
			return err
		}
		if reached, err = termReachedByMoves(p.Plan, recorded, leap); err != nil {
			return err
		}
	}

	reach := p.reach(o)
	return p.eachShard(ctx, func(ctx context.Context, s *Shard) error {
		next, ok := newer[s.ID]
		var tiered uint64
		if ok && p.latest(o) { // before the segments are listed, which may go on meanwhile
			m, err := archive.LoadManifest(ctx, o.Store, p.Cluster, next)
			if err == nil {
				tiered = m.TieredIndex
			} else if !damaged(err) {
				return err
			}
		}

		rebuilt := ok && p.latest(o) && shard.LaterIncarnation(next.Term, s.State.Status().Term)
		newTerm := func(known uint64) uint64 {
			return max(known, recorded[metadata.ShardID(s.ID)]) + leap
		}
		err := p.revive(ctx, o, s, reach[s.ID], next, newTerm, reached+leap)
		s.outdated = rebuilt || tiered > 0 && (tiered > s.Stored || s.ago > 0)
		return err
	})
}

// loadSnapshots reads a snapshot of each shard. Where one has to be older than the checkpoint's, so
// have those of the shards that share a move or a compacted partition with it: else a partition
// could be in neither, or a lender have a value whose tombstone the borrower has dropped.
func (p *moment) loadSnapshots(ctx context.Context, o *Options, newer map[uint32]format.Name) error {
	for again := true; again; {
		err := p.eachShard(ctx, func(ctx context.Context, s *Shard) (err error) {
			if s.State != nil {
				return nil
			}
			s.State, s.ago, err = p.snapshotFrom(ctx, o, s.ID, s.ago)
			if next, ok := newer[s.ID]; damaged(err) && ok && p.latest(o) {
				if s.State, err = archive.Load(ctx, o.Store, p.Cluster, next); err == nil {
					s.ago = 1 // not the checkpoint's, so that all go on to their newest
					s.hasNoOlder = true
				}
			}
			if err == nil {
				s.compacted = s.State.Compacted()
			}
			return err
		})
		if err != nil {
			return err
		}

		again = false
		for _, old := range p.Shards {
			for _, s := range p.Shards {
				if old.State != nil && s.State != nil && !s.hasNoOlder && s.ago < old.ago && old.ago <= len(p.older) && dependsOnNewer(old, s) {
					o.Say("shard %d: an older snapshot is taken, to match that of shard %d", s.ID, old.ID)
					s.State = nil
					s.ago = old.ago
					again = true
				}
			}
		}
	}
	return nil
}

// dependsOnNewer tells whether a shard's snapshot relies on more than the older one of another shard has.
func dependsOnNewer(old, s *Shard) bool {
	return partition.StoredOf(old.State).MissesMoveFrom(partition.StoredOf(s.State)) || borrowsCompacted(s, old)
}

// snapshot reads a shard's state as the checkpoint has it, or an older one if that is damaged.
func (p *Plan) snapshot(ctx context.Context, o *Options, id uint32) (*partition.Set, error) {
	set, _, err := p.snapshotFrom(ctx, o, id, 0)
	return set, err
}

// snapshotFrom reads a shard's state as it was so many checkpoints ago. Where that is damaged it
// goes further back, and returns how far: the segments since are all there. A shard without a
// snapshot is filled by its segments alone.
func (p *Plan) snapshotFrom(ctx context.Context, o *Options, id uint32, ago int) (*partition.Set, int, error) {
	var tried format.Name
	var failed error
	for ; ago <= len(p.older); ago++ {
		cut, err := p.cutAgo(ctx, o, ago)
		if damaged(err) {
			failed = cmp.Or(failed, err)
			continue
		}
		if err != nil {
			return nil, 0, err
		}

		named, ok := cut.Snapshot(id)
		if !ok {
			return partition.NewSet(partition.Options{Shard: id}), ago, nil
		}
		if named.Object == tried {
			continue
		}

		set, err := archive.Load(ctx, o.Store, p.Cluster, named.Object)
		if !damaged(err) {
			return set, ago, err
		}

		o.Say("shard %d: its snapshot cannot be read, one before it is taken, without the offsets that groups have committed since: %v", id, err)
		tried = named.Object
		failed = cmp.Or(failed, err)
	}
	return nil, 0, fmt.Errorf("shard %d has no snapshot that can be read: %w", id, failed)
}

// cutAgo reads the checkpoint that lies so many before the chosen one.
func (p *Plan) cutAgo(ctx context.Context, o *Options, ago int) (*format.Cut, error) {
	if ago == 0 {
		return p.Cut, nil
	}
	return archive.ReadCut(ctx, o.Store, p.Cluster, p.older[ago-1].Number)
}

// reach is, by shard, the last Raft index that belongs to the moment: that of the last records which
// the shard's snapshot knows, or which another shard borrows from it.
func (p *moment) reach(o *Options) map[uint32]uint64 {
	reach := map[uint32]uint64{}
	for _, s := range p.Shards {
		stored := partition.StoredOf(s.State)
		own := stored.LastUnsealed()
		named, _ := p.Cut.Snapshot(s.ID)
		if o.To.IsZero() {
			own = all
		} else if s.ago > 0 {
			own = named.Object.Number
		}

		reach[s.ID] = max(reach[s.ID], own)
		for _, h := range stored.Held() {
			for _, l := range h.Loans {
				reach[l.Shard] = max(reach[l.Shard], l.TieredIndex)
			}
		}
	}
	return reach
}

// dropLater takes out of a past moment the partitions that were made or moved after it, and only
// share a segment with its last records. The checkpoint's rows say what was where.
func (p *moment) dropLater(o *Options) error {
	p.dropped = map[partition.Key]bool{}
	if o.To.IsZero() {
		return nil
	}

	topics, err := metadata.CutTopics(cutRows(p.Cut))
	byID := map[metadata.TopicID]*metadata.Topic{}
	for _, t := range topics {
		byID[t.ID] = t
	}

	for _, s := range p.Shards {
		// A partition may have left a shard of which only an older snapshot is there.
		later := func(k partition.Key) bool {
			t := byID[k.Topic]
			if t == nil || t.ShardOf(k.Partition) == 0 {
				return true
			}
			return t.ShardOf(k.Partition) != metadata.ShardID(s.ID) && s.ago == 0 && !p.lends(s, k)
		}
		for _, b := range partition.StoredOf(s.State).Disown(later) {
			p.dropped[b.Key] = true
		}
	}
	return err
}

// lends tells whether another shard's snapshot borrows records of a partition from s.
func (p *moment) lends(s *Shard, k partition.Key) bool {
	return slices.ContainsFunc(p.Shards, func(other *Shard) bool { return slices.Contains(other.borrows[k], s.ID) })
}

// revive makes of a shard's snapshot the state with which it begins, with its segments up to an
// index. next is its newest snapshot if no checkpoint names that. The new term is what begin makes
// of the highest one that the bucket knows, and leastTerm at least.
func (p *moment) revive(ctx context.Context, o *Options, s *Shard, upTo uint64, next format.Name, begin func(known uint64) uint64, leastTerm uint64) (err error) {
	set := s.State
	now := s.State.Status()
	s.describe()
	if s.segments, err = listSegments(ctx, o.Store, p.Cluster, s.ID, p.Copy); err != nil {
		return err
	}

	later, err := s.segments.follow(ctx, set.Manifest(), now.Term, upTo)
	if !o.To.IsZero() {
		before := p.beforeRecovery(s, later)
		s.endsAtRecovery = len(before) < len(later)
		later = before
	}
	if err == nil && !p.readOnly {
		err = newest(ctx, o.Store, p.Cluster, later)
	}
	if err != nil {
		return err
	}

	if err := damageIn(later); err != nil {
		o.Say("shard %d: not all of its records will be readable: %v", s.ID, err)
	}

	s.Later = len(later)
	s.grown = hasNewRecords(set, later)
	s.Stored = storedWith(set, later)
	s.active = len(later) > 0 || partition.StoredOf(set).LastUnsealed() > 0
	if err := p.findStranded(ctx, o, s, later, upTo); err != nil {
		return err
	}

	// The new life begins above every index and term that the bucket knows. The newest checkpoint is
	// of a later life where an older one was chosen.
	named, _ := p.newest.Snapshot(s.ID)
	s.Known = max(now.Index, s.Stored, named.Object.Number)
	unfinished := highest(p.unfinished[s.ID], s.segments.unfinished)
	index := max(s.Known, next.Number, unfinished.Number)
	term := max(now.Term, named.Object.Term, named.Term, next.Term, unfinished.Term)
	for n := range s.segments.sizes {
		index = max(index, n.Number)
		term = max(term, n.Term)
	}

	// Objects of the lives that the store knows nothing of may yet come, from a copier's last round.
	s.at = partition.Beginning{
		Index:   (index>>lifeBits + 1 + o.unknownLives) << lifeBits,
		Term:    max(begin(term), leastTerm),
		OwnTerm: begin(term),
		Past:    !o.To.IsZero() && s.ago == 0,

		// A planned promotion takes the plan only if all shards have closed.
		KeepOpen: o.closedFor != 0,
	}
	if p.rebuilt { // so that its first snapshot is not taken for a restore's
		s.at.Index++
	}

	if p.readOnly {
		s.segments = nil
	} else if s.at.ProducerIDs, err = p.producerIDsToSkip(ctx, o, s); err != nil {
		return err
	}

	// Another life may have begun from the same state in another store, and have skipped as many. Its producers
	// may still run. Nothing tells a copy that another tool has made, so every restore allows for that.
	if !p.readOnly && !p.rebuilt {
		s.at.ProducerIDs += rand.Int64N(randomProducerIDs)
	}

	if s.Lost, err = set.Revive(later, s.at); err != nil {
		return fmt.Errorf("shard %d: %w", s.ID, err)
	}
	o.Say("shard %d: %d partitions, %d segments uploaded since", s.ID, set.Status().Partitions, s.Later)
	return nil
}

// beforeRecovery ends the segments of a past moment where a recovery since may have put other
// records at the moment's offsets. The checkpoint's own snapshot tells that by their leader epochs.
func (p *moment) beforeRecovery(s *Shard, later []partition.Uploaded) []partition.Uploaded {
	named, _ := p.Cut.Snapshot(s.ID)
	replaced := func(w partition.Written) bool {
		v, ok := s.State.View(w.Key)
		return ok && slices.ContainsFunc(w.Epochs, func(e format.EpochStart) bool { return e.FirstOffset < v.LogEnd && e.Epoch > v.Epoch })
	}

	for i, u := range later {
		name, _ := format.ParseName(u.Row.Key)
		if shard.LaterIncarnation(name.Term, named.Object.Term) && (s.ago > 0 || slices.ContainsFunc(u.Partitions, replaced)) {
			return later[:i]
		}
	}
	return later
}

// describe notes what a revival makes the state forget.
func (s *Shard) describe() {
	stored := partition.StoredOf(s.State)
	s.Revisions = map[metadata.TopicID]int64{}
	s.compacted = s.State.Compacted()
	s.lastEntry = stored.LastEntryUnixMilli()
	for _, t := range s.State.Topics() {
		s.Revisions[t.ID] = t.Revision
	}

	s.index, s.closedFor = s.State.Status().Index, partition.ClosedFor(s.State)
	s.borrows = map[partition.Key][]uint32{}
	stored.EachUnsealedEnd(func(k partition.Key, t format.SharedTransaction) {
		s.unsealed = append(s.unsealed, end{SharedTransaction: t, shard: s, key: k, index: s.index})
	})

	s.starts = map[partition.Key]int64{}
	for _, h := range stored.Held() {
		if s.ago > 0 && !h.Departed {
			s.starts[h.Key] = h.LogStart
		}
		for _, l := range h.Loans {
			s.borrows[h.Key] = append(s.borrows[h.Key], l.Shard)
		}
	}
}

// producerIDsToSkip takes the new life's producer ids above those of all former lives. The newest
// snapshot that can be read tells how many were given out. For the lives after that one, the terms tell
// how many they have skipped for sure, and the indexes how often they have skipped more at random.
func (p *moment) producerIDsToSkip(ctx context.Context, o *Options, s *Shard) (int64, error) {
	own := partition.StoredOf(s.State).ProducerIDs()
	now := s.State.Status()
	since := func(term uint64) int64 { return max(Above, int64(s.at.Term)-int64(term)) }
	lastLife := s.at.Index>>lifeBits - 1 - o.unknownLives
	atRandomSince := func(index uint64) int64 { return int64(lastLife-min(lastLife, index>>lifeBits)) * randomProducerIDs }

	for _, name := range p.snapshots[s.ID] {
		if name.Number <= now.Index {
			break
		}
		used, err := archive.LoadProducerIDs(ctx, o.Store, p.Cluster, name)
		if !damaged(err) {
			return max(since(now.Term), used-own+since(name.Term)+atRandomSince(name.Number)), err
		}
	}
	return since(now.Term) + atRandomSince(now.Index), nil
}

// hasNewRecords tells whether later segments go beyond the end of a partition in a snapshot's state.
func hasNewRecords(set *partition.Set, later []partition.Uploaded) bool {
	isNew := func(w partition.Written) bool {
		v, known := set.View(w.Key)
		return !known || w.LastOffset >= v.LogEnd
	}

	// A segment whose upload was never committed can have older records, of a topic that was deleted since.
	snapshotIndex := set.Status().Index
	return slices.ContainsFunc(later, func(u partition.Uploaded) bool {
		return u.Row.LastIndex > snapshotIndex && slices.ContainsFunc(u.Partitions, isNew)
	})
}

// storedWith is the last index that a state's segments and later ones have.
func storedWith(set *partition.Set, later []partition.Uploaded) uint64 {
	if len(later) > 0 {
		return later[len(later)-1].Row.LastIndex
	}
	return set.Manifest().TieredIndex
}
