package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/wal/shard"
)

// Replica is this broker's replica of one shard: its runner, whose methods it has,
// its partitions, and the goroutines of what works for it.
type Replica struct {
	*shard.Runner
	// ID is the shard's.
	ID metadata.ShardID
	// Log names the shard in each line.
	Log *slog.Logger

	set    *partition.Set
	cancel context.CancelFunc
	work   sync.WaitGroup
	// leaderChanges counts changes of leader that the replica has seen.
	leaderChanges atomic.Int64
	// hintOutdated wakes the duty Hint.
	hintOutdated chan struct{}
}

// State is the shard's partitions.
func (r *Replica) State() *partition.Set { return r.set }

// LeaderChanges counts the changes of leader that the replica has seen.
func (r *Replica) LeaderChanges() int64 { return r.leaderChanges.Load() }

// Propose hands a proposal to the shard. Of a replica that is out of service it
// tells what has happened, and so what to do.
func (r *Replica) Propose(p *shard.Proposal) error {
	err := r.Runner.Propose(p)
	if errors.Is(err, shard.ErrStopped) {
		return cmp.Or(r.Failed(), err)
	}
	return err
}

// Failed is why the replica is out of service, or nil.
func (r *Replica) Failed() error {
	why := r.Runner.Failed()
	if why == nil || errors.Is(why, shard.ErrStopped) {
		return why
	}
	return fmt.Errorf("%w: %w", shard.ErrStopped, why)
}

// Do proposes one command, and returns its result once it is acknowledged.
func (r *Replica) Do(ctx context.Context, class shard.Class, command any) (any, error) {
	return shard.DoOne(ctx, r, class, r.set.Size(command), command)
}

// DoAll proposes system commands as one unit, and waits for every outcome. That a
// partition to be made is there, or one to be deleted is not, is no error.
func (r *Replica) DoAll(ctx context.Context, commands []any) error {
	size := 0
	for _, c := range commands {
		size += r.set.Size(c)
	}
	outcomes, err := shard.Do(ctx, r, &shard.Proposal{Commands: commands, Bytes: size, Acks: shard.AcksAll, Class: shard.ClassSystem})
	for _, out := range outcomes {
		if out.Err != nil && !errors.Is(out.Err, partition.ErrPartitionExists) && !errors.Is(out.Err, partition.ErrUnknownPartition) {
			return out.Err
		}
	}
	return err
}

// HandTo hands leadership to a broker's replica, if this one leads.
func (r *Replica) HandTo(row *metadata.Shard, to metadata.BrokerID) {
	if !r.Leadership().Ready || row == nil {
		return
	}
	// Intake stops while a hand-over is tried: not for one that is known to be behind.
	inSync := r.InSyncBrokers(row)
	if m, ok := row.On(to); ok && (inSync == nil || slices.Contains(inSync, to)) {
		r.TransferLeader(shard.ReplicaID(m.ID))
	}
}

// Follows tells whether another replica keeps up with this one, which leads. Consumers are sent to
// such a one only: from one that is cut off they would not hear of new records.
func (r *Replica) Follows(other metadata.ReplicaID) bool {
	followers, _ := r.KeepingUp()
	return slices.Contains(followers, shard.ReplicaID(other)) && r.mayBeInSync(shard.ReplicaID(other))
}

// mayBeInSync is false if this replica keeps an in-sync set, and the other one is not in it.
func (r *Replica) mayBeInSync(other shard.ReplicaID) bool {
	members := r.InSync().Members
	return members == nil || slices.Contains(members, other)
}

// countLeaders counts changes of leader until the runner ends, and tells of each
// change of leadership.
func (r *Replica) countLeaders(led chan<- struct{}) {
	last := shard.ReplicaID(0) // the shard's goroutine alone uses it
	r.Subscribe(func(l shard.Leadership) {
		select {
		case led <- struct{}{}:
		default:
		}
		if l.Leader != 0 && l.Leader != last {
			last = l.Leader
			r.leaderChanges.Add(1)
		}
	})
}

// close stops a replica: what works for it first, then the runner, once it neither leads
// nor is waited for. heir, unless 0, is the first choice for the next leader.
func (r *Replica) close(ctx context.Context, o *Options, heir shard.ReplicaID) {
	r.cancel()
	r.work.Wait()
	if heir != 0 {
		r.TransferLeader(heir)
	}
	r.HandOver(ctx)
	if o.InSync != nil {
		r.leave(ctx, o.View, o.Broker)
	}
	r.Stop()
}
