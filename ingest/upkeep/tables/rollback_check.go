package tables

import (
	"context"
	"errors"
	"fmt"

	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/tiering/iceberg"
)

// ErrNoSnapshot means that a table cannot go back as far as a restore does.
var ErrNoSnapshot = errors.New("the store has no snapshot of it")

// ErrDeletedKeys means that an upsert table goes back to a snapshot from before deletions which its topic may no longer have.
var ErrDeletedKeys = errors.New("its table may get deleted keys back")

// RestoredLog says how far retention and compaction have come in each partition of a topic that a restore brings back.
type RestoredLog struct {
	Starts, CleanedTo []int64
	// CleanedBy has, for the partitions where that is known, a time after which no compaction returns, in Unix milliseconds.
	CleanedBy map[int]int64
}

// CheckRollback makes the choice of a snapshot that the brokers will make after a restore, and writes nothing.
// It returns the damage that would stop them, or ErrNoSnapshot if rows can be lost, or ErrDeletedKeys if some can be back,
// or ErrNoTable if the table would begin anew.
func (b Bucket) CheckRollback(ctx context.Context, t *metadata.Topic, planned Restored, log RestoredLog) error {
	r, chosen, err := planRollback(ctx, b, t, planned, log)
	if err != nil || r == nil {
		return err
	}

	if chosen != nil {
		if err := checkListSum(ctx, b, r.prefix, &chosen.snapshot); err != nil {
			return err
		}
	}

	if planned.To != 0 {
		if err := r.checkRowsReturn(t, chosen, planned.To); err != nil {
			return err
		}
	}
	if chosen == nil || r.kind.Mode == "" {
		return nil
	}
	if err := r.checkKeysReturn(&chosen.offsets); err != nil || planned.To == 0 {
		return err
	}
	return r.checkDeletionsReturn(ctx, t, chosen, planned.To, log.CleanedBy)
}

// ReadRollback reads the files of the snapshot that CheckRollback chooses. With deletions it also reads those that the table remembered then.
func (b Bucket) ReadRollback(ctx context.Context, t *metadata.Topic, planned Restored, log RestoredLog, deletions bool) error {
	r, chosen, err := planRollback(ctx, b, t, planned, log)
	if err != nil || chosen == nil {
		return err
	}

	read := func(o iceberg.Object) error { return b.read(ctx, r.prefix, o, func([]byte) error { return nil }) }
	if err := b.eachObject(ctx, r.prefix, &chosen.snapshot, read); err != nil || !deletions {
		return err
	}

	for _, o := range chosen.Deleted.Objects {
		if err := read(o); err != nil {
			return err
		}
	}
	return nil
}

// planRollback returns nil if the table does not go back.
func planRollback(ctx context.Context, b Bucket, t *metadata.Topic, planned Restored, log RestoredLog) (*rollback, *past, error) {
	newest, err := b.Load(ctx, t)
	if err != nil {
		return nil, nil, err
	}

	// The usual case costs no further request.
	goesBack := newest.Mode != "" && !isWithin(newest.Next, planned.Ends)
	if newest.Restore == planned.From && planned.To == 0 && !goesBack {
		return nil, nil, nil
	}

	r := &rollback{
		w:      &writer{Bucket: b, restore: planned.From},
		prefix: b.Prefix(t), kind: kindOf(settings.TableOf(t.Config)),
		restores: []*Restored{&planned}, deletions: planned.Deletions,
		logStarts: log.Starts,
	}
	for _, offset := range log.CleanedTo {
		r.cleanedTo = append(r.cleanedTo, (&Bounds{CleanedTo: offset}).cleanedTo())
	}

	if err := r.list(ctx); err != nil {
		return nil, nil, err
	}
	if err := r.readRestores(ctx, newest); err != nil || r.wasOff() {
		return nil, nil, err
	}

	chosen, err := r.choose(ctx)
	return r, chosen, err
}

// isWithin tells that no offset lies beyond the end of its partition.
func isWithin(offsets, ends []int64) bool {
	for p, end := range ends[:min(len(ends), len(offsets))] {
		if offsets[p] > end {
			return false
		}
	}
	return true
}

