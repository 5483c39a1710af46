package move_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"thermocline/index"
	"thermocline/ingest/archive"
	"thermocline/ingest/journal"
	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/metadata"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
	"thermocline/wal/vfs"
)

// clients know what was acknowledged. They ask any shard, as those do whose metadata are old.
type clients struct {
	logs [partitions]written
	// named are the shards that rows have named for each slot.
	named [partitions][shards + 1]bool
}

// written is a partition's log. Each batch is one record, whose timestamp is its offset.
type written struct {
	epochs        []int32 // by offset
	markers       []int64
	aborted       [][2]int64 // first offset and marker
	start, sealed int64
	// Of the idempotent and the transactional producer.
	sequences [2]int32
	last      batch.Batch
	// open is one more than the first offset of the transaction with that number, if it is open.
	open   int64
	number uint64
}

func keyOf(p int32) partition.Key { return partition.Key{Topic: topicID, Partition: p} }

// taken tells whether a shard has taken a command; it may only refuse what it does not serve.
func taken(err error) bool {
	check(err == nil || errors.Is(err, partition.ErrMoving) || errors.Is(err, partition.ErrUnknownPartition), "a client is refused: %v", err)
	return err == nil
}

func (w *world) write(m *member, p int32) {
	l, k := &w.logs[p], keyOf(p)
	end := int64(len(l.epochs))
	switch n := w.rng.IntN(40); {
	case n == 0:
		to := l.start + w.rng.Int64N(end-l.start+1)/2
		if _, err := m.apply(&partition.DeleteRecords{Key: k, Offset: to}); taken(err) {
			l.start = to
		}
	case n < 10 && l.last != nil:
		if r, err := m.apply(&partition.Produce{Key: k, Batch: l.last}); taken(err) {
			check(r.(partition.ProduceResult).BaseOffset == l.last.MaxTimestamp(), "partition %d: a batch is written twice", p)
		}
	case n < 15 && l.open > 0:
		if r, err := m.apply(&partition.EndTransaction{Key: k, ProducerID: 1, Number: l.number, Commit: n < 12}); taken(err) {
			if l.markers = append(l.markers, end); n >= 12 {
				l.aborted = append(l.aborted, [2]int64{l.open - 1, end})
			}
			l.open = 0
			l.appended(m, p, r.(partition.EndResult).Offset)
		}
	case n < 22:
		if l.open == 0 {
			if _, err := m.apply(&partition.BeginTransaction{Key: k, ProducerID: 1, Number: l.number + 1}); !taken(err) {
				return
			}
			l.open, l.number = end+1, l.number+1
		}
		l.produce(m, p, 1)
	default:
		l.produce(m, p, 0)
	}
}

func (l *written) produce(m *member, p int32, producer int64) bool {
	o := batch.BuilderOptions{Producer: &batch.Producer{ID: producer, Sequence: l.sequences[producer]}, Transactional: producer == 1}
	b := batch.NewBuilder(o).Add(int64(len(l.epochs)), nil, []byte("v")).Build()
	r, err := m.apply(&partition.Produce{Key: keyOf(p), Batch: b})
	if taken(err) {
		if l.sequences[producer]++; producer == 0 {
			l.last = b
		}
		l.appended(m, p, r.(partition.ProduceResult).BaseOffset)
	}
	return err == nil
}

func (l *written) appended(m *member, p int32, offset int64) {
	v, _ := m.set.View(keyOf(p))
	check(offset == int64(len(l.epochs)) && v.LogStart == l.start, "partition %d: the log has forked: shard %d gives offset %d after %d", p, m.id, offset, len(l.epochs))
	check(offset == 0 || v.Epoch >= l.epochs[offset-1], "partition %d: the epoch goes back to %d", p, v.Epoch)
	check(v.LSO == max(cmp.Or(l.open, offset+2)-1, l.start), "partition %d: stable up to %d, with a transaction from %d", p, v.LSO, l.open-1)
	l.epochs = append(l.epochs, v.Epoch)
}

