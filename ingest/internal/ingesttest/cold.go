package ingesttest

import (
	"context"
	"sync"

	"thermocline/index"
	"thermocline/ingest/partition"
	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// Cold is an object store that holds batches in memory. Tests change its fields under Mu.
type Cold struct {
	Mu    sync.Mutex
	Gate  chan struct{} // If set, reads wait until it is closed.
	Err   error         // what reads return
	Reads int
	// Lost, if set, gives the error of single partitions' reads.
	Lost func(index.Partition) error
	m    map[coldKey][]coldBatch
}

type coldKey struct {
	shard uint32
	ref   format.PartitionRef
}

type coldBatch struct {
	b   batch.Batch
	ref partition.TailRef
}

// NewCold returns an empty store.
func NewCold() *Cold { return &Cold{m: map[coldKey][]coldBatch{}} }

// Add stores a batch of a partition.
func (c *Cold) Add(shard uint32, ref format.PartitionRef, b []byte, row partition.TailRef) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	k := coldKey{shard, ref}
	c.m[k] = append(c.m[k], coldBatch{b, row})
}

func (c *Cold) of(p index.Partition) []coldBatch {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	return c.m[coldKey{p.Manifest.Shard, p.Ref}]
}

// ask waits and fails as the fields say. Every read starts with it.
func (c *Cold) ask(ctx context.Context) error {
	c.Mu.Lock()
	gate, err := c.Gate, c.Err
	if gate == nil || ctx.Err() == nil { // A caller that does not wait only looks whether the records are there.
		c.Reads++
	}
	c.Mu.Unlock()

	if gate != nil {
		select {
		case <-gate:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return err
}

// Ready implements backend.Cold.
func (*Cold) Ready(index.Partition, int64) bool { return false }

// Read implements backend.Cold.
func (c *Cold) Read(ctx context.Context, r index.ReadRequest) (*index.Data, error) {
	if err := c.ask(ctx); err != nil {
		return nil, err
	}
	if c.Lost != nil && c.Lost(r.Partition) != nil {
		return nil, c.Lost(r.Partition)
	}

	d := &index.Data{}
	minOne := r.MinOne
	for _, cb := range c.of(r.Partition) {
		if cb.ref.Last < r.Offset {
			continue
		}
		if cb.ref.First >= r.UpTo || d.Bytes+len(cb.b) > r.MaxBytes && !minOne {
			break
		}

		minOne = false
		d.Pieces = append(d.Pieces, cb.b)
		d.Bytes += len(cb.b)
		d.NextOffset = cb.ref.Last + 1
	}
	return d, nil
}

// each calls fn for what the partition's manifest knows of.
func (c *Cold) each(p index.Partition, from int64, fn func(offset, ts int64, epoch int32) bool) {
	for _, cb := range c.of(p) {
		if cb.ref.First >= p.TieredEnd {
			return
		}
		stop := false
		err := batch.Iterate(cb.b, func(rec batch.Record) bool {
			offset := cb.ref.First + int64(rec.OffsetDelta)
			if offset >= from && !fn(offset, rec.Timestamp, cb.ref.Epoch) {
				stop = true
			}
			return !stop
		})
		if err != nil {
			panic(err)
		}
		if stop {
			return
		}
	}
}

// OffsetForTime implements backend.Cold.
func (c *Cold) OffsetForTime(ctx context.Context, p index.Partition, from, ts int64) (index.Found, bool, error) {
	if err := c.ask(ctx); err != nil {
		return index.Found{}, false, err
	}

	var f index.Found
	ok := false
	c.each(p, from, func(offset, at int64, epoch int32) bool {
		if at >= ts {
			f, ok = index.Found{Offset: offset, Timestamp: at, Epoch: epoch}, true
		}
		return !ok
	})
	return f, ok, nil
}

// MaxTimestamp implements backend.Cold.
func (c *Cold) MaxTimestamp(ctx context.Context, p index.Partition, from int64) (index.Found, bool, error) {
	if err := c.ask(ctx); err != nil {
		return index.Found{}, false, err
	}

	var f index.Found
	ok := false
	c.each(p, from, func(offset, at int64, epoch int32) bool {
		if !ok || at > f.Timestamp {
			f, ok = index.Found{Offset: offset, Timestamp: at, Epoch: epoch}, true
		}
		return true
	})
	return f, ok, nil
}

// EpochEnd implements backend.Cold.
func (c *Cold) EpochEnd(ctx context.Context, p index.Partition, epoch int32) (int32, int64, bool, error) {
	if err := c.ask(ctx); err != nil {
		return -1, -1, false, err
	}

	found, end, ok := int32(-1), int64(-1), false
	c.each(p, 0, func(offset, _ int64, e int32) bool {
		if e <= epoch {
			found, end, ok = e, offset+1, true
		}
		return true
	})
	return found, end, ok, nil
}
