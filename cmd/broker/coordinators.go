package broker

import (
	"context"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/accord"
	"thermocline/ingest/coordinator"
	"thermocline/ingest/replica"
	"thermocline/ingest/txn"
	"thermocline/metadata"
	"thermocline/wal/transport"
)

// coordinators run the groups and the transactions of the slots that are led here.
type coordinators struct {
	groups       *coordinator.Groups
	transactions transactions
	// lines are how other brokers are asked.
	lines transport.Options
}

// transactions are coordinated here, and spoken of with other brokers: together that is
// what the protocol's handlers need (ingest.Transactions).
type transactions struct {
	*coordinator.Transactions
	*accord.Accord
	peers *accord.Peers
	relay *accord.Relay
}

// makeCoordinators makes them without slots. Other brokers are asked over lines.
func (b *Broker) makeCoordinators(lines transport.Options) {
	c := &b.coordinators
	c.lines = lines
	c.groups = coordinator.GroupsOf(b.view, b.settings, b.log)
	t := &c.transactions
	t.peers = accord.NewPeers(lines)
	t.relay = &accord.Relay{Direct: t.peers.Ask, Others: func() (others []metadata.ReplicaID) {
		for _, other := range b.view.Cluster().Brokers {
			if other.Alive && other.ID != b.id {
				others = append(others, other.Replica)
			}
		}
		return others
	}}
	t.Accord = accord.New(accord.Options{
		View: b.view, Store: b.store, Self: b.replica,
		Replica: func(id metadata.ShardID) (accord.Replica, bool) {
			r, ok := b.replicas.Get(id)
			return r, ok
		},
		Transactions: func(id string, call txn.Call) *kerr.Error { return t.Submit(id, call) },
		Groups:       c.groups.Submit, Ask: t.relay.Ask, Logger: b.log,
	})
	t.relay.Local = t.Hear
	b.makeMovers(t.relay)
	t.Transactions = coordinator.TransactionsOf(b.view, b.settings, t.Tell, b.log)
}

// run keeps them up to date until ctx ends.
func (c *coordinators) run(ctx context.Context, view *metadata.View, work *sync.WaitGroup) {
	work.Go(func() { c.groups.Follow(ctx, view) })
	work.Go(func() { c.transactions.Follow(ctx, view) })
	work.Go(func() { c.transactions.Run(ctx) })
}

// serve runs the coordinators of a shard's slots until ctx ends.
func (c *coordinators) serve(ctx context.Context, r *replica.Replica) {
	defer r.Subscribe(c.transactions.LeadersChanged)()
	c.groups.Add(r.ID, r)
	c.transactions.Add(r.ID, r)
	<-ctx.Done()
	c.transactions.Remove(r.ID)
	c.groups.Remove(r.ID)
}
