package storecopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"thermocline/ingest/archive"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// checkNewLifeHasAll refuses a source that was restored or promoted from an earlier state than the copy has.
// The copy would go on with that history, and in time delete the records that only it has.
func checkNewLifeHasAll(ctx context.Context, r *round) error {
	if r.newest().restored.Cut <= r.last.Checkpoint {
		return historiesDiffer(r)
	}

	// The source may have been another copy of the same life, which has come less far between two checkpoints.
	promoted, err := foundedFrom(ctx, r)
	if err != nil {
		return fmt.Errorf("the source %s: %w", r.o.From, err)
	}

	switch {
	case promoted == nil || promoted.Owner != r.last.Owner:
		descends, err := replacedADescendant(ctx, r)
		if err != nil {
			return err
		}
		if descends {
			return checkDescendantHasAll(ctx, r)
		}
		return checkSameSite(ctx, r, promoted)
	case r.last.goesBeyond(promoted):
		return historiesDiffer(r)
	}
	return nil
}

// checkSameLife compares the source with the copy's last checkpoint. Two sites that were promoted from one cluster
// count on from about the same number, so the source's checkpoint of that number may be another one.
func checkSameLife(ctx context.Context, r *round) error {
	switch {
	case r.last == nil, r.lastUnchanged && len(r.fresh) > 0:
		return nil
	case len(r.fresh) > 0:
		return checkNotPutBack(ctx, r.Copier, r.last, r.newest().Cut)
	}

	there, err := archive.ReadHead(ctx, r.o.From, r.cluster, r.last.Checkpoint)
	switch {
	case lost(err):
		return nil
	case err != nil:
		return fmt.Errorf("the source %s: %w", r.o.From, err)
	case there.Owner != r.last.Owner:
		return fmt.Errorf("the source %s has another checkpoint %d than the copy, so their histories differ. "+
			"Keep this copy, and begin another in an empty place: %w", r.o.From, there.Number, ErrRefused)
	}
	return checkNotPutBack(ctx, r.Copier, r.last, there)
}

// checkNotPutBack refuses a source that has gone on from a state before a point, as when its machines come from
// snapshots. It keeps its owner then, and gives the numbers of checkpoints and the Raft indexes out again.
func checkNotPutBack(ctx context.Context, c *Copier, point *Point, newest *format.Cut) (err error) {
	there := newest
	if newest.Number > point.Checkpoint {
		there, err = archive.ReadHead(ctx, c.o.From, c.cluster, point.Checkpoint)
	}
	if lost(err) {
		return checkSnapshotsGoOn(ctx, c, point, newest)
	}
	if err != nil {
		return fmt.Errorf("the source %s: %w", c.o.From, err)
	}

	copiedAt := point.CheckpointAt.UnixMilli()
	same := there.UnixMilli == copiedAt || there.UnixMilli < copiedAt && there.Number < point.Checkpoint
	if there.Owner != point.Owner || same {
		return nil
	}

	if again, err := wasWrittenAgain(ctx, c, point, there); err != nil {
		return err
	} else if !again {
		return putBack(c)
	}
	return checkSnapshotsGoOn(ctx, c, point, there)
}

// wasWrittenAgain tells that a source differs from the copy in the point's checkpoint alone. A cluster that has lost
// its newest one gives the number to the next. The point's last records still have to show that no more was lost.
func wasWrittenAgain(ctx context.Context, c *Copier, point *Point, there *format.Cut) (bool, error) {
	if there.Number != point.Checkpoint || there.Number == 1 {
		return false, nil
	}

	var times []int64
	for _, store := range []object.Store{c.o.From, c.o.To} {
		before, err := archive.ReadHead(ctx, store, c.cluster, there.Number-1)
		if lost(err) {
			return false, nil
		}
		if err != nil {
			return false, fmt.Errorf("%s: %w", store, err)
		}
		times = append(times, before.UnixMilli)
	}
	return times[0] == times[1], nil
}

// checkSnapshotsGoOn is for a source that no longer has a point's checkpoint. Within one life, none names an older snapshot than the one before.
func checkSnapshotsGoOn(ctx context.Context, c *Copier, point *Point, newest *format.Cut) error {
	copied, err := archive.ReadHead(ctx, c.o.To, c.cluster, point.Checkpoint)
	if lost(err) || newest.Owner != point.Owner {
		return nil
	}
	if err != nil {
		return fmt.Errorf("the destination %s: %w", c.o.To, err)
	}

	for _, had := range copied.Snapshots {
		if has, named := newest.Snapshot(had.Object.Shard); named && has.Object.Number < had.Object.Number {
			return putBack(c)
		}
	}
	return nil
}

func putBack(c *Copier) error {
	return fmt.Errorf("the source %s has gone on from an earlier state than the copy has, as when it is put back from a snapshot, so their histories differ. "+
		"Keep this copy, and begin another in an empty place: %w", c.o.From, ErrRefused)
}

// replacedADescendant tells that the source has taken the place of a life that was restored from the copy's.
func replacedADescendant(ctx context.Context, r *round) (bool, error) {
	keys, err := earlierEnds(ctx, r.o.From, r.cluster, r.newest().Owner)
	if err != nil {
		return false, err
	}

	for _, key := range keys {
		var ends struct {
			Former   []string
			Restored uint64
		}
		if err := ReadEnds(ctx, r.o.From, key, &ends); err != nil && !lost(err) {
			return false, fmt.Errorf("the source %s: %w", r.o.From, err)
		}

		if slices.Contains(ends.Former, cmp.Or(r.last.Owner, FirstOwner)) && ends.Restored > r.last.Checkpoint {
			return true, nil
		}
	}
	return false, nil
}

