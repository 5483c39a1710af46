package mirror

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"

	"thermocline/wal/batch"
)

// deletedKeys finds the keys of a compacted partition that are alive in the target, and gone in the source.
//
// The source drops a tombstone after delete.retention.ms. If no mirror has run meanwhile, the target keeps the
// value and never gets the tombstone. For example, the target has a=1 at offset 5 and b=1 at offset 6, and the
// source has neither. If a=2 follows in the log, compaction explains the first. If no record of b follows, b was deleted.
//
// It is given the batches in the order of their offsets. Its memory grows with the values that only the target has.
type deletedKeys struct {
	// unexplained are the offsets of such values that no later record has replaced, by key.
	unexplained map[keyDigest][]int64
	// open has what each producer's transaction has written that concerns them.
	open map[int64][]keyRecord
	// tombstones, unless nil, has the offsets of those that the other log lacks. They need an explanation too then.
	tombstones map[int64]bool
	// only, unless nil, has the keys that matter.
	only map[keyDigest][]int64
}

type keyDigest [sha256.Size / 2]byte

func digestOf(key []byte) keyDigest {
	digest := sha256.Sum256(key)
	return keyDigest(digest[:])
}

type keyRecord struct {
	key    keyDigest
	offset int64
}

func newDeletedKeys() *deletedKeys {
	return &deletedKeys{unexplained: map[keyDigest][]int64{}, open: map[int64][]keyRecord{}}
}

// add takes a batch, and what the source has left of it, which may be nil.
func (d *deletedKeys) add(b, inSource batch.Batch) error {
	if b.IsControl() {
		if commit, ends := b.EndsTransaction(); ends {
			d.end(b.ProducerID(), b.BaseOffset(), commit)
		}
		return nil
	}

	whole := inSource != nil && inSource.Count() == b.Count() && inSource.CRC() == b.CRC()
	if whole && len(d.unexplained) == 0 {
		return nil
	}

	kept := map[int64]bool{}
	if inSource != nil && !whole {
		err := batch.Iterate(inSource, func(r batch.Record) bool {
			kept[inSource.BaseOffset()+int64(r.OffsetDelta)] = true
			return true
		})
		if err != nil {
			return err
		}
	}

	return batch.Iterate(b, func(r batch.Record) bool {
		record := keyRecord{digestOf(r.Key), b.BaseOffset() + int64(r.OffsetDelta)}
		if d.only != nil && d.only[record.key] == nil {
			return true
		}

		if !whole && !kept[record.offset] && r.Key != nil && (r.Value != nil || d.tombstones != nil) {
			d.unexplained[record.key] = append(d.unexplained[record.key], record.offset)
			if r.Value == nil {
				d.tombstones[record.offset] = true
			}
		}

		switch {
		case d.unexplained[record.key] == nil:
		case b.IsTransactional():
			d.open[b.ProducerID()] = append(d.open[b.ProducerID()], record)
		default:
			d.replace(record)
		}
		return true
	})
}

// end lets a transaction's records replace earlier ones, or forgets them: the source drops what was aborted.
// Those beyond the marker are of the next one: check reads the source from where it has read the target before.
func (d *deletedKeys) end(producer, marker int64, commit bool) {
	records := d.open[producer]
	delete(d.open, producer)

	for _, record := range records {
		switch {
		case record.offset > marker:
			d.open[producer] = append(d.open[producer], record)
		case commit:
			d.replace(record)
		default:
			d.explain(record.key, func(offset int64) bool { return offset == record.offset })
		}
	}
}

func (d *deletedKeys) replace(later keyRecord) {
	d.explain(later.key, func(offset int64) bool { return offset < later.offset })
}

func (d *deletedKeys) explain(key keyDigest, explained func(offset int64) bool) {
	if left := slices.DeleteFunc(d.unexplained[key], explained); len(left) > 0 {
		d.unexplained[key] = left
	} else {
		delete(d.unexplained, key)
	}
}

// check reads on in both logs, whose newer records may explain the rest, and fails if any key is left.
func (d *deletedKeys) check(ctx context.Context, target, source *cursor) error {
	for _, c := range []*cursor{target, source} {
		if err := d.readOn(ctx, c); err != nil {
			return err
		}
	}
	return d.err()
}

// readOn takes a cursor to the end that its log has now.
func (d *deletedKeys) readOn(ctx context.Context, c *cursor) error {
	if len(d.unexplained) == 0 {
		return nil
	}

	r := &c.read
	r.lastEpoch = -1
	if c.cluster.fetch(ctx, r); r.err != nil {
		return r.err
	}

	for c.end = r.hw; len(d.unexplained) > 0; {
		b, err := c.next(ctx)
		if b == nil {
			return err
		}
		if err := d.add(b, b); err != nil {
			return err
		}
	}
	return nil
}

func (d *deletedKeys) err() error {
	var offsets []int64
	for _, values := range d.unexplained {
		offsets = append(offsets, values[len(values)-1])
	}
	if len(offsets) == 0 {
		return nil
	}

	return stuck(fmt.Sprintf("%s would come back, the first at offset %d: the source has deleted them, and dropped their tombstones while no mirror ran; %s",
		count(len(offsets), "key"), slices.Min(offsets), startAnew))
}
