package mirror

import (
	"context"
	"fmt"
	"slices"

	"thermocline/wal/batch"
)

// uncleaned judges the records of a compacted partition that only the source has.
//
// Each of Kafka's replicas compacts by itself, so a new leader can have what the one that was copied had dropped. For
// example, it has a=1 at offset 5, and the target has not. If a=2 follows, compaction explains that. If nothing
// follows, the copy has lost a value. A last tombstone may be missing only if the target has no value of its key.
//
// It is given the source's batches in the order of their offsets.
type uncleaned struct {
	keys *deletedKeys
	// open has the producers of which the target has records without a marker so far.
	open map[int64]bool
}

func newUncleaned() *uncleaned {
	keys := newDeletedKeys()
	keys.tombstones = map[int64]bool{}
	return &uncleaned{keys: keys, open: map[int64]bool{}}
}

// add takes a batch of the source, and what the target has of it, which may be nil.
func (u *uncleaned) add(theirs, ours batch.Batch) error {
	if ours != nil {
		u.noteInTarget(ours)
	} else if _, ends := theirs.EndsTransaction(); ends && u.open[theirs.ProducerID()] { // A cleaner drops a marker only after its records.
		return differsAt(theirs.BaseOffset())
	}
	return u.keys.add(theirs, ours)
}

// noteInTarget takes each batch of the target, also one that the source lacks.
func (u *uncleaned) noteInTarget(ours batch.Batch) {
	if _, ends := ours.EndsTransaction(); ends {
		delete(u.open, ours.ProducerID())
	} else if ours.IsTransactional() {
		u.open[ours.ProducerID()] = true
	}
}

// check fails unless compaction explains them all. source begins where the copy ends, and target where it begins.
func (u *uncleaned) check(ctx context.Context, source, target *cursor) error {
	if err := u.keys.readOn(ctx, source); err != nil || len(u.keys.unexplained) == 0 {
		return err
	}

	var values []int64
	for _, offsets := range u.keys.unexplained {
		if last := offsets[len(offsets)-1]; !u.keys.tombstones[last] {
			values = append(values, last)
		}
	}
	if len(values) > 0 {
		return differsAt(slices.Min(values))
	}
	return u.checkTombstones(ctx, target)
}

// checkTombstones reads the target once more, since remembering all of its keys would take too much memory.
// A value there counts unless it was aborted, or a committed tombstone follows.
func (u *uncleaned) checkTombstones(ctx context.Context, target *cursor) error {
	values := newDeletedKeys()
	values.only = u.keys.unexplained

	for {
		b, err := target.next(ctx)
		if err != nil {
			return err
		}
		if b == nil {
			break
		}

		if err := values.add(b, nil); err != nil {
			return err
		}
	}

	for key := range values.unexplained {
		return differsAt(slices.Max(u.keys.unexplained[key]))
	}
	return nil
}

func differsAt(offset int64) error {
	return stuck(fmt.Sprintf("the batch at offset %d differs: %s", offset, startAnew))
}