// checkKeysReturn fails if a snapshot's lost rows may have replaced others which the topic no longer has.
func (r *rollback) checkKeysReturn(o *offsets) error {
	for p, logStart := range r.logStarts[:min(len(r.logStarts), len(o.Next))] {
		start := max(o.Start[p], r.deletedBefore(o, p))
		if o.Next[p] > r.end(o, p) && start < logStart {
			return fmt.Errorf("%w from before the records that do not return. A key that those have changed in partition %d is lost if its value before lies below offset %d", ErrNoSnapshot, p, logStart)
		}
	}
	return nil
}

// checkRowsReturn fails if a snapshot and the topic together may lack rows that the table had at a time. A copy has
// only the snapshots that its copier has met, and a table that is switched off loses all.
func (r *rollback) checkRowsReturn(t *metadata.Topic, chosen *past, unixMilli int64) error {
	if chosen == nil {
		return ErrNoTable
	}

	isLater := chosen.snapshot.AtMilli > unixMilli
	beganLater := isLater && chosen.Since > unixMilli
	removedRows := isLater && len(chosen.version.erasure.Removals) > 0
	left := r.offsetsLeft(t, &chosen.offsets)

	for p, logStart := range r.logStarts {
		wholeFrom := r.wholeFrom(p)
		if r.kind.Mode == settings.ModeDebezium { // It needs each change too.
			wholeFrom = max(logStart, r.cleanedTo[p])
		}

		topicLacks := wholeFrom > r.deletedBefore(&chosen.offsets, p)
		keepsRows := left.next(p) > logStart

		if topicLacks && chosen.next(p) < wholeFrom {
			return fmt.Errorf("%w from that time. An earlier one ends at offset %d of partition %d, and the topic has all records only from %d on",
				ErrNoSnapshot, chosen.next(p), p, wholeFrom)
		}
		if topicLacks && beganLater || removedRows && (topicLacks || keepsRows) {
			return fmt.Errorf("%w from that time. It goes on from a later one, without the rows that were removed until then", ErrNoSnapshot)
		}
	}
	return nil
}

// checkDeletionsReturn fails if compaction may have removed a tombstone that a snapshot has not reached. Erasure does not
// make up for that: it cannot tell a deleted key from one whose record retention has taken.
func (r *rollback) checkDeletionsReturn(ctx context.Context, t *metadata.Topic, chosen *past, unixMilli int64, cleanedBy map[int]int64) error {
	left := r.offsetsLeft(t, &chosen.offsets)
	furthest := map[int64]*past{}

	for p, next := range left.Next {
		if next <= left.Start[p] || chosen.next(p) >= r.cleanedTo[p] {
			continue
		}

		// A tombstone stays until the table has passed it. A commit after the last compaction has let none go.
		at := unixMilli
		if by, known := cleanedBy[p]; known {
			at = min(at, max(by, chosen.snapshot.AtMilli))
		}
		if furthest[at] == nil {
			snapshot, err := r.furthestAt(ctx, at)
			if err != nil {
				return err
			}
			furthest[at] = snapshot
		}

		if removedTo := min(r.cleanedTo[p], furthest[at].next(p)); chosen.next(p) < removedTo {
			return fmt.Errorf("%w: it goes back to a snapshot that ends at offset %d of partition %d, and compaction may have removed tombstones from there to offset %d",
				ErrDeletedKeys, chosen.next(p), p, removedTo-1)
		}
	}
	return nil
}

// furthestAt returns the snapshot that was current at a time. If the store may lack that one, it returns the next that it has.
func (r *rollback) furthestAt(ctx context.Context, unixMilli int64) (later *past, _ error) {
	for p, err := range r.snapshots(ctx) {
		switch {
		case err != nil:
			return nil, err
		case p.snapshot.AtMilli > unixMilli:
			later = p
		case later == nil || later.snapshot.ParentID == p.snapshot.ID:
			return p, nil
		default:
			return later, nil
		}
	}
	return later, nil
}
