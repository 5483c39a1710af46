//go:build loads

package loads

import (
	"bytes"
	"cmp"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"thermocline/ingest/archive"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/metadata/memory"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/tiering/object/file"
	"thermocline/wal"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
	"thermocline/wal/vfs"
)

// past is the history of a cluster with one topic. It was written in rounds: 64 segments of
// each shard, merged so that a partition's three pieces lie together. With 10,000 partitions,
// those are segments of 64 MiB and merged ones of 128 MiB.
//
// Its bucket has all that tells of this: cut, snapshots, fences, every page of the runs, and an
// object for each merged segment. But those are holes, except for the oldest of the first shard.
// The segments that were uploaded after the cut are whole.
type past struct{ partitions, rounds int }

const (
	pastCluster, pastTopic = "generated", "years"
	pastShards, pastTerm   = 6, 5

	roundSegments, roundPieces = 64, 3
	pieceBytes                 = 860_000 // of a piece's one record
	mergedPartitions           = 52
	// An idempotent producer has written a record to each partition in each later segment.
	laterSegments, laterBytes = 4, 2000
)

// end is the offset behind each partition's last record.
func (p past) end() int64 { return int64(p.rounds*roundPieces + laterSegments) }

// bucket is the bucket of a past while it is written.
type bucket struct {
	past
	t       *testing.T
	dir     string
	store   object.Store
	then    time.Time // when the history ended
	scratch bytes.Buffer
}

// generate writes the bucket into a directory.
func (p past) generate(t *testing.T, dir string) {
	ctx, meta := t.Context(), memory.New()
	store, err := file.Open(dir)
	must(t, err)
	b := &bucket{past: p, t: t, dir: dir, store: store, then: time.Now().Add(-time.Hour)}
	_, err = metadata.EnsureCluster(ctx, meta, metadata.ClusterInfo{ID: pastCluster, Created: b.then, Owner: "former"})
	must(t, err)
	must(t, marker.New(store, meta, pastCluster, slog.New(slog.DiscardHandler)).Start(ctx))
	topic := metadata.Topic{Name: pastTopic, ID: metadata.TopicID{1}, Created: b.then, Shards: make([]metadata.ShardID, p.partitions)}
	cut := &format.Cut{Cluster: pastCluster, Owner: "former", Number: 1, UnixMilli: b.then.UnixMilli()}
	for id := uint32(1); id <= pastShards; id++ {
		_, err = metadata.CreateShards(ctx, meta, metadata.Guard{Key: "nobody"}, []metadata.Shard{{ID: metadata.ShardID(id), Replicas: []metadata.Replica{{ID: 1, Broker: 1}}}})
		must(t, err)
		s := &pastShard{bucket: b, id: id, set: partition.NewSet(partition.Options{Shard: id}), index: partition.BootstrapIndex}
		for n := int(id) - 1; n < p.partitions; n += pastShards {
			topic.Shards[n] = metadata.ShardID(id)
			s.apply(&partition.CreatePartition{Key: partition.Key{Topic: topic.ID, Partition: int32(n)}, Name: pastTopic})
		}
		s.parts = s.set.Partitions(0, p.partitions, nil)
		s.commitSegments()
		s.commitRuns()
		cut.Snapshots = append(cut.Snapshots, format.CutSnapshot{Object: s.snapshot(), Term: s.set.Status().Term})
		s.uploadLater()
	}
	_, err = metadata.CreateTopic(ctx, meta, topic)
	must(t, err)
	archived, err := metadata.ReadArchived(ctx, meta)
	must(t, err)
	for _, r := range archived.Rows {
		cut.Rows = append(cut.Rows, format.CutRow{Key: r.Key, Value: r.Value})
	}
	_, err = archive.WriteCut(ctx, store, cut)
	must(t, err)
}

// put stores what scratch has, and empties that.
func (b *bucket) put(n format.Name) (key string) {
	body := b.scratch.Bytes()
	must(b.t, b.store.Put(b.t.Context(), format.ObjectKey(pastCluster, n.Key()), bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)}))
	b.scratch.Reset()
	return n.Key()
}

// path is the file of an object.
func (b *bucket) path(n format.Name) string { return filepath.Join(b.dir, pastCluster, n.Key()+".o") }

