package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/cmd/config"
	"thermocline/ingest/archive"
	"thermocline/ingest/partition"
	"thermocline/ingest/replica"
	"thermocline/ingest/restore"
	"thermocline/metadata"
	"thermocline/tiering/object"
	"thermocline/tiering/schemalog"
	"thermocline/wal/shard"
	"thermocline/wal/sleep"
)

const (
	// fenceAtStart bounds how long a start waits to learn whether the cluster was replaced.
	fenceAtStart = 3 * time.Second
	// handOverEvery is the pause between two looks of a leader at what the fence knows.
	handOverEvery = 250 * time.Millisecond
	// transactionsEnd is how long committed transactions are given to reach their partitions.
	transactionsEnd = time.Second
	// handOverAgain is the pause after a failure.
	handOverAgain = 5 * time.Second
)

// raiseFence begins to look for a second site that takes the cluster's place. Nothing may have written to the store yet.
func raiseFence(b *Broker) {
	info := b.view.Cluster().Info
	o := restore.FenceOptions{
		Cluster: info.ID, Owner: info.Owner, FormerOwners: info.Restored.Former,
		Store: b.uploads.Store, ReadOnly: b.cfg.Role == config.Reader, InProcess: b.ownStore(), Logger: b.log,
		Checkpoint: func() uint64 { return b.view.Cuts().Newest },
	}
	if url := b.cfg.Get("store.copy.url"); url != "" {
		o.OpenCopy = func(ctx context.Context) (object.Store, error) {
			return restore.OpenReadOnly(ctx, url, object.Options{MaxConns: 1})
		}
	}

	fence := restore.NewFence(o)
	b.uploads.Store = fence.Guard(b.uploads.Store)
	b.work.Go(func() { fence.Run(b.ctx) })
}

func (s *storage) fence() *restore.Fence { return restore.FenceOf(s.uploads) }

// awaitFence keeps a site that returns from taking writes before it has looked. A store that is away does not stop a start.
func awaitFence(ctx context.Context, b *Broker) {
	if b.marker.Doubt() != nil && b.cfg.Get("store.copy.url") == "" {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, fenceAtStart)
	defer cancel()

	b.work.Go(func() {
		b.fence().Looked()
		cancel()
	})
	<-ctx.Done()
}

// awaitUpkeep holds back all that removes records or rows. A store that comes up after the broker
// may say that the site was replaced, and then they may exist nowhere else. It returns false if ctx ends first.
func (b *Broker) awaitUpkeep(ctx context.Context) bool {
	return b.witness.Wait(ctx) && b.fence().Await(ctx)
}

// whyClosed returns what says why the cluster takes no writes, or nil while it does. Each produce request asks that.
func (s *storage) whyClosed() func() error {
	fence := s.fence()

	return func() error {
		if s.uploads.View.Cuts().TakenBy != "" && fence.Refusal() == nil {
			return fmt.Errorf("this cluster takes no writes: %w", s.uploads.Err())
		}
		return fence.Refusal()
	}
}

// forClients is the metadata store as clients' requests see it: it takes no changes while the cluster is closed.
type forClients struct {
	metadata.Store
	b *Broker
}

// Commit implements metadata.Store.
func (s forClients) Commit(ctx context.Context, t metadata.Txn) (int64, error) {
	if why := s.whyRefused(ctx); why != nil {
		return 0, closedError{why}
	}
	return s.Store.Commit(ctx, t)
}

// whyRefused also goes by the shards. A broker that reaches no store learns of a handover only when their leaders close them.
func (s forClients) whyRefused(ctx context.Context) error {
	whyClosed := s.b.whyClosed()
	if why := whyClosed(); why != nil || !s.knowsClosedShard() {
		return why
	}

	ctx, cancel := context.WithTimeout(ctx, fenceAtStart)
	defer cancel()

	if _, err := s.b.fence().Read(ctx); err != nil {
		return fmt.Errorf("this site takes no writes: its shards have closed for a promotion, and its store does not say whether that still holds: %w", err)
	}
	return whyClosed()
}

// knowsClosedShard goes by the leaders' hints, and by this broker's replicas, since a leader of 0.3.0 does not say so.
func (s forClients) knowsClosedShard() bool {
	cluster := s.b.view.Cluster()
	for _, row := range cluster.Shards {
		if hint, _ := cluster.Leader(row.ID); hint.Closed {
			return true
		}
	}

	return s.b.replicas != nil && replicasClosedFor(s.b) != 0
}

