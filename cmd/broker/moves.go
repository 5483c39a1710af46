package broker

import (
	"context"
	"sync"
	"time"

	"thermocline/ingest/archive"
	"thermocline/ingest/move"
	"thermocline/ingest/replica"
	"thermocline/metadata"
	"thermocline/metadata/controller"
	"thermocline/tiering"
	"thermocline/wal/shard"
)

// wishes are what the settings in force say of where work goes.
func (b *Broker) wishes() controller.Wishes {
	w := controller.WishesOf(b.settings.Values())
	if b.ownStore() {
		w.Movable = nil
	}
	return w
}

// moves is the duty to take part in moves of partitions and coordinator slots.
func (b *Broker) moves(ctx context.Context, r *replica.Replica, term uint64) {
	if b.ownStore() {
		return
	}
	m := move.New(move.Options{
		ID: r.ID, Shard: moving{r, b, term}, View: b.view, Store: b.store, Stored: b.newest.State,
		Movable: func(t *metadata.Topic) bool { return b.wishes().Movable(t) }, Now: time.Now, Logger: r.Log,
	})
	changes := b.view.Subscribe()
	defer changes.Close()
	var loans sync.WaitGroup
	loans.Go(func() { m.ReleaseEvery(ctx, b.settings.Values().Millis("log.retention.check.interval.ms")) })
	m.Run(ctx, changes)
	loans.Wait()
}

// moving is a shard in one term, as moves see it (move.Shard).
type moving struct {
	*replica.Replica
	b    *Broker
	term uint64
}

func (m moving) Commit(ctx context.Context, command any) (any, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return m.Do(ctx, shard.ClassSystem, command)
}

func (m moving) Confirm(ctx context.Context) error {
	done := make(chan error, 1)
	m.ReadIndex(func(err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (m moving) Seal(ctx context.Context) error {
	sealer, ok := m.b.sealing.Sealer(m.ID)
	if !ok {
		return tiering.ErrStopped
	}
	return sealer.Roll(ctx)
}

func (m moving) Archive(ctx context.Context) error {
	if !m.b.marker.Wait(ctx) {
		return context.Cause(ctx)
	}
	return m.b.archiver.Now(ctx, archive.Shard{ID: m.ID, Term: m.term, Applied: m.State().Status().Index, Hold: m.PinSnapshot})
}