func (w *world) commitOffset(m *member, p int32) bool {
	if w.named[p][w.view.CoordinatorSlots()[p]] = true; !w.named[p][m.id] {
		return false
	}
	slot := uint32(p) + uint32(p%2)*journal.FirstTransactions
	before := m.set.Slot(slot)
	_, err := m.apply(&partition.CoordinatorWrite{Slot: slot, After: before.Number, Records: []partition.CoordinatorRecord{{Key: fmt.Sprint("~", before.Number), Value: []byte{}}}})
	if taken(err) {
		check(before.Len() == int(before.Number), "slot %d has forked: shard %d has %d of %d writes", p, m.id, before.Len(), before.Number)
		w.commits[p].add(fmt.Sprint("slot ", p), before.Len(), m.id)
	}
	return err == nil
}

// checkRows: no Mover has a row name another shard than the one that has the partition.
func (w *world) checkRows() {
	before, now := w.past[len(w.past)-2].topics, w.view.Topics()
	for i, t := range now {
		for p, was := range before[i].Shards {
			_, here := w.shards[was].set.View(partition.Key{Topic: t.ID, Partition: int32(p)})
			check(w.wentBack || t.Shards[p] == was || !here, "%s/%d: the row leads away from shard %d, which has it", t.Name, p, was)
		}
	}
}

// checkStored reads a partition out of the bucket in every way.
func (w *world) checkStored(sets map[uint32]*partition.Set, row *metadata.Topic, p int32) {
	l, own := &w.logs[p], sets[uint32(row.Shards[p])]
	v, ok := own.View(keyOf(p))
	check(ok && !v.Frozen, "partition %d is missing in shard %d", p, row.Shards[p])
	check(v.Epoch == row.EpochBase(p)+int32(own.Status().Term), "partition %d: the row tells another epoch than %d", p, v.Epoch)
	check(v.LogStart <= l.start && v.TieredEnd >= l.sealed, "partition %d: [%d, %d) of [%d, %d): records are missing", p, v.LogStart, v.TieredEnd, l.start, l.sealed)
	at, from := index.Partition{Manifest: v.Manifest, Ref: v.Ref, LogStart: v.LogStart, TieredEnd: v.TieredEnd, Loans: v.Loans}, v.LogStart
	for _, loan := range v.Loans {
		b := sets[loan.Shard].Bounds([]format.PartitionRef{loan.Ref}, nil)[0]
		check(loan.End <= from || b.Exists && b.LogStart <= from, "partition %d: shard %d has let go of offset %d", p, loan.Shard, from)
		from = max(from, loan.End)
	}
	r := index.NewReader(w.bucket, index.Options{Cluster: clusterID, Lender: func(_ context.Context, id uint32) (*format.Manifest, error) { return sets[id].Manifest(), nil }})
	defer r.Close()
	newest := int64(-1)
	for offset := l.start; offset < v.TieredEnd; offset++ {
		d, err := r.Read(ctx, index.ReadRequest{Partition: at, Offset: offset, MaxBytes: 1, MinOne: true, Committed: true})
		must(err)
		b := batch.Batch(d.Pieces[0])
		check(b.BaseOffset() == offset && b.LeaderEpoch() == l.epochs[offset] && v.Epoch >= b.LeaderEpoch(), "partition %d: offset or epoch of batch %d", p, offset)
		if !b.IsControl() {
			newest = offset
			found, _, err := r.OffsetForTime(ctx, at, l.start, offset)
			check(err == nil && found.Offset == offset, "partition %d: time %d is found at %d, %v", p, offset, found.Offset, err)
		}
		if i, _ := slices.BinarySearch(l.markers, offset); b.IsTransactional() && i < len(l.markers) && l.markers[i] < v.TieredEnd {
			aborted := slices.ContainsFunc(l.aborted, func(a [2]int64) bool { return a[1] == l.markers[i] })
			check(aborted == (len(d.Aborted)+len(v.Aborted(offset, offset+1)) > 0), "partition %d, offset %d: aborted is %v", p, offset, aborted)
		}
		d.Release()
		next, _ := slices.BinarySearch(l.epochs[:v.TieredEnd], l.epochs[offset]+1)
		_, end, _, err := r.EpochEnd(ctx, at, l.epochs[offset])
		check(err == nil && end == int64(next), "partition %d: epoch %d ends at %d, not %d; %v", p, l.epochs[offset], next, end, err)
	}
	found, _, err := r.MaxTimestamp(ctx, at, l.start)
	check(err == nil && found.Offset == newest, "partition %d: the newest record is %d, not %d; %v", p, newest, found.Offset, err)
}

// cut is the newest one. It is put into the bucket when somebody restores.
type cut struct {
	metadata.Archived
	images [shards + 1][]byte
}

