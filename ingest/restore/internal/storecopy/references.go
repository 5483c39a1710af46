package storecopy

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"thermocline/tiering"
	"thermocline/tiering/format"
)

// walksAtOnce is how many runs of the shards' manifests are walked at the same time, at most.
const walksAtOnce = 8

// copyReferences copies what the fresh checkpoints' snapshots refer to, the newest first. It leaves out
// the older checkpoints whose objects the source has deleted meanwhile.
func (r *round) copyReferences(ctx context.Context) error {
	for _, m := range r.manifests {
		r.rememberAll(m)
	}

	for i, c := range slices.Backward(r.fresh) {
		w := walk{Copier: r.Copier, slots: make(chan struct{}, r.o.Parallel)}
		if c == r.newest() {
			w.explain = r.explain
		}

		err := w.checkpoint(ctx, c)
		r.transfer.empty = false // older checkpoints share most objects with this one

		if errors.Is(err, ErrLoss) && c != r.newest() {
			r.fresh = r.fresh[i+1:]
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// rememberAll notes that the copy has what a manifest names itself.
func (c *Copier) rememberAll(m *format.Manifest) {
	c.transfer.remember(c.key(m.Fence.Key))
	for _, s := range m.Segments {
		c.transfer.remember(c.key(s.Key))
	}
	for _, run := range m.Runs {
		c.transfer.remember(c.key(run.Key))
	}
}

// expectReferences estimates, for Progress, how much the newest checkpoint refers to beside the tails.
func (r *round) expectReferences(tails []*tail) {
	if len(r.fresh) == 0 || r.last != nil && !slices.ContainsFunc(tails, func(t *tail) bool { return t.skips }) {
		return
	}

	for _, m := range r.newest().manifests {
		for _, s := range m.Segments {
			r.transfer.expect(s.Size)
		}
		for _, run := range m.Runs {
			r.transfer.expect(run.Bytes)
		}
	}
}

// accept returns nil for a loss that the operator has chosen to live with.
func (c *Copier) accept(err error) error {
	if !errors.Is(err, ErrLoss) {
		return err
	}
	if !c.o.AcceptLoss {
		return fmt.Errorf("%w. `thermocline scrub --dry-run` says what the source lacks, and --accept-loss copies the rest", err)
	}

	c.o.Say("the copy has a gap, as --accept-loss allows: %v", err)
	return nil
}

// walk copies the references of one checkpoint. It keeps no name but those that manifests have, so its
// memory does not grow with the store.
type walk struct {
	*Copier
	// explain says why an object is lost. Without it no loss is accepted.
	explain func(context.Context, error) error
	// slots bound the objects that are under way.
	slots chan struct{}
}

func (w *walk) checkpoint(ctx context.Context, c *checkpoint) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(min(walksAtOnce, w.o.Parallel))
	for _, s := range c.Snapshots {
		m := c.manifests[s.Object]
		g.Go(func() error { return w.loose(ctx, m) })
		for i := range m.Runs {
			g.Go(func() error { return w.run(ctx, &m.Runs[i]) })
		}
	}
	if err := g.Wait(); err != nil {
		return err
	}

	for _, m := range c.manifests {
		w.rememberAll(m)
	}
	return nil
}

// loose copies a manifest's fence object, and its segments that are in no run yet.
func (w *walk) loose(ctx context.Context, m *format.Manifest) error {
	g, ctx := errgroup.WithContext(ctx)
	if m.Fence.Key != "" {
		w.start(ctx, g, w.row(m.Fence.Key, m.Fence.Size, m.Fence.CRC32C))
	}
	for _, s := range m.Segments {
		if s.Key != "" {
			w.start(ctx, g, w.row(s.Key, s.Size, s.CRC32C))
		}
	}
	return g.Wait()
}

// run copies all that a run leads to, and then the run with its second copy.
func (w *walk) run(ctx context.Context, run *format.RunRow) error {
	if run.Key == "" {
		return nil
	}
	name, err := format.ParseName(run.Key)
	if err != nil {
		return err
	}

	there, err := w.transfer.has(ctx, w.row(run.Key, run.Size, run.CRC32C))
	if there {
		w.transfer.skip(run.Bytes)
	}
	if there || err != nil {
		return err
	}

	twin := name.Twin().Key()
	for _, from := range []string{run.Key, twin} {
		readable := *run
		readable.Key = from
		if err = w.below(ctx, &readable); err == nil {
			it := w.row(from, run.Size, run.CRC32C)
			it.as = []string{w.key(twin), w.key(run.Key)}
			err = w.transfer.copy(ctx, it)
		}

		var loss *lossError
		if !errors.As(err, &loss) || loss.key != w.key(from) {
			return err
		}
	}
	return w.judge(ctx, err)
}

// below copies the segments or the runs that a run has rows of.
func (w *walk) below(ctx context.Context, run *format.RunRow) error {
	g, within := errgroup.WithContext(ctx)
	segment := func(s *format.SegmentRow) error {
		w.start(within, g, w.row(s.Key, s.Size, s.CRC32C))
		return within.Err()
	}

	var deeper error
	inner := func(lower *format.RunRow) error {
		deeper = w.run(within, lower)
		return deeper
	}

	err := tiering.EachRow(within, w.o.From, w.cluster, run, segment, inner)
	if err := errors.Join(g.Wait(), deeper); err != nil {
		return err
	}
	return w.transfer.sourceError(w.key(run.Key), err)
}

// start copies an object in the background, as soon as a slot is free.
func (w *walk) start(ctx context.Context, g *errgroup.Group, it item) {
	w.slots <- struct{}{}
	g.Go(func() error {
		defer func() { <-w.slots }()
		return w.judge(ctx, w.transfer.ensure(ctx, it))
	})
}

// judge decides whether the walk goes on without an object.
func (w *walk) judge(ctx context.Context, err error) error {
	if !errors.Is(err, ErrLoss) || w.explain == nil {
		return err
	}
	return w.accept(w.explain(ctx, err))
}

// row is an object whose size and checksum a row has.
func (c *Copier) row(name string, size int64, crc uint32) item {
	return item{key: c.key(name), size: size, crc: crc, hasCRC: true}
}
