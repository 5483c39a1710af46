package restore

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"thermocline/ingest/archive"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// beyondCopy describes what a copy has of rounds that its copier has not finished. That does not
// return, and may exist nowhere else.
func beyondCopy(ctx context.Context, p *Plan, store object.Store) (found []string, _ error) {
	withSegments, err := shardsWithSegments(ctx, store, p.Cluster)
	if err != nil {
		return nil, err
	}
	for _, id := range withSegments {
		beyond, err := hasSegmentsBeyond(ctx, p, id)
		if err != nil {
			return nil, err
		}
		if beyond {
			folder := format.Prefix(p.Cluster, format.KindSegment)
			found = append(found, fmt.Sprintf("the segments in %s%d/ that go beyond index %016x", folder, id, p.Copy.Shards[id].Index))
		}
	}

	snapshots, err := archive.AllSnapshots(ctx, store, p.Cluster)
	if err != nil {
		return nil, err
	}
	for _, n := range snapshots {
		named, _ := p.newest.Snapshot(n.Shard)
		if n.Number > named.Object.Number && !ofRestore(n) {
			found = append(found, format.ObjectKey(p.Cluster, n.Key()))
		}
	}
	return found, nil
}

// hasSegmentsBeyond tells whether any of a shard's segments ends beyond the copy's point.
func hasSegmentsBeyond(ctx context.Context, p *Plan, id uint32) (bool, error) {
	at := slices.IndexFunc(p.Shards, func(s *Shard) bool { return s.ID == id })
	if at < 0 {
		return true, nil
	}

	list := p.Shards[at].segments
	if list.unfinished.Number != 0 {
		return true, nil
	}

	// Only a footer tells where a segment ends. Of each leader since the checkpoint, the last one goes furthest.
	recent := list.where(func(n format.Name) bool { return n.Term >= p.Copy.Shards[id].Term })
	byTerm := map[uint64]segment{}
	for _, s := range recent {
		byTerm[s.term] = s
	}

	last := slices.Collect(maps.Values(byTerm))
	if err := openAll(ctx, list.store, last); err != nil {
		return false, err
	}
	return slices.ContainsFunc(last, list.endsBeyondLimit), nil
}
