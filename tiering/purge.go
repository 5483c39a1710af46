package tiering

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// Reclaim purges all runs: afterwards no segment that the directory leads to has a record that was
// deleted, had expired or was compacted away before. What is garbage then is for the shard to have deleted.
func (s *Sealer) Reclaim(ctx context.Context) (err error) {
	for after, more := format.SegmentID(0), true; more && err == nil; {
		after, more, err = s.Purge(ctx, after)
	}
	return err
}

// Purge is one step of Reclaim, for a caller that keeps its progress across leaders. It purges the
// first run that ends behind a segment (0 to begin) and returns that run's last one; more is false
// if there was no such run.
func (s *Sealer) Purge(ctx context.Context, after format.SegmentID) (last format.SegmentID, more bool, err error) {
	if after == 0 { // a segment that is being uploaded may have a partition that was deleted meanwhile
		if err := s.await(ctx, &roll{waitOnly: true}); err != nil {
			return after, false, err
		}
	}

	next := make(chan format.SegmentID, 1) // the work may outlast this call
	err = s.do(ctx, func(ctx context.Context) error {
		last, err := s.gather.purge(ctx, after)
		next <- last
		return err
	})
	if err != nil {
		return after, false, err
	}
	last = <-next
	return last, last > after, nil
}

func (g *gatherer) purge(ctx context.Context, after format.SegmentID) (format.SegmentID, error) {
	if after == 0 && g.o.GatherBytes > 0 {
		clear(g.stays) // what could not be read may be back
		if err := g.takeLoose(ctx); err != nil {
			return after, err
		}
	}

	for {
		runs := g.o.Source.Manifest().Runs
		g.whole.keep(runs)
		i := slices.IndexFunc(runs, func(r format.RunRow) bool { return r.Last > after })

		var err error
		switch {
		case i < 0: // runs that cannot be read go once all of them is dead
			err = g.lookForDead(ctx, 0)
		case runs[i].Key != "":
			err = g.gatherAll(ctx, &runs[i], true)
		}

		switch {
		case errors.Is(err, errChanged): // runs were merged meanwhile
		case i < 0 || err != nil && !errors.Is(err, errLost): // the scrubber names what is lost
			return after, err
		default:
			return runs[i].Last, nil
		}
	}
}

// findErased marks the segments of a run that hold a record which nobody may read any more. The
// directory forgets what is dead, so each segment is asked how much it holds.
func (g *gatherer) findErased(ctx context.Context, s *survey) error {
	for _, key := range s.lostKeys {
		g.o.Logger.Warn("a segment was missing when its directory run was made: removed records in it are not erased, even if it is back. Delete the object to erase all of its records",
			"shard", g.o.Shard, "object", key)
	}

	ask, ctx := errgroup.WithContext(ctx)
	ask.SetLimit(moveGets)
	var sources []*sourceSegment
	if s.dead || !g.whole.has(s.run.Key) {
		for _, x := range s.sources {
			sources = append(sources, x)
		}
	}

	lengths := make([]int64, len(sources))
	for i, x := range sources {
		ask.Go(func() (err error) {
			lengths[i], err = g.readDataLen(ctx, x)
			return unlessLost(err)
		})
	}
	for i := range s.held {
		if h := &s.held[i]; h.head != nil {
			ask.Go(func() error { return unlessLost(g.findBelowStart(ctx, h)) })
		}
	}

	if err := ask.Wait(); err != nil {
		return err
	}

	for i, x := range sources {
		x.erase = lengths[i] > x.needed
	}
	if !s.dead && !slices.ContainsFunc(sources, func(x *sourceSegment) bool { return x.erase }) && !slices.Contains(lengths, 0) {
		g.whole.add(s.run.Key)
	}
	for i := range s.held {
		if h := &s.held[i]; h.trim {
			s.sources[h.head.Segment].erase = true
		}
	}
	return nil
}

// unlessLost lets a purge go on past an object that is missing or damaged: nothing can be moved out of
// it, and the scrubber names it.
func unlessLost(err error) error {
	if final(err) {
		return nil
	}
	return err
}

// findBelowStart reads the entry in which a partition's log begins, and notes whether it has records from before.
func (g *gatherer) findBelowStart(ctx context.Context, h *held) error {
	e := h.head
	data := make([]byte, e.Length)
	err := g.readData(ctx, e.ref.Name.Key(), int64(e.Position), data, func(p []byte) error {
		_, _, err := format.VerifyExtent(&e.Extent, e.epoch, p)
		return err
	})
	if err != nil {
		return err
	}

	for len(data) > 0 && !h.trim {
		b, rest, err := batch.Next(data)
		if err == nil && h.hasBelowStart(b) {
			err = batch.Iterate(b, func(r batch.Record) bool {
				h.trim = b.BaseOffset()+int64(r.OffsetDelta) < h.start
				return false
			})
		}
		if err != nil {
			return fmt.Errorf("tiering: %s/%d in %s: %w", h.topic, h.key.Partition, e.ref.Name.Key(), err)
		}
		data = rest
	}
	return nil
}

// hasBelowStart tells whether a batch may have users' records below the log start.
func (h *held) hasBelowStart(b batch.Batch) bool {
	return b.BaseOffset() < h.start && !b.IsControl() && b.Count() > 0
}

// trimmed is a batch without its records below the log start. Its header stays even if no record does:
// offsets remain dense, so readers take nothing for lost, and transactions keep their beginnings.
func (h *held) trimmed(b batch.Batch) (batch.Batch, error) {
	return batch.Retain(b, batch.KeepHorizon, func(r batch.Record) bool { return b.BaseOffset()+int64(r.OffsetDelta) >= h.start })
}
