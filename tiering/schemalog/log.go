package schemalog

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/schema"
	"thermocline/tiering/object"
	"thermocline/wal/sleep"
)

const (
	// pollEvery is the pause between looks for new entries. It bounds for how long a broker serves an id
	// that was deleted permanently at another.
	pollEvery = 2 * time.Second
	// syncBriefly is how long a read waits for the store before it is answered from memory.
	syncBriefly = time.Second
	// syncWithin is that for a read that memory cannot answer, and changeWithin bounds a change.
	syncWithin   = 5 * time.Second
	changeWithin = 20 * time.Second
	// putBackWithin allows for a request for each entry of a long log.
	putBackWithin = 10 * time.Minute
	// queueLength bounds the requests that wait, and those that are served together.
	queueLength = 512
)

// Options are what a Log is made from.
type Options struct {
	Store   object.Store
	Cluster string
	// Life names a cluster that was restored, and is empty for one that never was.
	Life string
	// File is the path of the local copy; empty for none.
	File string
	// Eager has the log read at once, and not at its first use.
	Eager bool
	// ReadOnly refuses changes.
	ReadOnly bool
	// Fence, if set, says why the cluster takes no changes for now.
	// If it also has the method RefusalNow(context.Context) error, that is asked after each entry.
	// If it has MayBeReplaced() bool, that refuses the changes that need no entry too.
	Fence interface{ Refusal() error }
	// Losses, if set, gets the key of each entry that is missing or damaged, in place of the advice to a broker's operator.
	Losses interface{ EntryLost(key string) }
	Logger *slog.Logger
}

// LifeOf returns Options.Life for a cluster.
func LifeOf(c metadata.ClusterInfo) string {
	if c.Restored.Cut == 0 {
		return ""
	}
	return c.Owner
}

// Log is one broker's access to the registry. Any goroutine may use it.
type Log struct {
	o        Options
	requests chan *request
	ended    chan struct{}
	// state is nil until the bucket or the local copy has been read.
	state atomic.Pointer[schema.State]
	// slow is set from when the store has failed or kept a read waiting until it responds.
	slow atomic.Bool
	// failure is that of the last attempt to read.
	failure atomic.Pointer[error]
	// writing counts the changes that have passed the fence, or are about to, and have no result yet.
	writing atomic.Int32
	// follower belongs to Run.
	follower *follower
}

// request asks for the entries that the bucket has, or with a proposal for a new one.
type request struct {
	proposal *schema.Proposal
	done     chan error
	// putBack also has the entries written again that the bucket has lost.
	putBack bool
	// stored is the proposal's change as it went into the log.
	stored schema.Change
}

// New returns a log that serves once Run is called.
func New(o Options) *Log {
	return &Log{o: o, requests: make(chan *request, queueLength), ended: make(chan struct{})}
}

// Run serves until ctx ends. A log that is not eager sends no request to the store before it is used.
func (l *Log) Run(ctx context.Context) {
	defer close(l.ended)

	var batch []*request
	if !l.o.Eager {
		select {
		case <-ctx.Done():
			return
		case r := <-l.requests:
			batch = append(batch, r)
		}
	}

	l.follower = newFollower(l.o)
	defer l.follower.local.close()
	if l.follower.state.Number() > 0 {
		l.state.Store(l.follower.state)
	}

	tick := sleep.NewTicker(pollEvery)
	defer tick.Stop()
	for {
		for len(batch) < queueLength && len(l.requests) > 0 {
			batch = append(batch, <-l.requests)
		}
		l.serve(ctx, batch)

		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			batch = nil
		case r := <-l.requests:
			batch = []*request{r}
		}
	}
}

func (l *Log) serve(ctx context.Context, batch []*request) {
	err := l.follower.catchUp(ctx)
	if err == nil {
		l.state.Store(l.follower.state)
	}

	failedBefore := l.Err() != nil
	if err == nil && failedBefore {
		l.o.Logger.Info("reading the schema registry's log has recovered")
	} else if err != nil && !failedBefore && ctx.Err() == nil {
		l.o.Logger.Warn("reading the schema registry's log failed: known schemas are served, and changes refused; will retry", "error", err)
	}

	l.failure.Store(&err)
	l.slow.Store(err != nil)

	var writes []*request
	for _, r := range batch {
		switch {
		case err == nil && r.proposal != nil:
			writes = append(writes, r)
		case err == nil && r.putBack:
			r.done <- l.follower.putBack(ctx)
		default:
			r.done <- err
		}
	}
	if len(writes) > 0 {
		l.write(ctx, writes)
	}
}

// write stores as many proposals as fit into one entry.
func (l *Log) write(ctx context.Context, writes []*request) {
	proposals := make([]*schema.Proposal, len(writes))
	for i, r := range writes {
		proposals[i] = r.proposal
	}

	entry, errs := l.follower.state.Next(proposals, rand.Text(), l.o.Life)
	var err error
	if entry != nil {
		err = l.follower.append(ctx, entry)
	}
	if entry != nil && err == nil {
		err = l.checkStillOpen(ctx)
	}
	if errors.Is(err, object.ErrExists) {
		err = schema.ErrStale
	}

	next := 0
	for i, r := range writes {
		if errs[i] == nil {
			r.stored = entry.Changes[next]
			next++
		}
		r.done <- cmp.Or(errs[i], err)
	}
}

