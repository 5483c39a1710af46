package index_test

import (
	"bytes"
	"encoding/binary"
	"math"
	"math/rand"
	"testing"
	"time"

	"thermocline/index"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/tieringtest"
	"thermocline/wal/batch"
)

// A reader of a compacted partition gets what is left, over all gaps; above what has
// been compacted a gap is a loss as ever. Times and epochs are those of what is left.
func TestReadOverCompactedGaps(t *testing.T) {
	shard, store, rng := tieringtest.New(1), memory.New(memory.Options{}), rand.New(rand.NewSource(1))
	s, err := tiering.Start(tiering.Options{Cluster: cluster, Shard: 1, Term: 1, Source: shard, Committer: shard, Store: store,
		SegmentBytes: 1 << 40, SegmentAge: time.Hour, Tick: time.Hour, PaceFactor: -1})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Stop()
	for i := range 30 {
		shard.Epoch = int32(1 + i/7)
		for range 5 {
			shard.Append([]format.PartitionRef{0, 1}, func(ref format.PartitionRef, next int64) batch.Batch { return small(rng, ref, next) })
		}
		if err := s.Roll(background(t)); err != nil {
			t.Fatal(err)
		}
	}
	p := shard.Partition(0)
	upTo := p.Next * 3 / 4
	var want []byte
	var left []stored
	var first int64
	for _, b := range p.Batches {
		if b.BaseOffset() >= upTo || b.BaseOffset()%4 == 3 {
			if want == nil {
				first = b.BaseOffset()
			}
			want, left = append(want, b...), append(left, stored{Batch: b})
		}
	}
	if err := s.Clean(background(t), map[format.PartitionRef]*tiering.Cleaning{0: {UpTo: upTo, Filter: func(b batch.Batch) (batch.Batch, error) {
		if b.BaseOffset()%4 != 3 {
			return nil, nil
		}
		return b, nil
	}}}); err != nil {
		t.Fatal(err)
	}
	if first == 0 {
		t.Fatal("the first batch has not gone")
	}
	r := newReader(t, store, index.Options{})
	part := index.Partition{Manifest: shard.Manifest(), Ref: 0, TieredEnd: p.TieredEnd(), Cleaned: upTo}
	var got []byte
	reads := 0
	for at := int64(0); at < part.TieredEnd; reads++ {
		d, err := r.Read(background(t), index.ReadRequest{Partition: part, Offset: at, MaxBytes: 1 << 20, MinOne: true})
		if err != nil {
			t.Fatalf("offset %d: %v", at, err)
		}
		for _, piece := range d.Pieces {
			got = append(got, piece...)
		}
		at = d.NextOffset
		d.Release()
	}
	if !bytes.Equal(got, want) {
		t.Fatalf("%d bytes in %d reads, expected %d", len(got), reads, len(want))
	}
	if reads > 10 {
		t.Errorf("%d reads", reads)
	}
	w := &world{t: t, rng: rng, term: uint64(shard.Epoch)}
	w.checkTimes(r, part, left, part.TieredEnd)
	w.checkEpochs(r, part, left)
	part.Cleaned = 0
	if _, err := r.Read(background(t), index.ReadRequest{Partition: part, Offset: 0, MaxBytes: 1 << 20, MinOne: true}); err == nil {
		t.Fatal("a gap in a partition that was never compacted went unnoticed")
	}
}

// Offsets, and the gaps that compaction leaves between them, need more than 32 bits.
func TestGapsBeyond32Bits(t *testing.T) {
	shard, store := tieringtest.New(1), memory.New(memory.Options{})
	s, err := tiering.Start(tiering.Options{Cluster: cluster, Shard: 1, Term: 1, Source: shard, Committer: shard, Store: store,
		SegmentBytes: 1 << 40, SegmentAge: time.Hour, Tick: time.Hour, PaceFactor: -1})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Stop()
	const span, keepEvery = math.MaxInt32, 4
	for range 10 {
		for range keepEvery {
			shard.Append([]format.PartitionRef{0}, func(_ format.PartitionRef, next int64) batch.Batch {
				b := batch.NewBuilder(batch.BuilderOptions{BaseOffset: next}).Add(1+next/span, nil, []byte("v")).Build()
				binary.BigEndian.PutUint32(b[23:], span-1) // its last offset
				binary.BigEndian.PutUint32(b[17:], format.Checksum(b[21:]))
				return b
			})
		}
		if err := s.Roll(background(t)); err != nil {
			t.Fatal(err)
		}
	}
	p := shard.Partition(0)
	if err := s.Clean(background(t), map[format.PartitionRef]*tiering.Cleaning{0: {UpTo: p.Next, Filter: func(b batch.Batch) (batch.Batch, error) {
		if b.BaseOffset()/span%keepEvery != keepEvery-1 {
			return nil, nil
		}
		return b, nil
	}}}); err != nil {
		t.Fatal(err)
	}
	r, part := newReader(t, store, index.Options{}), index.Partition{Manifest: shard.Manifest(), TieredEnd: p.TieredEnd(), Cleaned: p.Next}
	for i := range p.Batches {
		d, err := r.Read(background(t), index.ReadRequest{Partition: part, Offset: int64(i) * span, MaxBytes: 1, MinOne: true})
		if want := p.Batches[i|(keepEvery-1)]; err != nil || !bytes.HasPrefix(bytes.Join(d.Pieces, nil), want) {
			t.Fatalf("offset %d: expected the batch at %d: %v", int64(i)*span, want.BaseOffset(), err)
		}
		d.Release()
	}
}
