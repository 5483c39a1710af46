package metadata

import (
	"context"
	"errors"
	"fmt"
	"time"

	"thermocline/wal/sleep"
)

// feed is all that a view asks of its store: it lists, watches and probes. It never holds the
// view's lock while it asks, so the view answers while the store does not.
//
// Rule: after anything that may have lost changes, everything is listed again.
type feed struct {
	store Store
	view  *View
	o     ViewOptions
	// relist has an element when the store may have been put back to an earlier
	// state, which a watch does not tell.
	relist chan struct{}
	// hadRoom is when the store last granted a lease. It belongs to probeLoop.
	hadRoom time.Time
}

// follow watches, and lists again whenever a watch has ended.
func (f *feed) follow(ctx context.Context) {
	for ctx.Err() == nil {
		f.view.setWatching(true)
		err := f.watch(ctx)
		f.view.setWatching(false)
		if ctx.Err() != nil {
			return
		}
		if !errors.Is(err, ErrCompacted) && !errors.Is(err, errOutage) {
			f.o.Logger.Warn("the metadata watch has ended: reloading the metadata", "error", err)
		}
		listing, err := f.list(ctx)
		if err != nil {
			return // closed: ours or the store
		}
		f.view.applyListing(listing)
	}
}

// errOutage ends a watch that has outlived an outage of the store: if the store
// was restored from a backup meanwhile, the watch waits for a revision that may
// be days away, or misses what was written up to it.
var errOutage = errors.New("metadata: the store was unavailable")

// watch applies changes until the watch ends; it returns why.
func (f *feed) watch(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changes := f.store.Watch(ctx, "", f.view.Revision())
	for {
		select {
		case c, ok := <-changes:
			if !ok {
				return ErrClosed
			}
			if c.Err != nil {
				return c.Err
			}
			f.view.applyChanges(c)
		case <-f.relist:
			return errOutage
		}
	}
}

// list reads everything; it tries again until ctx ends or the store is closed.
func (f *feed) list(ctx context.Context) (Listing, error) {
	for failures := 0; ; failures++ {
		l, err := f.store.List(ctx, "")
		if err == nil {
			return l, nil
		}
		if ctx.Err() != nil || errors.Is(err, ErrClosed) {
			return Listing{}, fmt.Errorf("metadata view: %w", err)
		}
		sleep.For(ctx, sleep.Backoff{Min: relistPauseMin, Max: relistPauseMax}.Pause(failures))
	}
}

// probeLoop asks for a sign of life again and again.
func (f *feed) probeLoop(ctx context.Context) {
	t := sleep.NewTicker(f.o.ProbeEvery)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
			f.probe(ctx)
		}
	}
}

// probe asks the store for its revision.
func (f *feed) probe(ctx context.Context) {
	before := f.view.Revision()
	l, err := f.store.List(ctx, keyCluster)
	full := f.checkRoom(ctx, err == nil)
	if ctx.Err() != nil {
		return
	}
	if back := f.view.probed(err == nil && !full); back || err == nil && l.Revision < before {
		select {
		case f.relist <- struct{}{}:
		default:
		}
	}
}
