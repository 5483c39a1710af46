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
	// Blocked tells afterwards that the partition has records in a lost object. It was left as it is
	// from that object's run on, and is not clean: the same work is to be done when that is back.
	Blocked error
	// Bypassed, if set, is called before the filter gets the batch behind records that it never gets:
	// their segment was lost when its run was made. Readers find them if it is back.
	Bypassed func()

	freed int64 // by what is not committed yet
	// wholeFrom is the offset behind the last lost object that was passed over; while the
	// partition has had nothing since, it is above all.
	wholeFrom int64
	// resumes are all the offsets that wholeFrom has been; next is the one behind what the filter has got.
	resumes []int64
	next    int64
	// givenUp: the records so far are in a lost run, and below the log start. The batch behind them
	// stays, or readers would take the gap for a part of the loss.
	givenUp bool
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

// noteNext notes that the filter gets b next. Only a gap tells that a lost segment had records of the partition.
func (c *Cleaning) noteNext(b batch.Batch) {
	if c.Bypassed != nil && b.BaseOffset() > c.next && slices.Contains(c.resumes, b.BaseOffset()) {
		c.Bypassed()
	}
	c.next = b.LastOffset() + 1
}

// passOver notes that a lost object comes next, which may have records of the partition.
func (c *Cleaning) passOver() { c.wholeFrom = math.MaxInt64 }

// notePassed notes what of a run the filter will not get; h is nil if that has nothing of the partition.
func (c *Cleaning) notePassed(s *survey, h *held) (err error) {
	zone := 0
	if h != nil {
		if c.givenUp {
			h.edges, c.givenUp = append(h.edges, h.from), false
		}
		err = s.each(h, func(e *entry) error {
			if z := s.zone(e.Segment); z > zone || c.wholeFrom == math.MaxInt64 {
				zone, c.wholeFrom, c.resumes = z, e.FirstOffset, append(c.resumes, e.FirstOffset)
			}
			return nil
		})
	}
	if zone < len(s.lost) {
		c.passOver()
	}
	return err
}

// askAgain reads what is to be cleaned of a partition in segments that count as lost: it is either back,
// or blocks the partition.
func (g *gatherer) askAgain(ctx context.Context, s *survey, h *held, c *Cleaning) error {
	trial := moving{g: g, s: s}
	err := s.each(h, func(e *entry) error {
		x := s.sources[e.Segment]
		if e.FirstOffset >= c.UpTo || !g.stays[x.ref.Name.Key()] {
			return nil
		}
		if x.stays && x.failed == nil { // once for all partitions
			_, x.failed = trial.source(ctx, e)
		}
		if x.failed != nil {
			return x.failed
		}
		x.stays, trial.wants = false, []want{{entry: *e}}
		return trial.read(ctx)
	})
	if final(err) {
		c.Blocked, err = err, nil
	}
	return err
}

// blockByRun blocks the partitions that, by the fences, have something to be cleaned in a lost run.
func (g *gatherer) blockByRun(run *format.RunRow, current *spool, parts map[format.PartitionRef]*Cleaning, lost error) error {
	in, err := pagesOf([]format.RunRow{*run}, fencesOf(current, []uint32{run.ID}, true))
	if err != nil {
		return err
	}
	live := living{in: in, later: fencesOf(current, []uint32{run.ID}, false), shard: g.o.Source, left: func(e *entry) {
		if c := parts[e.Partition]; c != nil {
			c.givenUp = true
		}
	}}
	for {
		e, err := live.next()
		switch c := parts[e.Partition]; {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case e.Partition == format.LostSegments:
			for _, c := range parts {
				c.passOver()
			}
		case c != nil && e.FirstOffset < c.UpTo:
			c.Blocked = lost
		}
	}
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
// after ten minutes: from then on it holds up only the partitions that have records in it (Blocked).
func (s *Sealer) Clean(ctx context.Context, parts map[format.PartitionRef]*Cleaning) error {
	return s.do(ctx, func(ctx context.Context) error { return s.gather.clean(ctx, parts) })
}

// clean passes partitions' data through their filters, run by run, the oldest first. No
// runs are merged meanwhile: some of one would have been through, and some not.
func (g *gatherer) clean(ctx context.Context, parts map[format.PartitionRef]*Cleaning) error {
	if err := g.takeLoose(ctx); err != nil {
		return err
	}
	// What could not be read a while ago is asked for again: a lost segment with care, by askAgain.
	maps.DeleteFunc(g.stays, func(key string, _ bool) bool { return !g.lost.has(key) })
	defer g.release()
	if err := g.hold(ctx, heldAll); err != nil {
		return err
	}
	for ref, c := range parts {
		c.unended, c.next = map[int64]bool{}, max(c.From, g.o.Source.Bounds(ref).From)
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
