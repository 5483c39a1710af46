package storecopy

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal/sleep"
)

const (
	// FenceEvery is the pause between two looks for a handover. A cluster that knows of a copy looks
	// every fenceOften, since a planned promotion waits for that.
	FenceEvery = 5 * time.Second
	fenceOften = 2 * time.Second
	// fenceWithin bounds one look.
	fenceWithin = 10 * time.Second
)

// FenceOptions say where a broker looks for a handover.
type FenceOptions struct {
	Cluster, Owner string
	// FormerOwners are those of the clusters that this one was restored from. A promotion in their place holds for it too.
	FormerOwners metadata.Owners
	// Store is the cluster's own. ReadOnly tells that this broker may not write to it.
	Store    object.Store
	ReadOnly bool
	// OpenCopy is nil if the cluster knows of no copy.
	OpenCopy func(context.Context) (object.Store, error)
	Logger   *slog.Logger
}

// Fence tells a broker that a second site takes its cluster's place. It looks into the cluster's store and
// into the copy. What it finds in the copy it writes into the cluster's store, where all brokers find it,
// also after a restart. Any goroutine may use it.
type Fence struct {
	o FenceOptions
	// stored is what the cluster's store has, and copied what the copy has.
	stored, copied atomic.Pointer[Handover]
	// storeRead tells that a look into the cluster's store has succeeded.
	storeRead atomic.Bool
	looked    sync.WaitGroup
	// reading orders the looks into the cluster's store, so that an older response never replaces a newer one.
	reading chan struct{}
}

// NewFence returns a Fence that knows nothing before Run.
func NewFence(o FenceOptions) *Fence {
	f := &Fence{o: o, reading: make(chan struct{}, 1)}
	if f.looked.Add(1); o.OpenCopy != nil {
		f.looked.Add(1)
	}
	return f
}

// Every is the pause between two looks. Within it, all brokers that reach a store learn what one has learned.
func (f *Fence) Every() time.Duration {
	if f.o.OpenCopy != nil {
		return fenceOften
	}
	return FenceEvery
}

// Run looks until ctx ends. A store that hangs does not hold up the looks into the other.
func (f *Fence) Run(ctx context.Context) {
	var work sync.WaitGroup
	defer work.Wait()

	if f.o.OpenCopy != nil {
		work.Go(func() { f.watchCopy(ctx) })
	}

	f.repeat(ctx, func(ctx context.Context) {
		before := f.Refusal()
		_, _ = f.Read(ctx) // uploads report a store that is away
		f.report(before)
	})
}

// Looked returns once each store was asked for the first time, whatever came of it.
func (f *Fence) Looked() { f.looked.Wait() }

func (f *Fence) repeat(ctx context.Context, look func(context.Context)) {
	first := sync.OnceFunc(f.looked.Done)
	for again := true; again; again = sleep.For(ctx, f.Every()) {
		within, cancel := context.WithTimeout(ctx, fenceWithin)
		look(within)
		cancel()
		first()
	}
}

func (f *Fence) watchCopy(ctx context.Context) {
	var store object.Store
	defer func() { _ = object.Close(store) }() // it was only read

	// The Watcher reports a copy that cannot be read.
	f.repeat(ctx, func(ctx context.Context) {
		var err error
		if store == nil {
			if store, err = f.o.OpenCopy(ctx); err != nil {
				store = nil
				return
			}
		}

		h, err := ReadHandoverOfAny(ctx, store, f.o.Cluster, f.o.Owner, f.o.FormerOwners.List())
		if err != nil || checkRemoved(ctx, store, f.copied.Load(), h) != nil {
			return
		}

		before := f.Refusal()
		f.copied.Store(h)
		f.report(before)
		f.passOn(ctx, h)
	})
}

// passOn writes a handover of the copy into the cluster's store, unless that has it or a later one.
func (f *Fence) passOn(ctx context.Context, h *Handover) {
	if f.o.ReadOnly || !h.after(f.stored.Load()) {
		return
	}

	stored, err := f.Read(ctx)
	if err == nil && h.after(stored) && WriteHandover(ctx, f.o.Store, f.o.Cluster, f.o.Owner, h) == nil {
		_, _ = f.Read(ctx) // the next look repeats what has failed
	}
}

