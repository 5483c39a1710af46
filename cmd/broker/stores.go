package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"thermocline/cmd/config"
	"thermocline/cmd/datadir"
	"thermocline/ingest/archive"
	"thermocline/ingest/survivor"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/tiering/object/remote"
	"thermocline/tiering/object/storeurl"
	"thermocline/wal/sleep"
)

// Stores is the object store, opened once for uploads and once for cold reads:
// each has a client, connections and limits of its own, and counts what passes.
type Stores struct {
	Uploads, Cold *object.Counted

	config    *config.Config
	mayCreate bool // store.create.bucket
	// silentAt is when the store failed to respond at a restart.
	silentAt time.Time
	// failure is why the self-check has not passed yet; nil once it has.
	failure atomic.Pointer[error]
	// checkLater begins to repeat the self-check in the background, once. It and stop are
	// pointers, so that the struct stays comparable.
	checkLater *func()
	stop       *context.CancelFunc
	work       sync.WaitGroup
}

const (
	// uploadConns bounds connections for uploads: the parts of a few segments.
	uploadConns = 16
	// checkWithin bounds the start-up check. A store that is away is no reason
	// not to start: produce and hot fetch need none.
	checkWithin = 20 * time.Second
	// silentFor is how long a restart takes a store that has not responded for away.
	silentFor = 5 * time.Second
	// recheckWithin bounds a later self-check, which nothing waits for. The pause before it is
	// recheckAway while the store is away, and else recheckFailed, since it uploads megabytes.
	recheckWithin = 2 * time.Minute
	recheckAway   = time.Second
	recheckFailed = 30 * time.Second
)

// OpenStores opens store.url and tries what a broker relies on. What the store
// does wrong is an error that names it. A store that is away or full is a warning,
// and is checked in the background until it passes. A broker that has served its cluster before
// starts whatever the store does, and checks it once the store is known to be the cluster's.
func OpenStores(ctx context.Context, c config.Config, log *slog.Logger) (*Stores, error) {
	uploads, err := storeurl.Open(ctx, c.Store(), object.Options{MaxConns: uploadConns, Logger: log})
	if err != nil {
		return nil, c.StoreError(err)
	}
	cold, err := storeurl.Open(ctx, c.Store(), object.Options{MaxConns: c.ColdConns, KeysOf: uploads})
	if err != nil {
		return nil, errors.Join(c.StoreError(err), object.Close(uploads))
	}
	var follower *marker.Follower
	if c.NextStore() != "" {
		if uploads, cold, err = withNextStore(ctx, &c, uploads, cold, log); err != nil {
			return nil, err
		}
		follower = marker.FollowerOf(uploads)
	}
	background, stop := context.WithCancel(context.WithoutCancel(ctx))
	s := &Stores{Cold: object.NewCounted(cold), config: &c, mayCreate: c.CreateBucket, stop: &stop}
	s.Uploads = object.NewCounted(checked{uploads, s})
	if follower != nil {
		s.work.Go(func() { follower.Run(background) })
	}
	s.checkLater = new(sync.OnceFunc(func() {
		if c.Role != config.Reader {
			s.work.Go(func() { watchBucket(background, uploads, log) })
		}
		if s.Err() != nil {
			s.work.Go(func() { s.recheck(background, log) })
		}
	}))
	if c.Role == config.Reader { // its keys may be read-only, and reading the marker tries them
		return s, nil
	}
	if datadir.TookPart(c.DataDir) {
		s.failure.Store(new(fmt.Errorf("the self-check has not run yet: %w", object.ErrUnavailable)))
		remote.LoadKeys(ctx, uploads, remote.KeysAtStart)
		if !marker.Responds(ctx, uploads) { // while the embedded etcd waits for the same
			s.silentAt = time.Now()
		}
		return s, nil
	}
	if err := s.check(ctx, log); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	(*s.checkLater)()
	return s, nil
}

// check is the first self-check. Its error ends the start.
func (s *Stores) check(ctx context.Context, log *slog.Logger) error {
	switch err := s.try(ctx, checkWithin, log); {
	case err != nil && ctx.Err() != nil: // the start was given up
		return ctx.Err()
	case errors.Is(err, object.ErrFull):
		log.Warn("the bucket is full: records are kept in the log until space is freed", "store", s.Uploads.String(), "error", err)
	case errors.Is(err, object.ErrUnavailable):
		log.Warn("the object store is unavailable: records are kept in the log until it is back", "store", s.Uploads.String(), "error", err)
	default:
		return err
	}
	return nil
}

// Err says why the store has not passed the self-check yet, and is nil once it has. It wraps
// object.ErrUnavailable while the store is away or full. Create-only PUTs do not depend on it:
// the adapters send none before they have seen the store honor one.
func (s *Stores) Err() error {
	if why := s.failure.Load(); why != nil {
		return *why
	}
	return nil
}

// recheck repeats the self-check until it passes or ctx ends.
func (s *Stores) recheck(ctx context.Context, log *slog.Logger) {
	backoff := sleep.Backoff{Min: recheckAway, Max: recheckFailed}
	for failures, logged := 0, false; sleep.For(ctx, backoff.Pause(failures)); {
		err := s.try(ctx, recheckWithin, log)
		if err == nil {
			log.Info("the object store has passed its self-check", "store", s.Uploads.String())
			return
		}
		failures++
		if object.Retryable(err) {
			failures = 0
		} else if !logged && errors.Is(err, object.ErrFull) {
			log.Error("the bucket is full: "+archive.FullRemedy, "error", err)
			logged = true
		} else if !logged && !errors.Is(err, object.ErrUnavailable) {
			log.Error("the object store has failed its self-check, which is repeated until it passes", "error", err)
			logged = true
		}
	}
}

