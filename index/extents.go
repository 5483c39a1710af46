package index

import (
	"context"
	"fmt"

	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// Extent is a piece of a partition's bytes in the store: whole batches that lie
// behind each other in one object.
type Extent struct {
	FirstOffset int64
	// MaxTimestamp is these batches' own maximum; negative when they have none.
	MaxTimestamp int64
	Bytes        int64
	// Lost: the directory has lost what lies here, at least for now, and nothing else
	// is known of it. It may come back: directories have a second copy. FirstOffset is
	// 0, or with Partition.Unlisted an offset before which nothing is lost here.
	Lost bool
	// Withheld is set with Lost if a segment that a run lacks is slow or refused, and not missing.
	Withheld error

	piece piece
}

// EachExtent calls fn with a partition's extents in order, from the one that holds
// an offset on, until it returns false. One that is Lost stands for each place of
// which the directory cannot tell whether the partition has something there.
func (r *Reader) EachExtent(ctx context.Context, p Partition, from int64, fn func(*Extent) bool) error {
	return p.eachStretch(ctx, &r.o, from, func(s Partition) (bool, error) {
		more := true
		err := r.eachExtent(ctx, s, from, func(x *Extent) bool { more = fn(x); return more })
		return more, err
	})
}

func (r *Reader) eachExtent(ctx context.Context, p Partition, from int64, fn func(*Extent) bool) error {
	c, err := r.seekExactly(ctx, &p, from, noMinTime)
	if err != nil {
		return err
	}
	c.patience = r.patienceFor(&p)

	// What the cursor has passed over may lie before any of the extents that it does not list.
	lost := false
	tell := func(x *Extent) bool { return (!lost || fn(lostExtent())) && fn(x) }
	unlisted := unlistedWalk{r: r, from: max(from, p.LogStart), fn: tell}

	for {
		x, ok, err := c.nextBelow(ctx, p.TieredEnd)
		if err != nil {
			return err
		}

		lost, c.passed = c.passed != nil, nil
		if p.Unlisted {
			if more, err := unlisted.upTo(ctx, c, x); err != nil || !more {
				return err
			}
		}

		if lost && !fn(lostExtent()) || !ok || !fn(x.extent()) {
			return nil
		}
	}
}

func (x piece) extent() *Extent {
	return &Extent{FirstOffset: x.FirstOffset, MaxTimestamp: x.MaxTimestamp, Bytes: int64(x.Length), piece: x}
}

func lostExtent() *Extent { return &Extent{MaxTimestamp: -1, Lost: true} }

// EachBatch calls fn with each batch of an extent until it returns false. An
// extent that is lost has none. The cache on the local disk has no part in it, since
// compaction must know what the store has lost.
func (r *Reader) EachBatch(ctx context.Context, x *Extent, fn func(batch.Batch) bool) error {
	stored := r.data.fromStore(x.piece)
	err := r.each(ctx, &stored, x.FirstOffset, func(b batch.Batch) (bool, error) { return fn(b), nil })
	if isLost(err) {
		return nil
	}
	return err
}

// Stored tells when an extent came into the store, in Unix milliseconds by the store's
// clock; 0 when it is lost. Of one that has timestamps it is when it was last moved.
func (r *Reader) Stored(ctx context.Context, x *Extent) (int64, error) {
	if x.MaxTimestamp < -1 {
		return -x.MaxTimestamp, nil
	}
	ctx, cancel := context.WithTimeout(ctx, r.o.AttemptTimeout)
	defer cancel()
	info, err := r.link.store.Head(ctx, format.ObjectKey(r.o.Cluster, x.piece.key))
	if isLost(err) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("index: %s: %w", x.piece.key, err)
	}
	return info.ModifiedUnixMilli, nil
}

// Gets is how many requests to the store a sequential reader needs for the extent.
func (x *Extent) Gets() int64 { return (x.Bytes + getUsual - 1) / getUsual }

// Merged tells whether the extent was written again since its upload.
func (x *Extent) Merged() bool { return x.piece.Segment != x.piece.Segment.Place() }

// Within tells whether the extent lies in the object that has this key below the
// cluster's prefix.
func (x *Extent) Within(key string) bool { return x.piece.key == key }

// Known lists the extents of a recent segment if its directory is kept here, without
// a GET.
func (r *Reader) Known(row *format.SegmentRow) []format.Extent {
	if v, ok := r.catalog.dirs.peek(cacheKey{object: row.Key}); ok {
		return v.(*directory).Extents
	}
	return nil
}
