package sim

import (
	"bytes"
	"errors"
	"fmt"

	"thermocline/ingest/partition"
	"thermocline/tiering/compact"
	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// tables are the compacted partitions of runs with a life, one per shard. Leaders
// compact them with the real compact.Map and compact.Planted, run by run, and may lose
// their office, or a commit, after each. Whoever reads one, through any replica, must find
// the newest value of each key, and nothing of a deleted one but its tombstone.
type tables struct {
	// rows are the objects that have a run's part of the table, by the run's key.
	rows map[string][]string
	ids  uint64
}

const (
	tableEvery = 40 * milli
	tableKeys  = 60
	// tombstonesStay is short, so that they go while much else happens.
	tombstonesStay = 300 * milli
	// epochMilli is where the virtual time of records begins.
	epochMilli = 1_700_000_000_000
)

func tableKey(s int) partition.Key { return topicKey(s, partitions+1) }

func (l *life) startTable(s int) {
	l.w.create(s, tableKey(s))
	l.again(tableEvery, func() { l.writeTable(s) })
	l.again(tableEvery, func() { l.compact(s) })
	l.again(5*tableEvery, func() {
		if n := l.w.nodes[l.w.rng.IntN(nodes)]; n.up {
			l.checkTable(n.reps[s])
		}
	})
}

// writeTable changes some keys: the first records of a batch have a value, others may
// delete. Few keys change often, the others seldom.
func (l *life) writeTable(s int) {
	if l.w.quiet {
		return
	}
	l.tables.ids++
	id := uint64(s)<<56 | 1<<49 | l.tables.ids
	b := batch.NewBuilder(batch.BuilderOptions{})
	for i := range 1 + l.w.rng.IntN(3) {
		value := append(idBytes(id), byte(i))
		if i > 0 && l.w.rng.IntN(2) == 0 {
			value = nil
		}
		b.Add(epochMilli+l.w.now, fmt.Appendf(nil, "key %d", l.w.rng.IntN(1+l.w.rng.IntN(tableKeys))), value)
	}
	l.w.command(s, &partition.Produce{Key: tableKey(s), Batch: b.Build()}, func(any, error) {})
}

// round is a leader's way over the runs, the oldest first.
type round struct {
	term   uint64
	ref    format.PartitionRef
	newest *compact.Map
	filter *compact.Planted
	done   format.SegmentID // up to here
	busy   bool             // a commit is under way
}

// compact takes the next step of the leader's round.
func (l *life) compact(s int) {
	r := l.leader(s)
	if r == nil {
		return
	}
	if term := r.core.Leadership().Term; r.round == nil || r.round.term != term {
		r.round = l.beginRound(r, term)
		return
	}
	c, m := r.round, r.set.Manifest()
	if c.busy {
		return
	}
	for i := range m.Runs {
		switch run := &m.Runs[i]; {
		case run.First == c.done+1:
			l.clean(r, run)
			return
		case run.First > c.done || run.Last > c.done:
			r.round = nil // runs have been merged under it
			return
		}
	}
	r.round = nil
	l.w.counts.Compacted++
	l.w.command(s, &partition.MarkCleaned{Partitions: []partition.Cleaned{{Ref: c.ref, UpTo: c.newest.End()}}}, func(any, error) {})
}

// beginRound reads what is dirty of the table and in runs, or some of it.
func (l *life) beginRound(r *replica, term uint64) *round {
	v, ok := r.set.View(tableKey(r.shard))
	if !ok {
		return nil
	}
	b := r.set.Bounds([]format.PartitionRef{v.Ref}, nil)[0]
	newest := compact.NewMap(b.CleanedTo, 0, nil)
	var dirty []batch.Batch
	for _, run := range v.Manifest.Runs {
		dirty = append(dirty, l.rowsOf(r, run.Key)...)
	}
	for _, x := range dirty {
		if newest.End() > b.CleanedTo && l.w.chance(0.02) {
			break // as if the map were full
		}
		if _, err := newest.Add(x); err != nil {
			l.w.violate("compaction-works", "shard %d: %v", r.shard, err)
		}
	}
	if newest.End() == b.CleanedTo {
		return nil
	}
	return &round{term: term, ref: v.Ref, newest: newest, filter: compact.Plant(compact.Round{
		Newest: newest, DeleteRetention: tombstonesStay, Now: func() int64 { return epochMilli + l.w.now },
	}, l.w.o.Compact)}
}

// rowsOf returns the batches that a run has of the table.
func (l *life) rowsOf(r *replica, run string) (list []batch.Batch) {
	for _, k := range l.tables.rows[run] {
		if o := l.w.store.objects[k]; o != nil {
			list = append(list, o.parts[tableKey(r.shard)]...)
		}
	}
	return list
}

// clean has a run written anew, with what the filter leaves of the table in an object of
// its own.
func (l *life) clean(r *replica, run *format.RunRow) {
	c, changed := r.round, false
	var left []batch.Batch
	for _, b := range l.rowsOf(r, run.Key) {
		out := b
		if b.BaseOffset() < c.newest.End() {
			var err error
			if out, err = c.filter.Batch(b); err != nil {
				l.w.violate("compaction-works", "shard %d: %v", r.shard, err)
			}
		}
		changed = changed || !bytes.Equal(out, b)
		if out != nil {
			left = append(left, bytes.Clone(out))
		}
	}
	last := run.Last
	if !changed {
		c.done = last
		return
	}
	var table []string
	if len(left) > 0 {
		k := tableKey(r.shard)
		key := l.w.name(format.KindSegment, r.shard, c.term, uint64(run.First))
		l.w.store.objects[key] = &object{parts: map[partition.Key][]batch.Batch{k: left}, refs: map[partition.Key]format.PartitionRef{k: c.ref}}
		table = []string{key}
	}
	c.busy = true
	next := format.RunRow{Level: run.Level, First: run.First, Last: last}
	l.commit(r, next, []format.RunRow{*run}, append(table, l.covers[run.Key]...), table, func(err error) {
		if c.busy = false; err == nil || l.w.o.Reckless.PassOver && definite(err) {
			c.done = last
		} else if r.round == c {
			r.round = nil // with new filters, from the beginning
		}
	})
}

// checkTable reads the table through a replica, and compares it with the committed log.
func (l *life) checkTable(r *replica) {
	v, ok := r.set.View(tableKey(r.shard))
	log := l.w.model[r.shard].logs[tableKey(r.shard)]
	if !ok || log == nil {
		return
	}
	found, err := l.readTable(r, &v)
	if err != nil {
		return // it is behind, or its log is out of service: readers go elsewhere
	}
	type newest struct {
		offset int64
		value  []byte
	}
	newestOf := func(list []batch.Batch) map[string]newest {
		keys := map[string]newest{}
		end := int64(0)
		for _, b := range list {
			if b.BaseOffset() < end {
				l.w.violate("offsets-ascend", "shard %d: offset %d of the table comes after %d", r.shard, b.BaseOffset(), end-1)
			}
			end = b.LastOffset() + 1
			_ = batch.Iterate(b, func(x batch.Record) bool {
				keys[string(x.Key)] = newest{b.BaseOffset() + int64(x.OffsetDelta), bytes.Clone(x.Value)}
				return true
			})
		}
		return keys
	}
	var written []batch.Batch
	for i := range log.batches {
		if b := &log.batches[i]; b.last < v.HW {
			written = append(written, b.bytes)
		}
	}
	got := newestOf(found)
	for key, want := range newestOf(written) {
		switch x, there := got[key]; {
		case want.value == nil && there && x.offset != want.offset:
			l.w.violate("deleted-stays-deleted", "shard %d: node %d has %s at offset %d, deleted at %d", r.shard, r.node.index, key, x.offset, want.offset)
		case want.value != nil && (x.offset != want.offset || !bytes.Equal(x.value, want.value)):
			l.w.violate("newest-stays", "shard %d: node %d has %s at offset %d, written last at %d", r.shard, r.node.index, key, x.offset, want.offset)
		}
	}
}

// errElsewhere: this replica cannot read all of the table now.
var errElsewhere = errors.New("sim: to be read elsewhere")

// readTable reads the table up to the high watermark, the way a broker does.
func (l *life) readTable(r *replica, v *partition.View) (list []batch.Batch, err error) {
	var keys []string
	for _, run := range v.Manifest.Runs {
		keys = append(keys, l.tables.rows[run.Key]...)
	}
	for _, row := range v.Manifest.Segments {
		keys = append(keys, row.Key)
	}
	for _, k := range keys {
		o := l.w.store.objects[k]
		if o == nil && l.excused(r, k) {
			return nil, errElsewhere
		}
		if o == nil {
			l.w.violate("no-hole", "shard %d: node %d: the table is in %s, which is not in the store", r.shard, r.node.index, k)
		}
		list = append(list, o.parts[tableKey(r.shard)]...)
	}
	for _, ref := range v.Tail(v.TieredEnd, 1<<30, true, v.HW, nil) {
		p, err := r.core.View(ref.Index, ref.Term)
		if err != nil {
			return nil, errElsewhere
		}
		list = append(list, bytes.Clone(p.Bytes()[ref.Pos:ref.Pos+ref.Len]))
		p.Release()
	}
	return list, nil
}
