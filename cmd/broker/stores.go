package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"thermocline/cmd/config"
	"thermocline/ingest/survivor"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/tiering/object/storeurl"
)

// Stores is the object store, opened once for uploads and once for cold reads:
// each has a client, connections and limits of its own, and counts what passes.
type Stores struct {
	Uploads, Cold *object.Counted
}

const (
	// uploadConns bounds connections for uploads: the parts of a few segments.
	uploadConns = 16
	// checkWithin bounds the start-up check. A store that is away is no reason
	// not to start: produce and hot fetch need none.
	checkWithin = 20 * time.Second
)

// OpenStores opens store.url and tries what a broker relies on. What the store
// does wrong is an error that names it; a store that is away is a warning.
func OpenStores(ctx context.Context, c config.Config, log *slog.Logger) (*Stores, error) {
	uploads, err := storeurl.Open(ctx, c.Store(), object.Options{MaxConns: uploadConns})
	if err != nil {
		return nil, fmt.Errorf("store.url: %w", err)
	}
	cold, err := storeurl.Open(ctx, c.Store(), object.Options{MaxConns: c.ColdConns})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("store.url: %w", err), object.Close(uploads))
	}
	s := &Stores{Uploads: object.NewCounted(uploads), Cold: object.NewCounted(cold)}
	err = s.check(ctx, log)
	if errors.Is(err, object.ErrNoBucket) && c.CreateBucket {
		if err = s.createBucket(ctx, log); err == nil {
			err = s.check(ctx, log)
		}
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (s *Stores) createBucket(ctx context.Context, log *slog.Logger) error {
	b, ok := object.As[object.Buckets](s.Uploads)
	if !ok {
		return fmt.Errorf("store.url: %s has no bucket that could be made", s.Uploads)
	}
	within, cancel := context.WithTimeout(ctx, checkWithin)
	defer cancel()
	if err := b.CreateBucket(within); err != nil {
		return fmt.Errorf("store.create.bucket: %s: the bucket cannot be made: %w", s.Uploads, err)
	}
	log.Info("the store's bucket did not exist, and is made", "store", s.Uploads.String())
	return nil
}

func (s *Stores) check(ctx context.Context, log *slog.Logger) error {
	within, cancel := context.WithTimeout(ctx, checkWithin)
	defer cancel()
	problems := errors.Join(object.SelfCheck(within, s.Uploads.Unwrap())...)
	switch {
	case problems == nil:
		return nil
	case ctx.Err() != nil: // the start was given up
		return ctx.Err()
	case errors.Is(problems, object.ErrUnavailable) || within.Err() != nil:
		log.Warn("the object store is away: records are kept in the log until it is back", "store", s.Uploads.String(), "error", problems)
		return nil
	default:
		return fmt.Errorf("store.url: %s does not do what a broker relies on:\n%w", s.Uploads, problems)
	}
}

// inProcess begins the URL of a store that is each process's own (benches without
// uploads).
const inProcess = "memory:"

// ownStore tells that the store is this process's, and nobody else's.
func (b *Broker) ownStore() bool { return strings.HasPrefix(b.cfg.StoreURL, inProcess) }

// checkStore finds out whether the store is the cluster's: beside the broker, if it
// does not answer at once.
func (b *Broker) checkStore(ctx context.Context, clusterID string) error {
	b.marker = marker.New(b.uploads, b.store, clusterID, b.log)
	if b.ownStore() {
		b.marker.Trust()
		return nil
	}
	if err := b.marker.Start(ctx); err != nil {
		return err
	}
	if b.dir != nil && b.marker.Doubt() == nil {
		if err := survivor.CheckStart(ctx, b.uploads, b.view.Cluster(), b.dir.Recovered()); err != nil {
			return err
		}
	}
	b.work.Go(func() {
		if err := b.marker.Run(b.ctx); err != nil {
			b.fail(fmt.Errorf("broker %d: %w", b.id, err))
		}
	})
	return nil
}

// Close closes both.
func (s *Stores) Close() error {
	return errors.Join(object.Close(s.Uploads), object.Close(s.Cold))
}
