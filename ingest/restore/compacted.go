package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"thermocline/ingest/partition"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// Compaction drops a value as soon as a committed transaction has replaced it. If that
// transaction does not return, the key would have no value at all. But the objects of before are
// still there, for as long as a cut refers to them. So shards go by the objects of the newest cut
// in which compaction had come to none of these transactions, and by the segments since. All
// else that they know stays as it is. It is one cut for all of them, since the stretches of a
// partition that has moved are compacted in step.

// reaches tells whether compaction (partition.Set.Compacted) may have come to a transaction that
// does not return.
func (p *Plan) reaches(compacted map[partition.Key]int64) bool {
	for key, first := range p.undone {
		if compacted[key] > first {
			return true
		}
	}
	return false
}

// keepReplaced brings back the values that transactions have replaced which do not return.
func (p *Plan) keepReplaced(ctx context.Context, o *Options) error {
	if !slices.ContainsFunc(p.Shards, func(s *Shard) bool { return p.reaches(s.compacted) }) {
		return nil
	}
	for ago := range 1 + len(p.older) {
		before, err := p.beforeCompaction(ctx, o, ago)
		if err != nil {
			return err
		}
		if before != nil {
			return p.uncompact(ctx, o, before)
		}
	}
	p.lackReplaced(o, 0, errors.New("no checkpoint is old enough to have them"))
	return nil
}

// beforeCompaction reads the states of the shards that compact, as they were so many cuts ago. It
// returns nil if that is not long enough, or they are damaged.
func (p *Plan) beforeCompaction(ctx context.Context, o *Options, ago int) (map[*Shard]*partition.Set, error) {
	cut, err := p.cutAgo(ctx, o, ago)
	then, states := Plan{Cluster: p.Cluster, Cut: cut}, map[*Shard]*partition.Set{}
	for _, s := range p.Shards {
		if err != nil || len(s.compacted) == 0 {
			continue
		}
		if states[s], err = then.snapshot(ctx, o, s.ID); err == nil && p.reaches(states[s].Compacted()) {
			return nil, nil
		}
	}
	if damaged(err) {
		return nil, nil
	}
	return states, err
}

// lackReplaced names the gap that is left where compaction cannot be taken back.
func (p *Plan) lackReplaced(o *Options, shard uint32, why error) {
	g := Gap{Partition: -1, Shard: shard, Reason: fmt.Sprintf("compacted topics may lack the values that transactions have replaced which do not return: %v", why)}
	o.Say("%s", g)
	p.Gaps = append(p.Gaps, g)
}

// uncompact has shards go by the objects of earlier states. Shards that share a partition do so
// together or not at all: else one could have a value again whose tombstone another has dropped.
func (p *Plan) uncompact(ctx context.Context, o *Options, before map[*Shard]*partition.Set) error {
	later, stay := map[*Shard][]partition.Uploaded{}, []*Shard(nil)
	for s, set := range before {
		since, err := p.segmentsSince(ctx, o, s, set)
		if damaged(err) {
			p.lackReplaced(o, s.ID, fmt.Errorf("shard %d: %w", s.ID, err))
			stay = append(stay, s)
		} else if later[s] = since; err != nil {
			return err
		}
	}
	for i := 0; i < len(stay); i++ {
		for s := range later {
			if borrowsCompacted(s, stay[i]) || borrowsCompacted(stay[i], s) {
				p.lackReplaced(o, s.ID, fmt.Errorf("shard %d shares a partition with shard %d", s.ID, stay[i].ID))
				delete(later, s)
				stay = append(stay, s)
			}
		}
	}
	for s, since := range later {
		if err := s.State.Uncompact(before[s], since); err != nil {
			return fmt.Errorf("shard %d: %w", s.ID, err)
		}
		o.Say("shard %d: its last compaction is taken back, for values that transactions have replaced which do not return", s.ID)
	}
	return nil
}

// borrowsCompacted tells whether a lender has older records of a partition that s may compact.
func borrowsCompacted(s, lender *Shard) bool {
	return slices.ContainsFunc(partition.StoredOf(s.State).Held(), func(h partition.Held) bool {
		_, compacted := s.compacted[h.Key]
		return compacted && slices.ContainsFunc(h.Loans, func(l format.Loan) bool { return l.Shard == lender.ID })
	})
}

// segmentsSince lead from an earlier state of a shard to its last. It fails if what the shard would
// go by is damaged: the records in it may be whole in the objects that it has now.
func (p *Plan) segmentsSince(ctx context.Context, o *Options, s *Shard, earlier *partition.Set) ([]partition.Uploaded, error) {
	later, err := Later(ctx, o.Store, p.Cluster, earlier.Manifest(), s.Stored)
	if err = cmp.Or(err, damageIn(later)); err != nil {
		return nil, err
	}
	if stored := storedWith(earlier, later); stored != s.Stored {
		return nil, fmt.Errorf("the segments of before their compaction end at index %d, expected %d: %w", stored, s.Stored, object.ErrNotFound)
	}
	return later, tiering.Revertible(ctx, o.Store, p.Cluster, s.State.Manifest(), earlier.Manifest())
}
