package replica

import (
	"context"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/controller"
)

// balanceEvery is the pause between looks at where shards are led.
const balanceEvery = 2 * time.Second

// BringLeadersHome hands over the shards that this broker leads and another
// one is the home of, once that one has been there for a while, but for those that are to stay.
// It returns when ctx ends.
func (s *Replicas) BringLeadersHome(ctx context.Context, stays func(metadata.ShardID) bool) {
	balancer := controller.NewBalancer()
	tick := time.NewTicker(balanceEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			for _, m := range balancer.Next(s.o.View.Cluster(), now) {
				if r, ok := s.Get(m.Shard); ok && m.From == s.o.Broker && !stays(m.Shard) {
					r.HandTo(s.o.View.Cluster().Shard(m.Shard), m.To)
				}
			}
		}
	}
}