// Err says why the log could not be read at the last attempt; nil if it could.
func (l *Log) Err() error {
	if err := l.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// Cached returns the state as this broker knows it, or nil. That is enough to resolve an id that it has.
// A nil Log knows nothing.
func (l *Log) Cached() *schema.State {
	if l == nil {
		return nil
	}
	return l.state.Load()
}

var errStopping = errors.New("this broker is stopping")

func (l *Log) submit(ctx context.Context, r *request, within time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()

	r.done = make(chan error, 1)
	for queue := l.requests; ; {
		select {
		case queue <- r:
			queue = nil
		case err := <-r.done:
			return err
		case <-l.ended:
			return errStopping
		case <-ctx.Done():
			return cmp.Or(l.Err(), errors.New("the object store has not responded in time"))
		}
	}
}

// PutBack writes the entries again that the bucket has lost, as far as the local copy has them.
func (l *Log) PutBack(ctx context.Context) error {
	return l.submit(ctx, &request{putBack: !l.o.ReadOnly}, putBackWithin)
}

// Read calls read with a state that has every change that was acknowledged before, by any broker. If the
// store is away the state is the last known, and an error of read, which may be due to that, is replaced by
// the store's. read may be called twice.
func (l *Log) Read(ctx context.Context, read func(*schema.State) error) error {
	if l.Cached() != nil && !l.slow.Load() {
		if l.submit(ctx, &request{}, syncBriefly) == nil {
			return read(l.Cached())
		}
		if ctx.Err() == nil {
			l.slow.Store(true)
		}
	}

	known := l.Cached()
	if known != nil && read(known) == nil {
		return nil
	}

	if err := l.submit(ctx, &request{}, syncWithin); err != nil {
		if s := l.Cached(); known == nil && s != nil && read(s) == nil { // the first request has had the local copy read
			return nil
		}
		return schema.Errorf(schema.StoreFailed, "the registry cannot respond without the object store: %v", err)
	}
	return read(l.Cached())
}

// Change stores what decide proposes, and returns that as it was stored. decide is called again whenever
// another change was first. If it proposes nothing, the change is the zero value. After an error with the code
// StoreFailed, the change may have been stored all the same.
func (l *Log) Change(ctx context.Context, decide func(*schema.State) (*schema.Proposal, error)) (schema.Change, error) {
	ctx, cancel := context.WithTimeout(ctx, changeWithin)
	defer cancel()

	for {
		r := &request{}
		err := l.Read(ctx, func(s *schema.State) (err error) {
			r.proposal, err = decide(s)
			return err
		})
		if err != nil || r.proposal == nil {
			return schema.Change{}, cmp.Or(err, l.checkNotReplaced())
		}

		if l.o.ReadOnly {
			return schema.Change{}, schema.Errorf(schema.NotPermitted, "this broker is a reader, and changes nothing: send the request to another")
		}

		switch err := l.store(ctx, r); {
		case err == nil:
			return r.stored, nil
		case schema.CodeOf(err) != 0:
			return schema.Change{}, err
		case !errors.Is(err, schema.ErrStale):
			return schema.Change{}, schema.Errorf(schema.StoreFailed, "the change could not be written to the object store, try again: %v", err)
		}
	}
}

// store writes a proposal, unless the site has closed for a promotion.
func (l *Log) store(ctx context.Context, r *request) error {
	l.writing.Add(1)
	defer l.writing.Add(-1)

	if l.o.Fence != nil {
		if why := l.o.Fence.Refusal(); why != nil {
			return schema.Errorf(schema.StoreFailed, "%v", why)
		}
	}
	return l.submit(ctx, r, changeWithin)
}

// checkStillOpen comes after a PUT. If the site has closed during a slow one, the promoted site may lack the entry.
func (l *Log) checkStillOpen(ctx context.Context) error {
	fence, ok := l.o.Fence.(interface{ RefusalNow(context.Context) error })
	if !ok {
		return nil
	}

	if why := fence.RefusalNow(ctx); why != nil {
		return schema.Errorf(schema.StoreFailed, "the change may have been stored, try again: %v", why)
	}
	return nil
}

// checkNotReplaced is for a change that is there already. Its PUT may have arrived after the promotion, and the client repeats it.
func (l *Log) checkNotReplaced() error {
	if fence, ok := l.o.Fence.(interface{ MayBeReplaced() bool }); ok && fence.MayBeReplaced() {
		return schema.Errorf(schema.StoreFailed, "%v", l.o.Fence.Refusal())
	}
	return nil
}

// Writing tells whether a change is on its way into the store.
func (l *Log) Writing() bool { return l.writing.Load() > 0 }