func (s *Stores) createBucket(ctx context.Context, log *slog.Logger) error {
	b, ok := object.As[object.Buckets](s.Uploads)
	if !ok {
		return fmt.Errorf("store.url: %s has no bucket that could be created", s.Uploads)
	}
	within, cancel := context.WithTimeout(ctx, checkWithin)
	defer cancel()
	if err := b.CreateBucket(within); err != nil {
		return fmt.Errorf("store.create.bucket: %s: creating the bucket failed: %w", s.Uploads, err)
	}
	log.Info("created the store's bucket, which did not exist", "store", s.Uploads.String())
	return nil
}

// try runs the self-check once, and records the result for Err.
func (s *Stores) try(ctx context.Context, within time.Duration, log *slog.Logger) error {
	err := s.selfCheck(ctx, within)
	if errors.Is(err, object.ErrNoBucket) && s.mayCreate {
		if err = s.createBucket(ctx, log); err == nil {
			err = s.selfCheck(ctx, within)
		}
	}
	s.failure.Store(&err)
	return err
}

func (s *Stores) selfCheck(ctx context.Context, within time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	problems := errors.Join(object.SelfCheck(ctx, s.Uploads.Unwrap())...)
	switch {
	case problems == nil || errors.Is(problems, object.ErrUnavailable):
		return problems
	case ctx.Err() != nil:
		return errors.Join(object.ErrUnavailable, problems)
	}
	return fmt.Errorf("store.url: %s does not do what a broker relies on:\n%w", s.Uploads, problems)
}

// checked is the store for uploads. It implements object.Checked.
type checked struct {
	object.Store
	of *Stores
}

func (c checked) CheckErr() error      { return c.of.Err() }
func (c checked) Unwrap() object.Store { return c.Store }
func (c checked) Close() error         { return object.Close(c.Store) }

// checkLater has a store from OpenStores checked in the background, unless it has passed.
func checkLater(store object.Store) {
	if c, ok := object.As[checked](store); ok {
		(*c.of.checkLater)()
	}
}

// checkedFirst is the store as the founding of a cluster sees it: unreadable until it has passed the
// self-check. So no cluster is founded on a store that was away at the start and will not do.
type checkedFirst struct{ object.Store }

// GetRange implements object.Store.
func (c checkedFirst) GetRange(ctx context.Context, key string, offset int64, p []byte) (int, error) {
	checkLater(c.Store)
	switch err := object.CheckErr(c.Store); {
	case errors.Is(err, object.ErrUnavailable):
		return 0, object.NewError("get", key, object.ErrUnavailable, errors.New(err.Error()))
	case err != nil:
		return 0, errors.New(err.Error()) // unwrapped: a 404 in it must not pass for an empty bucket
	}
	return c.Store.GetRange(ctx, key, offset, p)
}

// inProcess begins the URL of a store that is each process's own (benches without
// uploads).
const inProcess = "memory:"

// ownStore tells that the store is this process's, and nobody else's.
func (b *Broker) ownStore() bool { return strings.HasPrefix(b.cfg.StoreURL, inProcess) }

// provingAbsence is the store for work that gives a missing object up.
func provingAbsence(b *Broker) object.Store {
	if b.ownStore() {
		return b.uploads
	}
	return marker.ProvingAbsence(b.uploads)
}

// checkStore finds out whether the store is the cluster's: beside the broker, if it
// does not answer at once.
func (b *Broker) checkStore(ctx context.Context, clusterID string) error {
	b.marker = marker.New(b.uploads.Store, b.store, clusterID, b.log)
	if b.ownStore() {
		b.marker.Trust()
		checkLater(b.uploads)
		return nil
	}
	url := storeurl.Redact(b.cfg.StoreURL)
	if b.dir != nil && datadir.TookPart(b.cfg.DataDir) {
		b.marker.Resume(!datadir.StoreChanged(b.cfg.DataDir, url))
	}
	if c, ok := object.As[checked](b.uploads); ok && time.Since(c.of.silentAt) < silentFor {
		b.marker.Hurry()
	}
	b.marker.RequireAlways(func(ctx context.Context, sameURL bool) error { return checkUnproved(ctx, b, sameURL) })
	if err := b.marker.Start(ctx); err != nil {
		return err
	}
	b.uploads.Marker, b.cold = b.marker, &archive.Guarded{Store: b.cold, View: b.view, Marker: b.marker}
	if b.dir != nil && b.marker.Doubt() == nil {
		if err := survivor.CheckStart(ctx, b.uploads, b.view.Cluster(), b.dir.Recovered()); err != nil {
			return err
		}
	}
	if b.dir != nil {
		b.work.Go(func() { b.sweepVersions(b.ctx, clusterID, b.log) })
	}
	b.work.Go(func() {
		if err := b.marker.Run(b.ctx); err != nil {
			b.fail(fmt.Errorf("broker %d: %w", b.id, err))
		}
		if b.dir == nil || b.marker.Doubt() != nil {
			return
		}
		checkLater(b.uploads)
		if err := datadir.NoteStore(b.cfg.DataDir, url); err != nil {
			b.log.Warn("recording store.url in data.dir failed", "error", err)
		}
	})
	return nil
}

// Close closes both.
func (s *Stores) Close() error {
	if s.stop != nil {
		(*s.stop)()
	}
	s.work.Wait()
	return errors.Join(object.Close(s.Uploads), object.Close(s.Cold))
}
