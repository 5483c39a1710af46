package sim

import (
	"slices"

	"thermocline/ingest/partition"
	"thermocline/tiering/format"
)

// cleanModel is the truth about what deletion has told a shard: what waits to be
// deleted from the store, and how far log starts have moved.
type cleanModel struct {
	// waits has names of acknowledged commits; false once a Collected was proposed for it,
	// which may be before the acknowledgement is heard of.
	waits  map[format.Name]bool
	starts map[format.PartitionRef]int64
}

// cleanSomething does what a leader does to delete: log starts move, runs are written
// anew and name their garbage, garbage is collected.
func (w *world) cleanSomething() {
	s := w.rng.IntN(shards)
	r := w.leaderOf(s)
	if r == nil {
		return
	}
	switch w.rng.IntN(3) {
	case 0:
		w.moveLogStarts(s, r)
	case 1:
		w.commitGarbage(s, r)
	case 2:
		w.collect(s, r)
	}
}

func (w *world) moveLogStarts(s int, r *replica) {
	c := &partition.MoveLogStarts{}
	for _, b := range r.set.Partitions(0, 100, nil) {
		c.Starts = append(c.Starts, partition.LogStart{Ref: b.Ref, Offset: b.LogStart + (b.HW-b.LogStart)/4})
	}
	w.command(s, c, func(_ any, err error) {
		if err != nil {
			return
		}
		for _, m := range c.Starts {
			starts := w.model[s].clean.starts
			starts[m.Ref] = max(starts[m.Ref], m.Offset)
		}
	})
}

// commitGarbage commits a run over the loose segments, or the newest one anew.
func (w *world) commitGarbage(s int, r *replica) {
	m := r.set.Manifest()
	c := &partition.CommitRun{Run: format.RunRow{ID: 1, Level: 1}, Fence: format.FenceRow{Key: "fence"}}
	for i := range m.Runs {
		c.Run.ID = max(c.Run.ID, m.Runs[i].ID+1)
	}
	switch n := len(m.Runs); {
	case len(m.Segments) > 0:
		c.Run.First, c.Run.Last = m.Segments[0].ID, m.Segments[len(m.Segments)-1].ID
	case n > 0:
		c.Run.First, c.Run.Last, c.Replaces = m.Runs[n-1].First, m.Runs[n-1].Last, []uint32{m.Runs[n-1].ID}
	default:
		return
	}
	w.store.names++
	name := format.Name{Kind: format.KindRun, Shard: shardID(s), Number: uint64(w.store.names)}
	c.Run.Key, c.Garbage = name.Key()+"+", []format.Name{name}
	w.command(s, c, func(_ any, err error) {
		if _, collected := w.model[s].clean.waits[name]; err == nil && !collected {
			w.model[s].clean.waits[name] = true
		}
	})
}

// collect tells that the older half of what waits is gone, but for the oldest.
func (w *world) collect(s int, r *replica) {
	list := r.set.Garbage()
	if len(list) < 4 {
		return
	}
	gone := list[1 : len(list)/2]
	for _, g := range gone {
		for _, name := range g.Names {
			w.model[s].clean.waits[name] = false
		}
	}
	w.command(s, &partition.Collected{UpTo: gone[len(gone)-1].Index, Spared: []uint64{list[0].Index}}, func(any, error) {})
}

// checkClean holds a replica that has applied everything against the truth.
func (mo *model) checkClean(r *replica) {
	var names []format.Name
	for _, g := range r.set.Garbage() {
		names = append(names, g.Names...)
	}
	for name, waits := range mo.clean.waits {
		if waits && !slices.Contains(names, name) {
			mo.w.violate("garbage-kept", "shard %d: node %d has forgotten an object that is still in the store", mo.shard, r.node.index)
		}
	}
	for ref, start := range mo.clean.starts {
		if b := r.set.Bounds([]format.PartitionRef{ref}, nil)[0]; b.Exists && b.LogStart < start {
			mo.w.violate("log-start-monotone", "shard %d: node %d has partition %d from offset %d on, acknowledged was %d", mo.shard, r.node.index, ref, b.LogStart, start)
		}
	}
}
