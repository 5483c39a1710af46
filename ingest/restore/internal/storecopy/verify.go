package storecopy

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"thermocline/ingest/archive"
	"thermocline/ingest/partition"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
)

// Verified is the result of Verify.
type Verified struct {
	Checkpoint uint64 `json:"checkpoint"`
	// Objects were read. Repaired of them were copied again, and Lost are intact in neither store.
	Objects  int64 `json:"objects"`
	Repaired int64 `json:"repaired"`
	Lost     int64 `json:"lost"`
}

// Verify reads the checkpoint, snapshots, directories, segments, schemas and tables of the copy's newest point, checks their
// checksums, and copies again what is missing or damaged. It may run beside another Copier.
func (c *Copier) Verify(ctx context.Context) (Verified, error) {
	var err error
	if c.cluster, _, err = marker.Cluster(ctx, c.o.To); err != nil {
		return Verified{}, fmt.Errorf("the destination %s: expected a copy: %w", c.o.To, err)
	}
	if err := c.checkFence(ctx); err != nil {
		return Verified{}, err
	}

	state, err := ReadState(ctx, c.o.To, c.cluster)
	if err == nil && state.Newest() == nil {
		err = errors.New("its first round has not ended")
	}
	if err != nil {
		return Verified{}, fmt.Errorf("the destination %s: expected a copy: %w", c.o.To, err)
	}
	point := state.Newest()

	g, within := errgroup.WithContext(ctx)
	g.SetLimit(c.o.Parallel)
	v := &verifier{Copier: c, group: g, reader: newTransfer(Options{From: c.o.To, BytesPerSecond: c.o.BytesPerSecond})}

	err = v.point(within, point)
	if failed := g.Wait(); failed != nil {
		err = failed
	}
	return Verified{point.Checkpoint, v.objects.Load(), v.repaired.Load(), v.lost.Load()}, err
}

func (v *verifier) point(ctx context.Context, point *Point) error {
	if intact, err := v.checkpoint(ctx, point); !intact {
		return err
	}
	cut, err := archive.ReadCut(ctx, v.o.To, v.cluster, point.Checkpoint)
	if err != nil {
		return fmt.Errorf("the destination %s: %w", v.o.To, err)
	}

	for id := range point.Shards {
		if err := v.shard(ctx, cut, point, id); err != nil {
			return err
		}
	}
	if err := v.schemas(ctx, point); err != nil {
		return err
	}
	return v.tables(ctx, cut)
}

type verifier struct {
	*Copier
	group *errgroup.Group
	// reader has the copy as its source.
	reader                  *transfer
	objects, repaired, lost atomic.Int64
}

func (v *verifier) shard(ctx context.Context, cut *format.Cut, point *Point, id uint32) error {
	m := &format.Manifest{}
	if s, ok := cut.Snapshot(id); ok {
		check := func(body object.Body, _ uint32) (err error) {
			m, err = checkSnapshot(body, s.Object)
			return err
		}
		intact, err := v.object(ctx, item{key: v.key(s.Object.Key()), size: unknownSize, check: check})
		if !intact {
			return err
		}
	}

	v.start(ctx, m.Fence.Key, m.Fence.Size, m.Fence.CRC32C)
	for _, s := range m.Segments {
		v.start(ctx, s.Key, s.Size, s.CRC32C)
	}
	for i := range m.Runs {
		if err := v.run(ctx, &m.Runs[i]); err != nil {
			return err
		}
	}
	return v.later(ctx, &laterSegments{shard: id, after: max(m.TieredIndex, partition.BootstrapIndex), last: point.Shards[id].Index})
}

func (v *verifier) run(ctx context.Context, run *format.RunRow) error {
	name, err := format.ParseName(run.Key)
	if err != nil {
		return nil // a row without an object
	}

	v.start(ctx, name.Twin().Key(), run.Size, run.CRC32C)
	intact, err := v.object(ctx, v.row(run.Key, run.Size, run.CRC32C))
	if !intact {
		return err
	}

	segment := func(s *format.SegmentRow) error {
		v.start(ctx, s.Key, s.Size, s.CRC32C)
		return ctx.Err()
	}
	return tiering.EachRow(ctx, v.o.To, v.cluster, run, segment, func(lower *format.RunRow) error { return v.run(ctx, lower) })
}

func (v *verifier) start(ctx context.Context, name string, size int64, crc uint32) {
	if name == "" {
		return
	}

	v.group.Go(func() error {
		_, err := v.object(ctx, v.row(name, size, crc))
		return err
	})
}

// object verifies one object, and repairs it if need be.
func (v *verifier) object(ctx context.Context, it item) (intact bool, err error) {
	v.objects.Add(1)

	_, _, release, err := v.reader.fetchChecked(ctx, it)
	release()
	var damage *lossError
	if !errors.As(err, &damage) {
		return err == nil, err
	}

	err = v.transfer.copy(ctx, it)
	switch {
	case errors.Is(err, ErrLoss):
		v.lost.Add(1)
		v.o.Say("%s is missing or damaged in both stores: %v", it.key, damage.cause)
		return false, nil
	case err != nil:
		return false, err
	}

	v.repaired.Add(1)
	v.o.Say("%s was copied again: %v", it.key, damage.cause)
	return true, nil
}