// record is a batch of one record.
func (b *bucket) record(offset int64, size int, by *batch.Producer) batch.Batch {
	return batch.NewBuilder(batch.BuilderOptions{BaseOffset: offset, LeaderEpoch: pastTerm, Producer: by}).Add(b.then.UnixMilli(), nil, make([]byte, size)).Build()
}

// pastShard is one shard of a past.
type pastShard struct {
	*bucket
	id     uint32
	set    *partition.Set
	index  uint64
	parts  []partition.Bounds
	fences []format.Fence
}

func (s *pastShard) name(kind format.Kind, number uint64) format.Name {
	return format.Name{Kind: kind, Shard: s.id, Term: pastTerm, Number: number}
}

func (s *pastShard) apply(command any) {
	term := max(s.set.Status().Term, pastTerm-1)
	payload, p := s.set.Prepare(command, term, s.index, s.then.UnixMilli(), nil)
	must(s.t, p.Err)
	s.index++
	entry := shard.Applied{Index: s.index, Term: term, Kind: shard.KindItems, TimeUnixMilli: s.then.UnixMilli(), Payload: payload}
	must(s.t, s.set.Apply(entry, func(_ int, _ any, err error) { must(s.t, err) }))
	s.set.SetHW(s.index, true)
}

// snapshot stores the state.
func (s *pastShard) snapshot() format.Name {
	dir, name := s.t.TempDir(), s.name(format.KindSnapshot, s.index)
	meta := shard.SnapshotMeta{Shard: wal.ShardID(s.id), Index: s.index, Term: pastTerm, HW: s.index}
	must(s.t, shard.WriteSnapshot(vfs.OS(dir), ".", "state.snap", meta, s.set.Image().Encode))
	body, err := os.ReadFile(filepath.Join(dir, "state.snap"))
	must(s.t, err)
	s.scratch.Write(body)
	s.put(name)
	return name
}

// commitSegments tells the state of all segments without their records, as a restore does
// with those that it finds. Their rows are gone once runs cover them.
func (s *pastShard) commitSegments() {
	all := make([]partition.Uploaded, s.rounds*roundSegments)
	for i := range all {
		at := uint64(format.FirstIndex + i)
		all[i].Row = format.SegmentRow{FirstIndex: at, LastIndex: at}
	}
	records := int64(s.rounds * roundPieces)
	for _, p := range s.parts {
		x := &format.PartitionIndex{Ref: p.Ref, Key: p.Key, Topic: pastTopic, LastOffset: records - 1, Length: records * pieceBytes}
		all[0].Partitions = append(all[0].Partitions, partition.Written{PartitionIndex: x})
	}
	s.index += uint64(len(all))
	_, err := s.set.Revive(all, partition.Beginning{Index: s.index, Term: pastTerm})
	must(s.t, err)
}

// commitRuns writes the directory as merging leaves it: up to seven runs of each level.
func (s *pastShard) commitRuns() {
	merged := s.mergedSegments()
	var runs []format.RunRow
	for from := 0; from < s.rounds; {
		level, rounds := uint8(2), 1
		for from+8*rounds <= s.rounds {
			level, rounds = level+1, 8*rounds
		}
		runs = append(runs, s.run(uint32(len(runs)+1), level, from, merged[from:from+rounds]))
		from += rounds
	}
	slices.SortStableFunc(s.fences, func(a, b format.Fence) int { return cmp.Compare(a.Partition, b.Partition) })
	w, err := format.NewFenceWriter(&s.scratch, pastCluster, s.id)
	must(s.t, err)
	for _, f := range s.fences {
		must(s.t, w.Add(f))
	}
	fence, err := w.Finish()
	must(s.t, err)
	fence.Key = s.put(s.name(format.KindFence, uint64(len(runs))))
	for _, run := range runs {
		s.apply(&partition.CommitRun{Run: run, Fence: fence})
	}
}

// merged is a merged segment.
type merged struct {
	row format.SegmentRow
	ref format.SegmentRef
}

