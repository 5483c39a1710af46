package index

import (
	"cmp"
	"context"
	"errors"
	"time"

	"thermocline/tiering/object"
)

// withheld tells whether the store refuses an object, or takes too long for it. Unlike a lost one, it may come at any time.
func withheld(err error) bool { return errors.Is(err, errSlow) || errors.Is(err, object.ErrDenied) }

func (r *Reader) patienceFor(p *Partition) time.Duration { return cmp.Or(p.Patience, r.o.Patience) }

// seekExactly places a cursor for a look-up, which compares no offsets and so would not notice what it has passed over.
func (r *Reader) seekExactly(ctx context.Context, p *Partition, offset, minTime int64) (*cursor, error) {
	dirs, err := r.recent(ctx, p, minTime)
	if err != nil {
		return nil, err
	}
	return r.catalog.seekAmong(ctx, p, dirs, offset, minTime)
}

// recent returns the directories of level 0 for a look-up. An unreadable one is empty if it has nothing of
// the partition from minTime on. Else a lost one stays as it is, and a withheld one is waited for.
func (r *Reader) recent(ctx context.Context, p *Partition, minTime int64) ([]*directory, error) {
	dirs, err := r.catalog.levelZero(ctx, p.Manifest, r.patienceFor(p))
	if err != nil {
		return nil, err
	}

	rows := p.Manifest.LevelZero()
	for i, d := range dirs {
		switch {
		case d.unreadable == nil:
		case rows[i].MaxTimestamp < minTime && minTime >= 0, r.noGapBetween(ctx, p, dirs[:i], dirs[i+1:]):
			dirs[i] = &directory{key: d.key}
		case withheld(d.unreadable):
			return r.catalog.levelZero(ctx, p.Manifest, 0)
		}
	}
	return dirs, nil
}

// noGapBetween tells whether a partition's offsets in the runs and the earlier directories are seen to reach those in the later ones.
func (r *Reader) noGapBetween(ctx context.Context, p *Partition, earlier, later []*directory) bool {
	next := p.TieredEnd
	for _, d := range later {
		if lo, hi := d.Of(p.Ref); lo < hi {
			next = min(next, d.Extents[lo].FirstOffset)
			break
		}
	}
	if next <= p.LogStart {
		return true
	}

	c, err := r.catalog.seekAmong(ctx, p, earlier, next-1, noMinTime)
	if err != nil {
		return false
	}
	last, ok, err := c.next(ctx)
	if err != nil || !ok {
		return false
	}

	// The index has no last offsets, so only the batches tell.
	reached, err := r.reachBelow(ctx, &last, next)
	return err == nil && reached >= next
}
