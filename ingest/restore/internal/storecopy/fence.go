package storecopy

import (
	"cmp"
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
	// awaitAgain is the shortest pause of somebody who waits for the first looks.
	awaitAgain = 50 * time.Millisecond
)

// FenceOptions say where a broker looks for a handover.
type FenceOptions struct {
	Cluster, Owner string
	// FormerOwners are those of the clusters that this one was restored from. A promotion in their place holds for it too.
	FormerOwners metadata.Owners
	// Store is the cluster's own. ReadOnly tells that this broker may not write to it.
	Store    object.Store
	ReadOnly bool
	// InProcess tells that the store is this process's memory, which has no marker.
	InProcess bool
	// Checkpoint returns the number of the last one that the cluster has written. It may be nil.
	Checkpoint func() uint64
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
	stored, copied finding
	// lost is set while the cluster's store lacks the handover for which the site has closed, and nobody has deleted that.
	lost atomic.Pointer[UnreadableError]
	// shardsClosedFor is the function of WatchShards, or nil.
	shardsClosedFor atomic.Pointer[func() uint64]
	// storeRead tells that a look into the cluster's store has succeeded.
	storeRead atomic.Bool
	// copyAsked tells that the first look into the copy has ended, whatever came of it.
	copyAsked atomic.Bool
	looked    sync.WaitGroup
	// reading orders the looks into the cluster's store, so that an older response never replaces a newer one.
	reading chan struct{}

	// reporting guards reported, the refusal that the log has last told of.
	reporting sync.Mutex
	reported  error
}

// finding is what the looks into one store have found.
type finding struct {
	// handover is the last one that could be read, or nil.
	handover atomic.Pointer[Handover]
	// unreadable is set while the store has one that cannot.
	unreadable atomic.Pointer[UnreadableError]
}

// note takes in the result of a look, and returns the look's error. An outage changes nothing.
func (f *finding) note(ctx context.Context, store object.Store, name string, h *Handover, err error) error {
	var unreadable *UnreadableError
	if errors.As(err, &unreadable) {
		located := *unreadable
		located.What = fmt.Sprintf("in %s, %s", name, unreadable.What)
		f.unreadable.Store(&located)
	}
	if err != nil {
		return err
	}

	if h == nil && (f.handover.Load().Closes() || f.unreadable.Load() != nil) {
		if err := checkRemoved(ctx, store); err != nil {
			return err
		}
	}

	f.handover.Store(h)
	f.unreadable.Store(nil)
	return nil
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
		_, _ = f.read(ctx, !f.storeRead.Load()) // uploads report a store that is away, and Refusal a handover that cannot be read
		f.report()
	})
}

// Looked returns once each store was asked for the first time, whatever came of it.
func (f *Fence) Looked() { f.looked.Wait() }

// Await returns once the cluster's store has said whether there is a handover, and the copy was asked.
// Until then Closes proves nothing. It returns false if ctx ends first.
func (f *Fence) Await(ctx context.Context) bool {
	backoff := sleep.Backoff{Min: awaitAgain, Max: f.Every()}

	for attempt := 0; ; attempt++ {
		if !f.storeRead.Load() && !f.Closes() {
			within, cancel := context.WithTimeout(ctx, fenceWithin)
			_, _ = f.Read(within) // uploads report a store that is away
			cancel()
		}

		if f.Closes() || f.storeRead.Load() && (f.o.OpenCopy == nil || f.copyAsked.Load()) {
			return true
		}
		if !sleep.For(ctx, backoff.Pause(attempt)) {
			return false
		}
	}
}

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
		defer f.copyAsked.Store(true)

		var err error
		if store == nil {
			if store, err = f.o.OpenCopy(ctx); err != nil {
				store = nil
				return
			}
		}

		poll := func(owner string) (*Handover, error) { return readHandover(ctx, store, f.o.Cluster, owner, false) }
		h, err := handoverOfAny(f.o.Owner, f.o.FormerOwners.List(), poll)
		err = f.copied.note(ctx, store, "the copy", h, err)
		f.report()
		if err == nil {
			f.passOn(ctx, h)
		}
	})
}

// passOn writes a handover of the copy into the cluster's store, unless that has it or a later one.
func (f *Fence) passOn(ctx context.Context, h *Handover) {
	stored := f.Stored()
	mends := h.Final() && f.stored.unreadable.Load() != nil
	if f.o.ReadOnly || !h.after(stored) && !mends {
		return
	}

	// Any other cancellation would keep a site closed whose promotion is being undone.
	if token := f.closedFor(); !h.Closes() && (token == 0 || h.Token < token) {
		return
	}

	// This broker may still know that the damaged one had gone further.
	if stored.after(h) {
		h = stored
	}

	if _, err := f.Read(ctx); err != nil && !errors.Is(err, format.ErrCorrupt) {
		return
	}
	if h.WriteOver(ctx, f.o.Store, f.o.Cluster, f.o.Owner) == nil {
		_, _ = f.Read(ctx) // the next look repeats what has failed
	}
}

// Read asks the cluster's store now. Only that store may close and open shards: it is the same for all brokers.
func (f *Fence) Read(ctx context.Context) (*Handover, error) { return f.read(ctx, true) }

