package replica

import (
	"context"
	"math"
	"slices"
	"time"

	"thermocline/metadata"
	"thermocline/wal/shard"
)

// leaveWithin bounds how long a replica that stops goes on answering, so that its leader
// can take it out of the in-sync set first: as long as the leader would else wait for it.
const leaveWithin = time.Second

// InSyncPolicy is ack.policy insync or strict.
type InSyncPolicy struct {
	// MaxLag is replica.lag.time.max.ms.
	MaxLag time.Duration
	// Record puts a record in force (shard.Config.Record).
	Record func(ctx context.Context, id metadata.ShardID, r shard.InSyncRecord) error
}

// options are those of one shard; nil without the policy.
func (p *InSyncPolicy) options(view *metadata.View, id metadata.ShardID) *shard.InSyncOptions {
	if p == nil {
		return nil
	}
	return &shard.InSyncOptions{
		LagTicks: max(ticksOf(p.MaxLag), 1),
		Binding:  func() bool { return view.Cluster().AcksInSync(id) },
		Leased:   func() bool { return view.Cluster().AcksLeased(id) },
		Absent:   func(replica shard.ReplicaID) bool { return view.Absent(metadata.ReplicaID(replica)) },
	}
}

// ticksOf rounds up.
func ticksOf(d time.Duration) int {
	return int(min(math.Ceil(float64(d)/float64(shard.DefaultTick)), math.MaxInt32))
}

// InSyncBrokers are the brokers of the in-sync set, in order; nil unless this replica leads, and knows them.
func (r *Replica) InSyncBrokers(row *metadata.Shard) (brokers []metadata.BrokerID) {
	if row == nil {
		return nil
	}

	followers, settled := r.KeepingUp()
	for _, m := range reportedInSync(r.InSync(), r.Leadership().Leader, followers, settled) {
		if b, ok := row.BrokerOf(metadata.ReplicaID(m)); ok {
			brokers = append(brokers, b)
		}
	}
	slices.Sort(brokers)
	return slices.Compact(brokers)
}

// reportedInSync goes by the followers that keep up where no set has been decided. Under ack.policy
// quorum none ever is. Under the others a new leader begins with all voters, however far behind they are.
func reportedInSync(set shard.InSync, leader shard.ReplicaID, followers []shard.ReplicaID, settled bool) []shard.ReplicaID {
	switch {
	case set.Recorded || len(set.Unrecorded) > 0:
		return set.Members
	case !settled:
		return nil
	}
	return append(slices.Clip(followers), leader)
}

// leave waits until the shard's leader tells of an in-sync set without this broker, which
// has signed off; unless there will be none, since too few others are in it.
func (r *Replica) leave(ctx context.Context, view *metadata.View, self metadata.BrokerID) {
	if r.Failed() != nil || r.Leadership().Ready || !view.Health().Healthy {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, leaveWithin)
	defer cancel()
	_ = view.WaitFor(ctx, func() bool { // else the leader finds out by itself
		c := view.Cluster()
		hint, _ := c.Leader(r.ID)
		staying := slices.DeleteFunc(slices.Clone(hint.InSync), func(b metadata.BrokerID) bool { return b == self || !c.Alive(b) })
		row := c.Shard(r.ID)
		return row == nil || !slices.Contains(hint.InSync, self) || len(staying) <= len(row.Replicas)/2
	})
}
