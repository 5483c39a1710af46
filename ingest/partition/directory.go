package partition

import (
	"fmt"
	"slices"
	"sort"

	"thermocline/tiering/format"
)

// directory is what the shard knows of the store. Segments follow each other without
// a gap in the log, from its first entry to the tiered index; runs cover adjacent
// segments, from the first on, each once; those that no run covers have a row, unless they were dropped. So a
// commit is taken only if it continues the segments, or replaces current runs by one
// over the same. Numbers are never used again. The manifest is replaced, never
// changed: readers may keep it.
type directory struct {
	manifest    *format.Manifest
	nextSegment format.SegmentID // 0: all are used
	nextRun     uint32           // lowest id that a new run may have
	garbage     garbage
}

// checkSegment checks a tiering commit: the segment begins exactly where the store
// ends, and holds applied entries only.
func (d *directory) checkSegment(r *format.SegmentRow, applied uint64) error {
	next := d.manifest.TieredIndex + 1
	if r.FirstIndex != next || r.LastIndex < r.FirstIndex || r.LastIndex > applied {
		return fmt.Errorf("segment %q: expected indexes %d to at most %d, found %d to %d: %w",
			r.Key, next, applied, r.FirstIndex, r.LastIndex, ErrNotNextSegment)
	}
	return nil
}

// addSegment commits a segment that has passed checkSegment.
func (d *directory) addSegment(r *format.SegmentRow) (format.SegmentID, error) {
	if d.nextSegment == 0 {
		return 0, fmt.Errorf("segment %q: all numbers of this shard are used: %w", r.Key, ErrInvalidCommand)
	}
	row := *r
	row.ID = d.nextSegment
	d.nextSegment++
	m := *d.manifest
	// Readers of the old manifest do not see beyond its length, and only the
	// newest one is ever appended to.
	m.Segments = append(m.Segments, row)
	m.TieredIndex = row.LastIndex
	d.manifest = &m
	return row.ID, nil
}

// dropSegments turns the rows of dead segments into garbage; time is the shard's.
func (d *directory) dropSegments(ids []uint64, index uint64, time int64) error {
	m := *d.manifest
	m.Segments = nil
	var names []format.Name
	for _, row := range d.manifest.Segments {
		if name, err := format.ParseName(row.Key); err == nil && slices.Contains(ids, uint64(row.ID)) {
			names = append(names, name)
		} else {
			m.Segments = append(m.Segments, row)
		}
	}
	if d.garbage.names+len(names) > MaxGarbage {
		return fmt.Errorf("dropping segments: %d names wait: %w", d.garbage.names, ErrGarbageFull)
	}
	if len(names) > 0 {
		d.garbage.add(garbageMark{index, time, names})
		d.manifest = &m
	}
	return nil
}

// reach has the store end where a new life begins: of what lies between, nothing is left.
func (d *directory) reach(index uint64) {
	m := *d.manifest
	m.TieredIndex = index
	d.manifest = &m
}

// checkRun checks a run commit: what it replaces is current, and adds up to
// exactly the segments that it covers.
func (d *directory) checkRun(c *CommitRun) error {
	stale := func(what string, expected, found any) error {
		return fmt.Errorf("run %d: %s: expected %v, found %v: %w", c.Run.ID, what, expected, found, ErrStaleRows)
	}
	switch {
	case c.Run.ID < d.nextRun, c.Run.ID == 1<<32-1, c.recent() && c.Run.ID != d.nextRun:
		return stale("id", d.nextRun, c.Run.ID)
	case c.Run.Last < c.Run.First:
		return stale("last segment", c.Run.First, c.Run.Last)
	case d.garbage.names+len(c.Garbage) > MaxGarbage:
		return fmt.Errorf("run %d: %d names wait: %w", c.Run.ID, d.garbage.names, ErrGarbageFull)
	}
	if len(c.Replaces) == 0 {
		// A run of level 1: the segments that follow the last run.
		first := d.firstLoose()
		if c.Run.First != first || c.Run.Last >= d.nextSegment {
			return stale("segments", fmt.Sprintf("%d to at most %d", first, d.nextSegment-1), fmt.Sprintf("%d to %d", c.Run.First, c.Run.Last))
		}
		return nil
	}
	next, n := c.Run.First, 0
	for _, r := range d.manifest.Runs {
		if !slices.Contains(c.Replaces, r.ID) {
			continue
		}
		if r.First != next {
			return stale("replaced segments", next, r.First)
		}
		next, n = r.Last+1, n+1
	}
	if n != len(c.Replaces) || next != c.Run.Last+1 {
		return stale("replaced runs", fmt.Sprintf("%d to segment %d", len(c.Replaces), c.Run.Last), fmt.Sprintf("%d to segment %d", n, next-1))
	}
	return nil
}

// firstLoose is the first segment that is in no run.
func (d *directory) firstLoose() format.SegmentID {
	first := format.SegmentID(1)
	for _, r := range d.manifest.Runs {
		first = max(first, r.Last+1)
	}
	return first
}

// commitRun commits a run that has passed checkRun; time is the shard's.
func (d *directory) commitRun(c *CommitRun, index uint64, time int64) error {
	m := *d.manifest
	m.Runs = make([]format.RunRow, 0, len(d.manifest.Runs)+1)
	for _, r := range d.manifest.Runs {
		if !slices.Contains(c.Replaces, r.ID) {
			m.Runs = append(m.Runs, r)
		}
	}
	m.Runs = append(m.Runs, c.Run)
	sort.Slice(m.Runs, func(i, j int) bool { return m.Runs[i].First < m.Runs[j].First })
	m.Fence = c.Fence
	// A run names the segments that it covers: their rows are not needed here.
	loose := sort.Search(len(m.Segments), func(i int) bool { return m.Segments[i].ID > c.Run.Last })
	m.Segments = append([]format.SegmentRow(nil), m.Segments[loose:]...)
	if len(c.Garbage) > 0 {
		if err := checkGarbage(&m, c.Garbage); err != nil {
			return err
		}
		d.garbage.add(garbageMark{index, time, c.Garbage})
	}
	d.nextRun = max(d.nextRun, c.Run.ID+1)
	d.manifest = &m
	return nil
}

// decodeManifest reads the manifest of a state with that many applied entries.
func (d *directory) decodeManifest(in *decoder, shard uint32, applied uint64) {
	b := in.blob(in.upTo(maxManifest, "manifest"))
	if in.err != nil {
		return
	}
	m, rest, err := format.DecodeManifest(b)
	if err != nil {
		in.err = rowError(err)
		return
	}
	if len(rest) != 0 || m.Shard != shard || m.TieredIndex > applied {
		in.fail("manifest of shard %d up to index %d of %d, %d bytes too many", m.Shard, m.TieredIndex, applied, len(rest))
		return
	}
	last := format.SegmentID(0)
	for _, r := range m.Runs {
		if r.First <= last || r.Last < r.First {
			in.fail("run of segments %d to %d after %d", r.First, r.Last, last)
		}
		last = r.Last
	}
	for _, r := range m.Segments {
		if r.ID <= last || (d.nextSegment != 0 && r.ID >= d.nextSegment) {
			in.fail("segment %d after %d, next is %d", r.ID, last, d.nextSegment)
		}
		last = r.ID
	}
	d.manifest = m
}
