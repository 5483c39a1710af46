package replica

import (
	"context"
	"math/rand/v2"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/controller"
	"thermocline/wal/shard"
	"thermocline/wal/sleep"
)

// balanceEvery is the pause between looks at where shards are led.
const balanceEvery = 2 * time.Second

// BringLeadersHome hands over the shards that this broker leads and another
// one is the home of, once that one has been there for a while, but for those that are to stay.
// It returns when ctx ends.
func (s *Replicas) BringLeadersHome(ctx context.Context, stays func(metadata.ShardID) bool) {
	balancer := controller.NewBalancer()
	tick := sleep.NewTicker(balanceEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			for _, m := range balancer.Next(s.o.View.Cluster(), now) {
				// The next leader would have to wait for a lease to run out.
				if r, ok := s.Get(m.Shard); ok && m.From == s.o.Broker && !stays(m.Shard) && len(r.InSync().Unrecorded) == 0 {
					r.HandTo(s.o.View.Cluster().Shard(m.Shard), m.To)
				}
			}
		}
	}
}

// HandAllTo hands each shard that is led here to any one of these replicas that keeps up.
func (s *Replicas) HandAllTo(heirs []metadata.ReplicaID) {
	for _, r := range s.Led() {
		for _, i := range rand.Perm(len(heirs)) {
			if r.Follows(heirs[i]) {
				r.TransferLeader(shard.ReplicaID(heirs[i]))
				break
			}
		}
	}
}

// inheritances counts the shards that a stopping broker has given to each other one. If each shard chose
// by itself, all would choose the same, whose link would then carry twice its load.
type inheritances map[shard.ReplicaID]int

// next chooses the follower in sync that has got the fewest shards so far. It returns 0 if there is none.
func (given inheritances) next(followers []shard.ReplicaID, inSync func(shard.ReplicaID) bool) (heir shard.ReplicaID) {
	for _, id := range followers {
		if inSync(id) && (heir == 0 || given[id] < given[heir]) {
			heir = id
		}
	}

	given[heir]++
	return heir
}