// Read asks the cluster's store now. Only that store may close and open shards: it is the same for all brokers.
func (f *Fence) Read(ctx context.Context) (*Handover, error) {
	select {
	case f.reading <- struct{}{}:
		defer func() { <-f.reading }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}

	h, err := ReadHandover(ctx, f.o.Store, f.o.Cluster, f.o.Owner)
	if err == nil {
		err = checkRemoved(ctx, f.o.Store, f.stored.Load(), h)
	}
	if err != nil {
		return nil, err
	}

	f.stored.Store(h)
	f.storeRead.Store(true)
	return h, nil
}

// checkRemoved fails if a handover has vanished together with the store's marker. Then nobody has undone the
// promotion: the bucket is empty, its disk is not mounted, or something else responds in its place.
func checkRemoved(ctx context.Context, store object.Store, before, now *Handover) error {
	if now != nil || !before.Closes() {
		return nil
	}

	if _, err := store.Head(ctx, format.MarkerKey); err != nil {
		return object.NewError("head", format.MarkerKey, object.ErrUnavailable, fmt.Errorf("the handover has vanished, and the store is not known to be the cluster's: %s", err.Error()))
	}
	return nil
}

// Stored is what the cluster's store had at the last look, or nil.
func (f *Fence) Stored() *Handover { return f.stored.Load() }

// Handover is the later one of what the two stores had, or nil. A nil Fence knows of none.
func (f *Fence) Handover() *Handover {
	if f == nil {
		return nil
	}

	stored, copied := f.stored.Load(), f.copied.Load()
	if copied.after(stored) {
		return copied
	}
	return stored
}

// Closes tells whether the cluster must refuse writes.
func (f *Fence) Closes() bool { return f.Handover().Closes() }

// Refusal says why the cluster takes no writes, or returns nil.
func (f *Fence) Refusal() error {
	h := f.Handover()
	if !h.Closes() {
		return nil
	}

	at := h.At.UTC().Format(time.RFC3339)
	if h.Final() {
		return fmt.Errorf("this site takes no writes: the copy %s was promoted at %s, and is the cluster now", h.Store, at)
	}
	return fmt.Errorf("this site takes no writes: a planned promotion of the copy %s began at %s", h.Store, at)
}

func (f *Fence) report(before error) {
	switch now := f.Refusal(); {
	case now != nil && (before == nil || before.Error() != now.Error()):
		f.o.Logger.Warn(now.Error())
	case now == nil && before != nil:
		f.o.Logger.Info("the promotion was cancelled: this site takes writes again")
	}
}

// Guard returns a store that a replaced site cannot harm. That site keeps its records for an export,
// and the promoted one may get its store back, with the objects that both have.
func (f *Fence) Guard(store object.Store) object.Store { return fenced{store, f} }

// FenceOf returns the Fence that guards a store, or nil.
func FenceOf(store object.Store) *Fence {
	guarded, _ := object.As[fenced](store)
	return guarded.fence
}

type fenced struct {
	object.Store
	fence *Fence
}

var errDiscarded = errors.New("this store has become a copy of the promoted site's: stop this broker, and empty its data directory")

// Put implements object.Store.
func (s fenced) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	if h := s.fence.Handover(); h != nil && h.Stage == Discarded {
		return object.NewError("put", key, object.ErrUnavailable, errDiscarded)
	}
	return s.Store.Put(ctx, key, body, o)
}

// Delete implements object.Store.
func (s fenced) Delete(ctx context.Context, keys []string) (map[string]error, error) {
	f := s.fence
	hasRecords := slices.ContainsFunc(keys, f.leadsToRecords)
	if hasRecords && !f.storeRead.Load() {
		if _, err := f.Read(ctx); err != nil {
			return nil, err
		}
	}

	switch h := f.Handover(); {
	case h != nil && h.Stage == Discarded:
		return nil, object.NewError("delete", "", object.ErrUnavailable, errDiscarded)
	case h.Final() && hasRecords:
		return nil, object.NewError("delete", "", object.ErrUnavailable, errors.New("a site that was replaced deletes no records"))
	}
	return s.Store.Delete(ctx, keys)
}

func (f *Fence) leadsToRecords(key string) bool {
	name, err := format.ParseName(strings.TrimPrefix(key, f.o.Cluster+"/"))
	return err == nil && name.Kind != format.KindSnapshot
}

// Unwrap implements object.Wrapper.
func (s fenced) Unwrap() object.Store { return s.Store }