// read with proof believes that there is no handover only if the store has its marker. This process may
// never have seen the handover for which its shards are closed.
func (f *Fence) read(ctx context.Context, proof bool) (*Handover, error) {
	select {
	case f.reading <- struct{}{}:
		defer func() { <-f.reading }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}

	h, err := readHandover(ctx, f.o.Store, f.o.Cluster, f.o.Owner, proof || f.closedFor() != 0)
	if h == nil && err == nil && proof && !f.o.InProcess {
		err = checkRemoved(ctx, f.o.Store)
	}
	if err == nil {
		err = f.checkNotLost(ctx, h)
	}
	if err := f.stored.note(ctx, f.o.Store, "the cluster's store", h, err); err != nil {
		return nil, err
	}

	f.storeRead.Store(true)
	return h, nil
}

// checkRemoved fails if a handover has vanished together with the store's marker. Then nobody has undone the
// promotion: the bucket is empty, its disk is not mounted, or something else responds in its place.
func checkRemoved(ctx context.Context, store object.Store) error {
	if _, err := store.Head(ctx, format.MarkerKey); err != nil {
		return object.NewError("head", format.MarkerKey, object.ErrUnavailable, fmt.Errorf("the store has no handover, and is not known to be the cluster's: %s", err.Error()))
	}
	return nil
}

// Stored is what the cluster's store had at the last look, or nil.
func (f *Fence) Stored() *Handover { return f.stored.handover.Load() }

// Handover is the later one of what the two stores had, or nil. A nil Fence knows of none.
func (f *Fence) Handover() *Handover {
	if f == nil {
		return nil
	}

	stored, copied := f.Stored(), f.copied.handover.Load()
	if copied.after(stored) {
		return copied
	}
	return stored
}

// Unreadable tells of a handover in either store that cannot be read or is lost, or is nil. A nil Fence knows of none.
func (f *Fence) Unreadable() *UnreadableError {
	if f == nil {
		return nil
	}
	return cmp.Or(f.lost.Load(), f.stored.unreadable.Load(), f.copied.unreadable.Load())
}

// Closes tells whether the cluster must refuse writes.
func (f *Fence) Closes() bool { return f.Unreadable() != nil || f.Handover().Closes() }

// MayBeReplaced tells whether the second site has taken over, or nobody can tell that it has not.
func (f *Fence) MayBeReplaced() bool { return f.Unreadable() != nil || f.Handover().Final() }

// Refusal says why the cluster takes no writes, or returns nil.
func (f *Fence) Refusal() error {
	if unreadable := f.Unreadable(); unreadable != nil {
		return fmt.Errorf("this site takes no writes, since it may have been replaced: %s", unreadable.Error())
	}

	h := f.Handover()
	if !h.Closes() {
		return nil
	}

	at := h.At.UTC().Format(time.RFC3339)
	if h.lapsed {
		return fmt.Errorf("this site takes no writes: the copy %s was promoted at %s, and is the cluster now. If you are undoing that, delete %s too",
			h.Store, at, finalKey(f.o.Cluster, f.o.Owner))
	}
	if h.Final() {
		return fmt.Errorf("this site takes no writes: the copy %s was promoted at %s, and is the cluster now", h.Store, at)
	}
	return fmt.Errorf("this site takes no writes: a planned promotion of the copy %s began at %s", h.Store, at)
}

// RefusalNow is Refusal after a look into the cluster's store. It fails if that look does.
func (f *Fence) RefusalNow(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, fenceWithin)
	defer cancel()

	_, err := f.read(ctx, false)
	return cmp.Or(f.Refusal(), err)
}

// report logs a change, whichever look has found it.
func (f *Fence) report() {
	f.reporting.Lock()
	defer f.reporting.Unlock()

	before, now := f.reported, f.Refusal()
	f.reported = now

	switch {
	case now != nil && (before == nil || before.Error() != now.Error()):
		f.o.Logger.Warn(now.Error())
	case now == nil && before != nil && f.Stored().Closes():
		f.o.Logger.Info("the promotion was cancelled: this site takes writes again once that is written to its own store")
	case now == nil && before != nil:
		f.o.Logger.Info("the promotion was cancelled, or its handover deleted: this site takes writes again")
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

// checkOwn fails if the store has become a copy, or may have. One that has lost its handover may be one by now.
func (f *Fence) checkOwn() error {
	if h := f.Handover(); h != nil && h.Stage == Discarded {
		return errDiscarded
	}
	if f.stored.unreadable.Load() != nil {
		return errors.New("nothing is changed in a store whose handover cannot be read: see `thermocline status`")
	}
	if f.lost.Load() != nil {
		return errors.New("nothing is changed in a store that has lost its handover: see `thermocline status`")
	}
	return nil
}

// Put implements object.Store.
func (s fenced) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	// In a store that was emptied since the last poll, this checkpoint would pass for proof that it was not.
	if format.LayoutOf(key).Folder == format.FolderCheckpoints && s.fence.closedFor() != 0 {
		if _, err := s.fence.Read(ctx); err != nil {
			return object.NewError("put", key, object.ErrUnavailable, errors.New(err.Error()))
		}
	}

	if err := s.fence.checkOwn(); err != nil {
		return object.NewError("put", key, object.ErrUnavailable, err)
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

	if err := f.checkOwn(); err != nil {
		return nil, object.NewError("delete", "", object.ErrUnavailable, err)
	}
	if hasRecords && f.MayBeReplaced() {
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