// checkSameSite is for a source whose promotion, if any, has not replaced the copy's life. Only restores at one site may lie
// between the two then. Sites that were promoted from two copies give the same Raft indexes to different records.
func checkSameSite(ctx context.Context, r *round, promoted *Point) error {
	cut, err := archive.ReadCut(ctx, r.o.To, r.cluster, r.last.Checkpoint)
	if err != nil {
		return fmt.Errorf("the destination %s: %w", r.o.To, err)
	}
	copied, err := metadata.CutCluster(archive.Rows(cut))
	if err != nil {
		return fmt.Errorf("the destination %s: %w", r.o.To, err)
	}

	// A promotion by version 0.3.0 has no id, and shows only in the point that it was founded from.
	sameID := copied.Restored.Promoted.Site == r.newest().restored.Promoted.Site
	promotedSince := promoted != nil && promoted.Checkpoint >= copied.Restored.Cut

	if promotedSince && promoted.Owner == r.newest().Owner { // The source is still a copy, so its point shows no promotion.
		followed, err := hasFollowed(ctx, r)
		if err != nil {
			return fmt.Errorf("the source %s: %w", r.o.From, err)
		}
		promotedSince = !followed
	}
	if sameID && !promotedSince {
		return checkRestoredFromCopied(ctx, r)
	}

	return fmt.Errorf("the source %s is another site than the copy has, and was not promoted from a copy of that one, so their histories differ. "+
		"Keep this copy, and begin another in an empty place: %w", r.o.From, ErrRefused)
}

// checkRestoredFromCopied is for a source whose lives are all of one site. Two stores can still have parted: a restored clone of the
// bucket is no other site, and neither is one that was put back from a snapshot, and restored then.
func checkRestoredFromCopied(ctx context.Context, r *round) error {
	last, next, err := whereLifeEnds(ctx, r)
	if err != nil {
		return fmt.Errorf("the source %s: %w", r.o.From, err)
	}

	if last == nil {
		// The list has only the last few lives, and a restore by version 0.3.0 empties it.
		former := r.newest().restored.Former.List()
		isComplete := slices.Contains(former, cmp.Or(r.newest().restored.Promoted.Site, FirstOwner))
		if next == r.last.Checkpoint || isComplete && !slices.Contains(former, cmp.Or(r.last.Owner, FirstOwner)) {
			return historiesDiffer(r)
		}
		return nil
	}

	// The checkpoint that a restore has written keeps the segments of the life before. Without it they may have been merged away.
	if next != last.Number+1 {
		return nil
	}

	err = checkLastRecords(ctx, r.Copier, r.last, last, slices.Sorted(maps.Keys(r.last.Shards)))
	if errors.Is(err, errBehind) { // That life will come no further.
		return historiesDiffer(r)
	}
	return err
}

// whereLifeEnds looks at the source's checkpoints from the copy's last one on. It returns the last
// that is of the copy's life, or nil, and the number of the first that is not.
func whereLifeEnds(ctx context.Context, r *round) (last *format.Cut, next uint64, _ error) {
	cuts, err := archive.Cuts(ctx, r.o.From, r.cluster)
	if err != nil {
		return nil, 0, err
	}

	for _, info := range slices.Backward(cuts) {
		if info.Number < r.last.Checkpoint {
			continue
		}

		head, err := archive.ReadHead(ctx, r.o.From, r.cluster, info.Number)
		switch {
		case lost(err):
		case err != nil:
			return nil, 0, err
		case head.Owner != r.last.Owner:
			return last, head.Number, nil
		default:
			last = head
		}
	}
	return last, 0, nil
}

// hasFollowed tells that a source which is a copy has come at least as far as this one, and has gone on with a descendant of that life.
func hasFollowed(ctx context.Context, r *round) (bool, error) {
	if !slices.Contains(r.newest().restored.Former.List(), cmp.Or(r.last.Owner, FirstOwner)) {
		return false, nil
	}

	for _, reach := range r.last.Shards {
		if has, err := HasLastSegment(ctx, r.o.From, r.cluster, reach); !has {
			return false, err
		}
	}
	return true, nil
}

func historiesDiffer(r *round) error {
	return fmt.Errorf("the source %s was restored from an earlier state than the copy has, or the copy has followed another site, so their histories differ. "+
		"Keep this copy, and begin another in an empty place: %w", r.o.From, ErrRefused)
}

// foundedFrom returns how far the source had come as a copy, or nil. A promotion by 0.3.0 and a
// restore in a copy leave only the copy's state to tell that.
func foundedFrom(ctx context.Context, r *round) (*Point, error) {
	var ends struct{ Point *Point }
	unrecorded := ReadEnds(ctx, r.o.From, EndsKey(r.cluster, r.last.Owner), &ends)

	point := ends.Point
	if point != nil || unrecorded != nil && !lost(unrecorded) {
		return point, unrecorded
	}

	state, err := ReadState(ctx, r.o.From, r.cluster)
	if err != nil && !errors.Is(err, object.ErrNotFound) {
		return nil, err
	}
	if err == nil {
		point = state.Newest()
	}

	wasReplaced := !errors.Is(unrecorded, object.ErrNotFound)
	if wasReplaced && (point == nil || point.Owner != r.last.Owner) {
		return nil, fmt.Errorf("it was promoted from another copy, and nothing says how far that had come, so it may be that their histories differ. "+
			"Keep this copy, and begin another in an empty place: %w", ErrRefused)
	}
	return point, nil
}

// goesBeyond tells whether p has something that another point of the same life lacks.
func (p *Point) goesBeyond(other *Point) bool {
	for id, reach := range p.Shards {
		if reach.Index > other.Shards[id].Index {
			return true
		}
	}
	return p.Checkpoint > other.Checkpoint
}