// mergedSegments makes the objects of each round.
func (s *pastShard) mergedSegments() [][]merged {
	size := int64(min(len(s.parts), mergedPartitions)*roundPieces*pieceBytes + 1<<16)
	hole := filepath.Join(s.t.TempDir(), "hole")
	must(s.t, os.WriteFile(hole, nil, 0o644))
	must(s.t, os.Truncate(hole, size))
	must(s.t, os.Chtimes(hole, s.then, s.then))
	must(s.t, os.MkdirAll(filepath.Dir(s.path(s.name(format.KindSegment, 0))), 0o755))
	rounds := make([][]merged, s.rounds)
	for round := range rounds {
		for parts := range slices.Chunk(s.parts, mergedPartitions) {
			place := round*roundSegments + len(rounds[round])
			name := s.name(format.KindSegment, uint64(format.FirstIndex+place))
			row := format.SegmentRow{Key: name.Key(), FirstIndex: name.Number, LastIndex: name.Number, Size: size, FooterLen: format.FooterFixedLen}
			if place == 0 && s.id == 1 {
				info := format.SegmentInfo{FirstIndex: name.Number, LastIndex: name.Number, Merged: true}
				row = s.segment(info, parts, s.record(0, pieceBytes, nil), s.record(1, pieceBytes, nil), s.record(2, pieceBytes, nil))
			} else {
				must(s.t, os.Link(hole, s.path(name)))
			}
			row.ID = format.SegmentID(1 + place).Merged(1)
			ref, err := row.Ref()
			must(s.t, err)
			rounds[round] = append(rounds[round], merged{row, ref})
		}
	}
	return rounds
}

// run writes the run of some rounds, which begin with this one.
func (s *pastShard) run(id uint32, level uint8, first int, rounds [][]merged) format.RunRow {
	w, err := format.NewRunWriter(&s.scratch, func(f format.Fence) error { s.fences = append(s.fences, f); return nil }, format.RunInfo{
		Cluster: pastCluster, Shard: s.id, ID: id, Level: level,
		First: format.SegmentID(first*roundSegments + 1), Last: format.SegmentID((first + len(rounds)) * roundSegments),
	})
	must(s.t, err)
	length := len(s.record(0, pieceBytes, nil))
	for i, p := range s.parts {
		for n := range len(rounds) * roundPieces {
			in := &rounds[n/roundPieces][i/mergedPartitions]
			e := format.Extent{
				Partition: p.Ref, FirstOffset: int64(first*roundPieces + n), MaxTimestamp: s.then.UnixMilli(), Segment: in.row.ID,
				Position: uint32(format.SegmentHeaderLen + (i%mergedPartitions*roundPieces+n%roundPieces)*length), Length: uint32(length),
			}
			if err := w.Add(e, pastTerm, in.ref); err != nil {
				s.t.Fatal(err)
			}
		}
	}
	for _, m := range slices.Concat(rounds...) {
		must(s.t, w.AddSegment(&m.row))
	}
	row, err := w.Finish()
	must(s.t, err)
	name := s.name(format.KindRun, uint64(id))
	row.Key = s.put(name)
	must(s.t, os.Link(s.path(name), s.path(name.Twin())))
	return row
}

// segment stores a whole segment, with the same batches in each partition.
func (s *pastShard) segment(info format.SegmentInfo, parts []partition.Bounds, batches ...batch.Batch) format.SegmentRow {
	info.Cluster, info.Shard, info.Term = pastCluster, s.id, pastTerm
	w, err := format.NewWriter(&s.scratch, info)
	must(s.t, err)
	for _, p := range parts {
		must(s.t, w.BeginPartition(p.Ref, p.Key, pastTopic))
		for _, b := range batches {
			must(s.t, w.Add(b))
		}
	}
	row, err := w.Finish()
	must(s.t, err)
	row.Key = s.put(s.name(format.KindSegment, info.FirstIndex))
	return row
}

// uploadLater stores the segments that no snapshot knows of.
func (s *pastShard) uploadLater() {
	first := s.set.Manifest().TieredIndex + 1
	for n := range laterSegments {
		s.index++
		record := s.record(int64(s.rounds*roundPieces+n), laterBytes, &batch.Producer{ID: 9, Sequence: int32(n)})
		s.segment(format.SegmentInfo{FirstIndex: first, LastIndex: s.index}, s.parts, record)
		first = s.index + 1
	}
}
