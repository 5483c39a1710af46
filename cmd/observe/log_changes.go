package observe

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"thermocline/ingest/replica"
	"thermocline/metadata"
	"thermocline/wal/sleep"
)

// gatherFor is how long changes are gathered before they are told: shards change
// their leaders together.
const gatherFor = 200 * time.Millisecond

// changeLog remembers what has been logged.
type changeLog struct {
	self  metadata.BrokerID
	log   *slog.Logger
	alive map[metadata.BrokerID]bool
	leads []string
	lost  map[metadata.ShardID]bool // shards without a majority
}

func newChangeLog(self metadata.BrokerID, log *slog.Logger) *changeLog {
	return &changeLog{self: self, log: log, alive: map[metadata.BrokerID]bool{}, lost: map[metadata.ShardID]bool{}}
}

// LogChanges logs which brokers come and go, and what this one leads, until ctx ends.
func LogChanges(ctx context.Context, self metadata.BrokerID, view *metadata.View, replicas *replica.Replicas, log *slog.Logger) {
	n := newChangeLog(self, log)
	changes := view.Subscribe()
	defer changes.Close()
	for {
		select {
		case <-ctx.Done():
			return
		case <-changes.C:
		case <-replicas.LeadersChanged():
		}
		if !sleep.For(ctx, gatherFor) {
			return
		}
		changes.Take()
		n.tell(view.Cluster(), leading(replicas))
	}
}

func leading(replicas *replica.Replicas) []string {
	var leads []string
	for _, o := range replicas.All() {
		if o.Leadership().Ready {
			leads = append(leads, strconv.FormatUint(uint64(o.ID), 10))
		}
	}
	return leads
}

func (n *changeLog) tell(c *metadata.Cluster, leads []string) {
	for _, b := range c.Brokers {
		was, known := n.alive[b.ID]
		n.alive[b.ID] = b.Alive
		switch {
		case b.ID == n.self:
		case b.Alive && !was:
			n.log.Info("a broker has joined", "other", b.ID, "peer", b.PeerAddr)
		case !b.Alive && (was || !known):
			n.log.Warn("a broker is down: its lease has expired, or it was stopped", "other", b.ID, "peer", b.PeerAddr)
		}
	}
	for _, row := range c.Shards {
		why := lostMajority(c, row)
		if why != nil && !n.lost[row.ID] {
			n.log.Error("a shard has lost its majority and cannot elect a leader", "shard", row.ID, "error", why)
		}
		n.lost[row.ID] = why != nil
	}
	if !slices.Equal(leads, n.leads) {
		what := "this broker leads fewer shards"
		if slices.ContainsFunc(leads, func(id string) bool { return !slices.Contains(n.leads, id) }) {
			what = "this broker has become the shard's leader"
		}

		n.leads = leads
		n.log.Info(what, "shards", cmp.Or(strings.Join(leads, ","), "none"))
	}
}
