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
var ErrNoSnapshot = errors.New("the store has no snapshot of it from before the records that do not return")

// CheckRollback makes the choice of a snapshot that the brokers will make after a restore, and writes nothing.
// It returns the damage that would stop them, or ErrNoSnapshot if keys can be lost.
func (b Bucket) CheckRollback(ctx context.Context, t *metadata.Topic, planned Restored, logStarts []int64) error {
	r, chosen, err := planRollback(ctx, b, t, planned, logStarts)
	if err != nil || chosen == nil || r.kind.Mode == "" {
		return err
	}
	return r.checkKeysReturn(&chosen.offsets)
}

// ReadRollback reads the files of the snapshot that CheckRollback chooses. With deletions it also reads those that the table remembered then.
func ReadRollback(ctx context.Context, b Bucket, t *metadata.Topic, planned Restored, logStarts []int64, deletions bool) error {
	r, chosen, err := planRollback(ctx, b, t, planned, logStarts)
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

// planRollback returns no snapshot if the table does not go back.
func planRollback(ctx context.Context, b Bucket, t *metadata.Topic, planned Restored, logStarts []int64) (*rollback, *past, error) {
	newest, err := b.Load(ctx, t)
	if err != nil {
		return nil, nil, err
	}

	// The usual case costs no further request.
	isLater := planned.To != 0 && newest.Current().AtMilli > planned.To
	goesBack := newest.Mode != "" && !isWithin(newest.Next, planned.Ends)
	if newest.Restore == planned.From && !isLater && !goesBack {
		return nil, nil, nil
	}

	r := &rollback{
		w:      &writer{Bucket: b, restore: planned.From},
		prefix: b.Prefix(t), kind: kindOf(settings.TableOf(t.Config)),
		restores: []*Restored{&planned}, deletions: planned.Deletions,
		logStarts: logStarts, cleanedTo: make([]int64, len(logStarts)),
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
			return fmt.Errorf("%w. A key that those have changed in partition %d is lost if its value before lies below offset %d", ErrNoSnapshot, p, logStart)
		}
	}
	return nil
}
