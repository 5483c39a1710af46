package tiering

import (
	"context"

	"thermocline/tiering/format"
)

// ForgetLostTimes writes the only run again as 0.3.0 would have written it.
func (s *Sealer) ForgetLostTimes(ctx context.Context) error {
	b := newRunBuilder(&s.o, &s.spent, &s.count)
	m := s.o.Source.Manifest()
	run := &m.Runs[0]

	current, err := b.currentFences(ctx, m)
	if err != nil {
		return err
	}
	defer current.close()

	in := b.runEntries(ctx, run)
	withoutTimes := func() (entry, error) {
		e, err := in()
		if e.Partition == format.LostSegments {
			e.Extent = format.LostSegment(e.Segment)
		}
		return e, err
	}

	j, replaces := job{level: run.Level, runs: m.Runs}, []uint32{run.ID}
	info := format.RunInfo{Cluster: s.o.Cluster, Shard: s.o.Shard, ID: run.ID + 1, Level: run.Level, First: run.First, Last: run.Last}
	w, err := b.writeRun(ctx, m, j, info, current, replaces, func() (entries, error) { return withoutTimes, nil }, b.rowsBelow(ctx, j))
	if err != nil {
		return err
	}
	defer w.close()

	return b.publish(ctx, w, replaces)
}
