package broker

import (
	"context"
	"errors"
	"time"

	"thermocline/ingest/accord"
	"thermocline/ingest/archive"
	"thermocline/ingest/move"
	"thermocline/ingest/replica"
	"thermocline/ingest/survivor"
	"thermocline/metadata/controller"
	"thermocline/metadata/settings"
	"thermocline/tiering"
	"thermocline/wal/shard"
)

// wishes are what the settings in force say of where work goes.
func (b *Broker) wishes() controller.Wishes {
	w := controller.WishesOf(b.settings.Values())
	w.NoSharedStore = b.ownStore()
	return w
}

// movers is what the moves of a broker's shards have in common.
type movers struct {
	exchange move.Exchange
	pace     move.Pace
	stats    move.Stats
}

// makeMovers has questions about moves take the ways of those about transactions.
func (b *Broker) makeMovers(relay *accord.Relay) {
	b.movers.pace.Share = func() float64 { return min(b.settings.Values().Millis(settings.BalancePause).Minutes(), 1) }
	b.movers.exchange = move.Exchange{Self: b.id, Cluster: b.view.Cluster, Send: relay.Ask, Learn: func(n *move.Notice) {
		b.newest.Anticipate(n.Manifest)
		b.view.Anticipate(n.Partitions)
	}}
}

// moves is the duty to take part in moves of partitions and coordinator slots.
func (b *Broker) moves(ctx context.Context, r *replica.Replica, term uint64) {
	if b.ownStore() {
		return
	}
	m := move.New(move.Options{
		ID: r.ID, Term: term, Shard: moving{r, b, term}, View: b.view, Store: b.store, Stored: b.newest.State,
		Peers: &b.movers.exchange, Pace: &b.movers.pace, Stats: &b.movers.stats, Retire: survivor.RetireProducers, Pause: r.PauseClients,
		Intend: move.Intents{Store: b.uploads, Cluster: b.view.Cluster().Info.ID}.Write, Now: time.Now, Logger: r.Log,
	})
	changes := b.view.Subscribe()
	defer changes.Close()
	defer b.movers.exchange.Serve(m)()
	m.Run(ctx, changes, b.settings.Values().Millis("log.retention.check.interval.ms"))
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
	return shard.Confirm(ctx, m.ReadIndex)
}

func (m moving) Seal(ctx context.Context) error {
	sealer, ok := m.b.sealing.Sealer(m.ID)
	if !ok {
		return tiering.ErrStopped
	}
	return sealer.Roll(ctx)
}

func (m moving) Archive(ctx context.Context) error {
	if !m.b.view.Health().Healthy {
		return errors.New("the metadata store is unavailable: a snapshot cannot be registered")
	}
	if !m.b.marker.Wait(ctx) {
		return context.Cause(ctx)
	}
	return m.b.archiver.Now(ctx, archive.Shard{ID: m.ID, Term: m.term, Applied: m.State().Status().Index, Hold: m.Snapshots.Pin})
}
