package restore

import (
	"context"
	"iter"
	"math"
	"slices"
	"time"

	"thermocline/ingest/archive"
	"thermocline/ingest/journal"
	"thermocline/ingest/partition"
	"thermocline/metadata"
)

const (
	// transactionsLook is longer than snapshots lie apart, markers of one transaction do,
	// and clocks differ.
	transactionsLook = 5 * time.Minute
	// transactionsMost is the longest that a shard may have brought nothing into the store.
	transactionsMost = 24 * time.Hour
	// olderCuts bounds how many are tried for a slot.
	olderCuts = 10
)

// baseline is a moment well before anything is missing: a transaction that had ended anywhere
// by then has all its partitions in the store. Only later ones are judged by counting their
// markers. Wherever the search begins, it begins between the markers of some.
type baseline struct {
	// at is that moment, and since is from when on segments are searched, in Unix ms: earlier,
	// for a slot that goes back to the baseline's cut has a snapshot from before it.
	at, since int64
	// ended is, by producer, the last transaction that is known to have ended by then.
	ended map[int64]uint64
	// cuts are those that slots may go back to, the newest first.
	cuts []archive.CutInfo
}

func (p *Plan) transactional() bool {
	return slices.ContainsFunc(p.Shards, func(s *Shard) bool { return s.State.Transactional() })
}

// missingSince is from when on the store may lack something, in Unix ms.
func (p *Plan) missingSince() int64 {
	at := p.Cut.UnixMilli
	for _, s := range p.Shards {
		for _, l := range s.Lost {
			at = min(at, l.WrittenUnixMilli)
		}
	}
	return max(at, p.Cut.UnixMilli-transactionsMost.Milliseconds())
}

// baseline is the newest cut that is old enough, or the one that an earlier restore has made.
// Without either only times tell what had ended.
func (p *Plan) baseline(ctx context.Context, o *Options) (*baseline, error) {
	info, err := metadata.CutCluster(cutRows(p.Cut))
	if err != nil {
		return nil, err
	}
	look, founded := transactionsLook.Milliseconds(), info.Restored
	b := &baseline{at: p.missingSince() - look, ended: map[int64]uint64{}, cuts: spread(p.older)}
	i := slices.IndexFunc(p.older, func(c archive.CutInfo) bool { return c.StoredUnixMilli < b.at || c.Number == founded.Cut })
	switch {
	case p.Cut.Number == founded.Cut:
		b.cuts, err = nil, b.read(ctx, o, p, founded.Cut)
	case i >= 0:
		b.at, b.cuts = p.older[i].StoredUnixMilli, spread(p.older[:i+1])
		err = b.read(ctx, o, p, p.older[i].Number)
	}
	b.since = max(b.at-look, founded.At.UnixMilli()) // a former life's transactions were judged when it ended
	return b, err
}

// spread picks olderCuts at most, evenly, and always the last.
func spread(cuts []archive.CutInfo) []archive.CutInfo {
	picked := make([]archive.CutInfo, min(len(cuts), olderCuts))
	for i := range picked {
		picked[i] = cuts[(i+1)*len(cuts)/len(picked)-1]
	}
	return picked
}

// read notes what had ended in the shards of a cut. What is damaged is passed over.
func (b *baseline) read(ctx context.Context, o *Options, p *Plan, number uint64) error {
	if !p.transactional() {
		return nil
	}
	cut, err := archive.ReadCut(ctx, o.Store, p.Cluster, number)
	if damaged(err) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, s := range cut.Snapshots {
		then, err := archive.LoadShard(ctx, o.Store, cut, s.Object.Shard)
		if damaged(err) {
			continue
		}
		if err != nil {
			return err
		}
		then.EachEnded(b.note)
		then.EachSlot(func(slot uint32, records iter.Seq2[string, []byte]) []partition.CoordinatorRecord {
			if slot < journal.FirstTransactions {
				b.slot(slotTold(records), math.MaxInt64)
			}
			return nil
		})
	}
	return nil
}

// slot notes what has ended in a slot's groups before a time.
func (b *baseline) slot(s *slotTells, before int64) {
	for producer, m := range s.ended {
		if m.Ended < before {
			b.note(producer, m.Number)
		}
	}
}

func (b *baseline) note(producer int64, number uint64) {
	b.ended[producer] = max(b.ended[producer], number)
}
