package broker

import (
	"context"
	"time"

	"thermocline/ingest/replica"
	"thermocline/metadata"
	"thermocline/metadata/controller"
)

// balanceEvery is the pause between looks at where shards are led.
const balanceEvery = 2 * time.Second

// bringLeadersHome hands over the shards that this broker leads and another
// one is the home of, once that one has been there for a while, but for those that are to stay.
func bringLeadersHome(ctx context.Context, self metadata.BrokerID, view *metadata.View, replicas *replica.Replicas, stays func(metadata.ShardID) bool) {
	balancer := controller.NewBalancer()
	tick := time.NewTicker(balanceEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			for _, m := range balancer.Next(view.Cluster(), now) {
				if r, ok := replicas.Get(m.Shard); ok && m.From == self && !stays(m.Shard) {
					r.HandTo(view.Cluster().Shard(m.Shard), m.To)
				}
			}
		}
	}
}
