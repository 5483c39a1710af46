package lives

import (
	"maps"
	"math"
	"slices"

	"thermocline/index"
	"thermocline/ingest/group"
	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/tieringtest"
	"thermocline/wal"
	"thermocline/wal/batch"
)

// reading is a partition as a consumer of committed records finds it.
type reading struct {
	// The offsets from start to stable were read; those below tiered are in the bucket.
	start, tiered, stable, end int64
	records                    map[int64]record
	markers                    map[int64]bool
	// shared is the start offset of the share group, or -1.
	shared int64
	// missing is how many offsets beyond the end the tool has named as lost.
	missing int64
	// gaps are the offsets that the tool has named as lost from the bucket.
	gaps []restore.Gap
	// entry is the last of the shard that was read.
	entry entry
}

// cluster is all that clients find in a cluster, or would after a restore.
type cluster struct {
	topics    map[metadata.TopicID][]*reading
	positions []group.Position
	// readersMove tells that the slot of the readers is between two shards, so that they have to wait.
	readersMove bool
}

func newReading() *reading { return &reading{records: map[int64]record{}, markers: map[int64]bool{}} }

// inGap tells whether the tool has named an offset. Of a gap at the end only the least length is known.
func (r *reading) inGap(offset int64) bool {
	return slices.ContainsFunc(r.gaps, func(g restore.Gap) bool { return offset >= g.From && (offset < g.To || g.To >= r.end) })
}

// lacks tells whether an offset of [from, to) lies outside [start, end), and was not named.
func (r *reading) lacks(from, to, end int64) bool {
	for offset := from; offset < to; offset++ {
		if (offset < r.start || offset >= end) && !r.inGap(offset) {
			return true
		}
	}
	return false
}

// dropSequel takes out of a reading of a past moment what was written after a recovery, at offsets
// from known on that the recovery had lost, and tells whether there was any. It shares a segment
// with the moment's last records.
func (r *reading) dropSequel(p *partitionLog, known int64) bool {
	replaced := slices.ContainsFunc(p.events, func(e *event) bool {
		found, there := r.records[e.offset]
		return e.kind != startEvent && e.offset >= known && e.offset < r.end && (there && found != e.record || r.markers[e.offset] && e.kind != markerEvent)
	})
	if !replaced && r.endIn(p) <= p.end {
		return false
	}
	maps.DeleteFunc(r.records, func(offset int64, _ record) bool { return offset >= known })
	r.stable, r.end = known, known
	return true
}

// endIn is the end of the reading without the markers that a recovery has appended to p.
func (r *reading) endIn(p *partitionLog) int64 {
	end := r.end
	for r.markers[end-1] && !slices.ContainsFunc(p.events, func(e *event) bool { return e.kind == markerEvent && e.offset == end-1 }) {
		end--
	}
	return end
}

// take adds the response to a fetch, as Kafka's consumer filters it.
func (l *life) take(r *reading, pieces [][]byte, aborted []format.AbortedTransaction) {
	for rest := slices.Concat(pieces...); len(rest) > 0; {
		b, after, err := batch.Next(rest)
		l.must(err)
		r.markers[b.BaseOffset()], rest = b.IsControl(), after
	}
	visible, err := tieringtest.Visible(pieces, aborted)
	l.must(err)
	for _, b := range visible {
		l.must(batch.Iterate(b, func(x batch.Record) bool {
			if offset := b.BaseOffset() + int64(x.OffsetDelta); offset >= r.start {
				r.records[offset] = record{string(x.Key), string(x.Value)}
			}
			return true
		}))
	}
}

// readStored reads what a partition has in the bucket, below the offset stable.
func (l *life) readStored(reader *index.Reader, v *partition.View, stable int64, lenders map[uint32]*format.Manifest) *reading {
	r := newReading()
	r.start, r.tiered, r.stable, r.end = v.LogStart, v.TieredEnd, stable, v.LogEnd
	if r.shared = -1; v.Share(workers) != nil {
		r.shared = v.Share(workers).Start
	}
	p := index.Partition{Manifest: v.Manifest, Ref: v.Ref, LogStart: v.LogStart, TieredEnd: v.TieredEnd, Cleaned: v.GapsBelow(), Loans: v.Loans, Lenders: lenders}
	for at, to := r.start, min(r.tiered, stable); at < to; {
		data, err := reader.Read(l.ctx, index.ReadRequest{Partition: p, Offset: at, UpTo: to, MaxBytes: 1 << 20, MinOne: true, Committed: true})
		if err != nil {
			l.failf("offset %d of %s/%d cannot be read: %v", at, v.Topic, v.Key.Partition, err)
		}
		data.AddAborted(v.Aborted(at, to))
		l.take(r, data.Pieces, data.Aborted)
		next := data.NextOffset
		data.Release()
		if next <= at {
			break
		}
		at = next
	}
	return r
}

