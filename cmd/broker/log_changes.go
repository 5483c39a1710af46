package broker

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"thermocline/metadata"
	"thermocline/wal/sleep"
)

// gatherFor is how long changes are gathered before they are told: shards change
// their leaders together.
const gatherFor = 200 * time.Millisecond

// changeLog tells in the log, by the brokers' numbers, who has come and gone, and what
// this broker leads.
type changeLog struct {
	b     *Broker
	alive map[metadata.BrokerID]bool
	leads []string
	lost  map[metadata.ShardID]bool // shards without a majority that were told of
}

func (n *changeLog) run(ctx context.Context) {
	changes := n.b.view.Subscribe()
	defer changes.Close()
	for {
		select {
		case <-ctx.Done():
			return
		case <-changes.C:
		case <-n.b.replicas.LeadersChanged():
		}
		if !sleep.For(ctx, gatherFor) {
			return
		}
		changes.Take()
		n.tell(n.b.view.Cluster(), n.leading())
	}
}

func (n *changeLog) leading() []string {
	var leads []string
	for _, o := range n.b.replicas.All() {
		if o.Leadership().Ready {
			leads = append(leads, strconv.FormatUint(uint64(o.ID), 10))
		}
	}
	return leads
}

func (n *changeLog) tell(c *metadata.Cluster, leads []string) {
	if n.alive == nil {
		n.alive, n.lost = map[metadata.BrokerID]bool{}, map[metadata.ShardID]bool{}
	}
	for _, b := range c.Brokers {
		was, known := n.alive[b.ID]
		n.alive[b.ID] = b.Alive
		switch {
		case b.ID == n.b.id:
		case b.Alive && !was:
			n.b.log.Info("another broker is here", "other", b.ID, "peer", b.PeerAddr)
		case !b.Alive && (was || !known):
			n.b.log.Warn("another broker is gone: its lease has lapsed, or it was stopped", "other", b.ID, "peer", b.PeerAddr)
		}
	}
	for _, row := range c.Shards {
		why := lostMajority(c, row)
		if why != nil && !n.lost[row.ID] {
			n.b.log.Error("a shard cannot be led any more", "shard", row.ID, "error", why)
		}
		n.lost[row.ID] = why != nil
	}
	if !slices.Equal(leads, n.leads) {
		n.leads = leads
		n.b.log.Info("this broker leads", "shards", cmp.Or(strings.Join(leads, ","), "none"))
	}
}