// replicasClosedFor returns the highest token for which a replica of this broker has closed, or 0.
func replicasClosedFor(b *Broker) (token uint64) {
	for _, r := range b.replicas.All() {
		token = max(token, partition.ClosedFor(r.State()))
	}
	return token
}

// closedError has an error code on which administrators' tools show its text at once.
type closedError struct{ error }

func (closedError) Unwrap() error { return kerr.PolicyViolation }

// handOver closes a shard while a second site takes the cluster's place, and brings all of it into the store.
// If the promotion is cancelled, it opens the shard again.
func handOver(ctx context.Context, b *Broker, r *replica.Replica, term uint64) {
	fence := b.fence()
	var uploaded uint64 // the token for which this term has done all

	for pause := time.Duration(0); sleep.For(ctx, pause); {
		pause = sleep.UntilNext(handOverEvery)
		closedFor := partition.ClosedFor(r.State())
		wanted := fence.Stored().ClosesFor()

		var err error
		switch {
		case closedFor != wanted:
			err = closeShard(ctx, b, r)
		case closedFor != 0 && closedFor != uploaded:
			if err = b.uploadWhileClosed(ctx, r, term, closedFor); err == nil {
				uploaded = closedFor
			}
		}

		if err != nil && ctx.Err() == nil && !errors.Is(err, errRequestEnded) {
			r.Log.Warn("handing a shard over to the second site failed; will retry", "error", err)
			pause = handOverAgain
		}
	}
}

// closeShard closes or opens a shard, as the store says now. What this broker knows may be older than what the last leader knew.
func closeShard(ctx context.Context, b *Broker, r *replica.Replica) error {
	fence := b.fence()
	h, err := fence.Read(ctx)
	if err != nil || h.ClosesFor() == partition.ClosedFor(r.State()) {
		return err
	}

	// By then no broker begins the end of a transaction any more, and those that were begun are over.
	if h.Closes() {
		if !sleep.For(ctx, fence.Every()+transactionsEnd) || !awaitSchemas(ctx, b.station.Schemas(), r.Log) {
			return ctx.Err()
		}

		if fence.Stored().ClosesFor() != h.ClosesFor() { // The promotion was cancelled meanwhile.
			return nil
		}
	}

	_, err = r.Do(ctx, shard.ClassSystem, &partition.Close{Token: h.ClosesFor()})
	r.RenewHint()
	return err
}

// awaitSchemas waits for the registry's writes, since a promotion copies its entries once the shards have closed.
// It returns false if ctx ends first.
func awaitSchemas(ctx context.Context, schemas *schemalog.Log, log *slog.Logger) bool {
	if schemas.Writing() {
		log.Info("the shard closes once a schema has been stored")
	}

	for schemas.Writing() {
		if !sleep.For(ctx, handOverEvery) {
			return false
		}
	}
	return true
}

// errRequestEnded means that the store no longer has the request for which a shard has closed.
var errRequestEnded = errors.New("the request to close has ended")

// uploadWhileClosed is uploadShard for as long as the store asks for that. A backlog can take minutes, and a
// shard whose promotion has timed out must not stay closed for those.
func (s *storage) uploadWhileClosed(ctx context.Context, r *replica.Replica, term, token uint64) error {
	var watcher sync.WaitGroup
	defer watcher.Wait()

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	watcher.Go(func() {
		for sleep.For(ctx, handOverEvery) {
			if s.fence().Stored().ClosesFor() != token {
				cancel(errRequestEnded)
			}
		}
	})

	if err := s.uploadShard(ctx, r, term); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// uploadShard uploads all records of a closed shard, and then its snapshot.
func (s *storage) uploadShard(ctx context.Context, r *replica.Replica, term uint64) error {
	for r.State().Status().Hot > 0 {
		if sealer, ok := s.sealing.Sealer(r.ID); ok {
			if err := sealer.Roll(ctx); err != nil {
				return err
			}
		}
		if !sleep.For(ctx, handOverEvery) {
			return ctx.Err()
		}
	}

	return s.archiver.Now(ctx, archive.Shard{ID: r.ID, Term: term, Applied: r.State().Status().Index, Hold: r.Snapshots.Pin})
}
