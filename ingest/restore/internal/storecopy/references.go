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
	_ = tiering.ReferencesOf(m, func(r tiering.Reference) error { // The walk reports a wrong name.
		c.transfer.remember(c.key(r.Name.Key()))
		return nil
	})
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
		return fmt.Errorf("%w. `thermocline scrub --dry-run --verify` says what the source lacks, and --accept-loss copies the rest", err)
	}

	c.o.Say("the copy has a gap, as --accept-loss allows: %v. If the object comes back, only --verify copies it", err)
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
	runs := make(chan struct{}, min(walksAtOnce, w.o.Parallel))

	visit := func(r tiering.Reference) error {
		if r.Leads == nil {
			w.start(ctx, g, r)
			return nil
		}

		runs <- struct{}{}
		g.Go(func() error {
			defer func() { <-runs }()
			return w.run(ctx, r)
		})
		return nil
	}

	var err error
	for _, s := range c.Snapshots {
		err = errors.Join(err, tiering.ReferencesOf(c.manifests[s.Object], visit))
	}
	if err := errors.Join(g.Wait(), err); err != nil {
		return err
	}

	for _, m := range c.manifests {
		w.rememberAll(m)
	}
	return nil
}

// run copies all that a run leads to, and then the run with its second copy.
func (w *walk) run(ctx context.Context, r tiering.Reference) error {
	run := r.Leads
	there, err := w.transfer.has(ctx, itemOf(w.cluster, r))
	if there {
		w.transfer.skip(run.Bytes)
	}
	if there || err != nil {
		return err
	}

	twin := r.Name.Twin().Key()
	for _, from := range []string{run.Key, twin} {
		readable := *run
		readable.Key = from
		if err = w.below(ctx, &readable); err == nil {
			it := itemOf(w.cluster, r)
			it.key = w.key(from)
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

	var deeper error
	err := tiering.ReferencesOfRun(within, w.o.From, w.cluster, run, func(r tiering.Reference) error {
		if r.Leads != nil {
			deeper = w.run(within, r)
			return deeper
		}

		w.start(within, g, r)
		return within.Err()
	})
	if err := errors.Join(g.Wait(), deeper); err != nil {
		return err
	}
	return w.transfer.sourceError(w.key(run.Key), err)
}

// start copies an object in the background, as soon as a slot is free.
func (w *walk) start(ctx context.Context, g *errgroup.Group, r tiering.Reference) {
	w.slots <- struct{}{}
	g.Go(func() error {
		defer func() { <-w.slots }()
		return w.judge(ctx, w.transfer.ensure(ctx, itemOf(w.cluster, r)))
	})
}

// judge decides whether the walk goes on without an object.
func (w *walk) judge(ctx context.Context, err error) error {
	if !errors.Is(err, ErrLoss) || w.explain == nil {
		return err
	}
	return w.accept(w.explain(ctx, err))
}

func itemOf(cluster string, r tiering.Reference) item {
	return item{key: format.ObjectKey(cluster, r.Name.Key()), size: r.Size, crc: r.CRC32C, hasCRC: true}
}