// readRunning reads the cluster that runs. A partition that no shard serves has a nil reading.
func (l *life) readRunning() *cluster {
	got := &cluster{topics: map[metadata.TopicID][]*reading{}}
	for _, row := range l.broker.view.Topics() {
		for n := range row.Shards {
			s, v := l.owner(partition.Key{Topic: row.ID, Partition: int32(n)})
			switch {
			case row.HasSlots() && s != nil:
				got.addPositions(s.Slot(uint32(n)))
			case row.HasSlots():
				got.readersMove = got.readersMove || n == 0 && len(l.broker.view.Cluster().Moves) > 0
			case s == nil:
				got.topics[row.ID] = append(got.topics[row.ID], nil)
			default:
				got.topics[row.ID] = append(got.topics[row.ID], s.read(&v))
			}
		}
	}
	return got
}

func (s *leader) read(v *partition.View) *reading {
	l := s.life
	r := l.readStored(s.broker.reader, v, v.LSO, nil)
	r.entry = s.last()
	var pieces [][]byte
	for _, row := range v.Tail(v.TieredEnd, math.MaxInt32, true, v.LSO, nil) {
		p, err := s.broker.log.payload(wal.ShardID(s.id), row.Index, row.Term)
		l.must(err)
		pieces = append(pieces, p[row.Pos:][:row.Len])
	}
	l.take(r, pieces, v.Aborted(v.TieredEnd, v.LSO))
	return r
}

// readPlan reads the cluster that a restore would bring back, and compares that with its report.
func (l *life) readPlan(plan *restore.Plan, store object.Store) *cluster {
	reader := index.NewReader(store, index.Options{Cluster: clusterID})
	defer reader.Close()
	report, err := plan.Partitions(l.ctx, store)
	l.must(err)
	lenders := map[uint32]*format.Manifest{}
	for _, s := range plan.Shards {
		lenders[s.ID] = s.State.Manifest()
	}
	got := &cluster{topics: map[metadata.TopicID][]*reading{}}
	for _, row := range plan.Topics {
		for n, id := range row.Shards {
			state := plan.Shards[id-1].State
			if row.HasSlots() {
				got.addPositions(state.Slot(uint32(n)))
				continue
			}
			v, _ := state.View(partition.Key{Topic: row.ID, Partition: int32(n)}) // empty if the shard has yet to create it
			gaps := slices.DeleteFunc(slices.Clone(plan.Gaps), func(g restore.Gap) bool { return g.Topic != row.Name || int(g.Partition) != n })
			stable := v.LogEnd
			if v.LSO < v.HW { // A planned promotion leaves transactions open.
				stable = v.LSO
			}
			if slices.ContainsFunc(gaps, func(g restore.Gap) bool { return g.From < v.LogEnd }) {
				stable = v.LogStart // it cannot be read through
			}
			r := l.readStored(reader, &v, stable, lenders)
			i := slices.IndexFunc(report, func(x restore.Returning) bool { return x.Topic == row.Name && int(x.Partition) == n })
			if i < 0 || report[i].Start != r.start || report[i].End != r.end {
				l.failf("%s/%d returns with the offsets [%d, %d), and the report says %+v", row.Name, n, r.start, r.end, report)
			}
			r.missing, r.gaps = report[i].Missing, gaps
			got.topics[row.ID] = append(got.topics[row.ID], r)
		}
	}
	return got
}

func (c *cluster) addPositions(slot partition.SlotView) {
	for key, value := range slot.All() {
		if at, ok := group.ReadPosition(key, value); ok {
			c.positions = append(c.positions, at)
		}
	}
}

// position is the offset that a group has committed; 0 if it has none.
func (c *cluster) position(name, topic string, number int32) int64 {
	for _, at := range c.positions {
		if at.Group == name && at.Topic == topic && at.Partition == number {
			return at.Offset
		}
	}
	return 0
}

// of is the reading of a partition; an empty one if that has not returned.
func (c *cluster) of(p *partitionLog) *reading {
	if list := c.topics[p.topic.id]; int(p.number) < len(list) {
		return list[p.number]
	}
	return newReading()
}