func (w *world) makeCut() {
	var err error
	w.cut.Archived, err = metadata.ReadArchived(ctx, w.meta)
	must(err)
	for _, m := range w.shards[1:] {
		w.cut.images[m.id] = m.stored
	}
}

// checkRestore loses all brokers now: what is in the bucket returns, each partition and slot once.
func (w *world) checkRestore() {
	w.restores++
	c := &format.Cut{Cluster: clusterID, Number: uint64(w.restores)}
	for _, r := range w.cut.Rows {
		c.Rows = append(c.Rows, format.CutRow{Key: r.Key, Value: r.Value})
	}
	for _, m := range w.shards[1:] {
		c.Snapshots = append(c.Snapshots, w.putSnapshot(m.id, stateOf(m.id, w.cut.images[m.id])))
	}
	_, err := archive.WriteCut(ctx, w.bucket, c)
	must(err)
	plan, err := restore.Look(ctx, restore.Options{Store: w.bucket, Say: func(string, ...any) {}})
	must(err)
	sets := map[uint32]*partition.Set{}
	for _, s := range plan.Shards {
		sets[s.ID] = stateOf(s.ID, imageOf(s.State))
	}
	for p := range int32(partitions) {
		w.checkStored(sets, plan.Topics[1], p)
		for id, s := range sets {
			for _, t := range plan.Topics {
				_, here := s.View(partition.Key{Topic: t.ID, Partition: p})
				check(here == (uint32(t.Shards[p]) == id), "restored: %s/%d is missing, or there twice", t.Name, p)
			}
			slot, named := s.Slot(uint32(p)), uint32(plan.Topics[0].Shards[p]) == id
			check(named && !slot.Moving || !named && slot.Len() == 0, "restored: slot %d is missing, or there twice", p)
		}
	}
}

func (w *world) putSnapshot(id uint32, s *partition.Set) format.CutSnapshot {
	at, fs := s.Status(), vfs.NewMem(1)
	must(shard.WriteSnapshot(fs, ".", "s.snap", shard.SnapshotMeta{Shard: wal.ShardID(id), Index: at.Index, Term: at.Term}, s.Image().Encode))
	f, err := fs.Open("s.snap")
	must(err)
	size, err := f.Size()
	must(err)
	crc, err := object.Checksum(archive.Body(f, size))
	name := format.Name{Kind: format.KindSnapshot, Shard: id, Term: at.Term, Number: at.Index, Random: uint64(w.restores)}
	must(errors.Join(err, tiering.Upload(ctx, w.bucket, format.ObjectKey(clusterID, name.Key()), archive.Body(f, size), crc)))
	return format.CutSnapshot{Object: name, Term: at.Term}
}

// settle ends the faults: all that is wanted comes about, and everything takes writes again.
func (w *world) settle() {
	w.calm = true
	for round, still := 0, 0; still < 3; round++ {
		check(round < 500, "the moves are stuck: %+v", w.view.Cluster().Moves)
		before := w.meta.Revision()
		w.makeCut()
		for _, l := range w.leaders[:shards] {
			l.work()
		}
		if still++; w.meta.Revision() != before {
			still = 0
			continue
		}
		w.now = w.now.Add(time.Hour)
		for _, m := range w.shards[1:] {
			m.stored = imageOf(m.set.Set)
		}
	}
	row, slots, sets := w.view.Topic("t"), w.view.Topic(metadata.OffsetsTopic), map[uint32]*partition.Set{}
	check(len(row.Wanted)+len(slots.Wanted)+len(w.view.Cluster().Moves) == 0, "the moves are stuck: %v, %v, %+v", row.Wanted, slots.Wanted, w.view.Cluster().Moves)
	for p := range int32(partitions) {
		m := w.shards[row.Shards[p]]
		check((w.lossy && w.writePlainly(m, p) || w.logs[p].produce(m, p, 0)) && w.commitOffset(w.shards[slots.Shards[p]], p), "partition or slot %d is missing", p)
	}
	for _, m := range w.shards[1:] {
		w.seal(m)
		sets[m.id] = m.set.Set
		for _, l := range partition.MovesOf(m.set.Set).Lent() {
			check(l.LogStart == l.End || l.LogStart >= w.logs[l.Key.Partition].start, "shard %d keeps deleted records: %+v", m.id, l)
		}
	}
	for p := range int32(partitions) {
		w.checkStored(sets, row, p)
	}
}
