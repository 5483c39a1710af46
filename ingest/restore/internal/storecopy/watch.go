package storecopy

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"thermocline/tiering/object"
	"thermocline/tiering/object/storeurl"
	"thermocline/wal/sleep"
)

const (
	// watchEvery is the pause between two looks at a copy, and watchWithin bounds one.
	watchEvery  = 30 * time.Second
	watchWithin = 20 * time.Second
)

// Sighting is what a broker knows of its cluster's copy.
type Sighting struct {
	// URL has no secret.
	URL string
	// Point is the newest that was seen, or nil. It stays when a later look fails.
	Point *Point
	// Failure is why the last look has found no point.
	Failure string
	// Age is the time since Point.AsOf, or without a point since the broker began to look.
	Age time.Duration

	// since is Point.AsOf, unless the point was seen before that: then the copier's clock is ahead.
	since time.Time
}

// Watcher reads how far a copy is, for a broker that has read access to it. The copier cannot tell
// the cluster, and a copier that has died could not either. Any goroutine may call Sighting.
type Watcher struct {
	url, cluster string
	// owner is set by OfLife.
	owner *string
	began time.Time
	last  atomic.Pointer[Sighting]
}

// NewWatcher returns nil if url is empty. The methods of nil do nothing.
func NewWatcher(url, cluster string) *Watcher {
	if url == "" {
		return nil
	}

	w := &Watcher{url: url, cluster: cluster, began: time.Now()}
	w.last.Store(&Sighting{URL: storeurl.Redact(url), Failure: "it has not been read yet"})
	return w
}

// OfLife is called before Run. A copy of another life of the cluster then counts as none, however fresh it is.
func (w *Watcher) OfLife(owner string) {
	if w != nil {
		w.owner = &owner
	}
}

// Run looks at the copy until ctx ends. A copy that cannot be opened or read never stops a broker.
func (w *Watcher) Run(ctx context.Context) {
	if w == nil {
		return
	}

	var store object.Store
	defer func() { _ = object.Close(store) }() // it was only read

	for again := true; again; again = sleep.For(ctx, watchEvery) {
		var err error
		if store == nil {
			store, err = OpenReadOnly(ctx, w.url, object.Options{MaxConns: 1})
		}

		seen := *w.last.Load()
		if err == nil {
			err = w.look(ctx, store, &seen)
		}

		seen.Failure = ""
		if err != nil {
			seen.Failure = err.Error()
		}
		w.last.Store(&seen)
	}
}

func (w *Watcher) look(ctx context.Context, store object.Store, seen *Sighting) error {
	ctx, cancel := context.WithTimeout(ctx, watchWithin)
	defer cancel()

	state, err := ReadState(ctx, store, w.cluster)
	if errors.Is(err, object.ErrNotFound) || err == nil && state.Newest() == nil {
		seen.Point = nil
		return errors.New("it has no checkpoint of this cluster")
	}
	if err != nil {
		return err
	}

	newest := state.Newest()
	if w.owner != nil && newest.Owner != *w.owner {
		seen.Point = nil
		return errors.New("its newest checkpoint is of another site, or from before a restore; give this cluster's store to its copier as --from")
	}

	if seen.Point == nil || !seen.Point.AsOf.Equal(newest.AsOf) {
		if seen.since = time.Now(); newest.AsOf.Before(seen.since) {
			seen.since = newest.AsOf
		}
	}
	seen.Point = newest
	return nil
}

// Sighting returns the result of the last look, or nil if the cluster has no copy.
func (w *Watcher) Sighting() *Sighting {
	if w == nil {
		return nil
	}

	seen, since := *w.last.Load(), w.began
	if seen.Point != nil {
		since = seen.since
	}
	seen.Age = max(time.Since(since), 0)
	return &seen
}
