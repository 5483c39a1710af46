package tiering

import (
	"context"
	"errors"
	"io"
	"maps"
	"math"
	"slices"

	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// Filter rewrites the batches of one partition: it gets each, in the order of offsets,
// and returns what is written in its place: the batch itself, another with the same
// base and last offset, which is valid until the next call, or nil for nothing. An error
// ends the work without a commit.
type Filter func(b batch.Batch) (batch.Batch, error)

// Cleaning is what Clean does with a partition.
type Cleaning struct {
	// From is where the shard's stretch of a log begins that has older ones in other shards, else 0.
	// Those may still have records of aborted transactions.
	From int64
	// UpTo is where it ends: batches that begin there or later stay as they are. No
	// transaction that begins below it is undecided, and the filter leaves the marker
	// of each that it leaves records of.
	UpTo   int64
	Filter Filter
	// Freed is how many bytes fewer the partition has in the store afterwards.
	Freed int64

	freed int64 // by what is not committed yet
	// wholeFrom is the offset behind the last lost object that was passed over; while the
	// partition has had nothing since, it is above all.
	wholeFrom int64
	// unended are the producers of which records have stayed whose marker is still to come.
	unended map[int64]bool
}

// noteKept notes that out, which may be nil, has taken the place of a transaction's batch.
func (c *Cleaning) noteKept(b, out batch.Batch) {
	if b.IsControl() {
		delete(c.unended, b.ProducerID())
	} else if out != nil && out.Count() > 0 {
		c.unended[b.ProducerID()] = true
	}
}

// passOver notes that a lost object comes next, which may have records of the partition.
func (c *Cleaning) passOver() { c.wholeFrom = math.MaxInt64 }

// notePassed notes what of a run the filter will not get; h is nil if that has nothing of the partition.
func (c *Cleaning) notePassed(s *survey, h *held) (err error) {
	zone := 0
	if h != nil {
		err = s.each(h, func(e *entry) error {
			if s.sources[e.Segment].stays {
				c.passOver()
			} else if z := s.zone(e.Segment); z > zone || c.wholeFrom == math.MaxInt64 {
				zone, c.wholeFrom = z, e.FirstOffset
			}
			return nil
		})
	}
	if zone < len(s.lost) {
		c.passOver()
	}
	return err
}

// markEdges finds the entries of cleaned partitions that may border on a lost segment, if any run
// of the shard lacks one. Their outer batches stay, if need be empty: only by offsets that go on
// without a gap do readers know that a partition had nothing in it.
func (s *survey) markEdges(all fences) error {
	f, err := all()
	for err == nil && f.Partition != format.LostSegments {
		f, err = all()
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	for i := 0; i < len(s.held) && err == nil; i++ {
		h, zone := &s.held[i], -1
		if h.clean == nil {
			continue
		}
		err = s.each(h, func(e *entry) error {
			if z := s.zone(e.Segment); z > zone {
				zone, h.edges = z, append(h.edges, e.FirstOffset, e.FirstOffset)
			}
			h.edges[len(h.edges)-1] = e.FirstOffset
			return nil
		})
	}
	return err
}

// Clean passes everything that the store has of some partitions through filters: run by
// run, the oldest first, each committed before the next begins. What has come into the
// store since Clean began is not looked at. It ends at the first failure: what has been
// committed by then stays. A segment that cannot be read is one, until it counts as lost
// after ten minutes: records that a tombstone has deleted would be back with it.
func (s *Sealer) Clean(ctx context.Context, parts map[format.PartitionRef]*Cleaning) error {
	return s.do(ctx, func(ctx context.Context) error { return s.gather.clean(ctx, parts) })
}

// clean passes partitions' data through their filters, run by run, the oldest first. No
// runs are merged meanwhile: some of one would have been through, and some not.
func (g *gatherer) clean(ctx context.Context, parts map[format.PartitionRef]*Cleaning) error {
	if err := g.takeLoose(ctx); err != nil {
		return err
	}
	// What could not be read a while ago is asked for again: only a lost segment is passed over.
	maps.DeleteFunc(g.stays, func(key string, _ bool) bool { return !g.lost.has(key) })
	defer g.release()
	if err := g.hold(ctx, heldAll); err != nil {
		return err
	}
	for _, c := range parts {
		c.unended = map[int64]bool{}
	}
	done := format.SegmentID(0)
	for {
		m := g.o.Source.Manifest()
		i := slices.IndexFunc(m.Runs, func(r format.RunRow) bool { return r.First > done })
		if i < 0 {
			return nil
		}
		run := m.Runs[i]
		if run.Key != "" {
			again, err := g.gather(ctx, &run, false, parts)
			if err != nil {
				return err
			}
			if again { // it was an inner run
				continue
			}
		}
		done = run.Last
	}
}
