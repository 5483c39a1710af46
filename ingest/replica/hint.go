package replica

import (
	"context"
	"errors"
	"slices"
	"time"

	"thermocline/ingest/partition"
	"thermocline/metadata"
)

// hintAgain is the pause after a hint that could not be written.
const hintAgain = time.Second

// Hint is the duty to tell the metadata store who leads and who is in sync, for the other
// brokers and for the balancer. It goes on until the store's own row says
// so, and sees to it that it stays: the store may be away for as long as a term lasts,
// or lose the row when it is restored from a backup.
func Hint(view *metadata.View, store metadata.Store, self metadata.BrokerID) Duty {
	return func(ctx context.Context, r *Replica, term uint64) {
		rows := view.Subscribe()
		defer rows.Close()
		changed, stop := changes(r)
		defer stop()
		mine := metadata.LeaderHint{Shard: r.ID, Broker: self, Term: term}
		former, _ := view.Cluster().Leader(r.ID)
		mine.InSync = inheritedInSync(former.InSync, self)
		for {
			var again <-chan time.Time
			rows.Take()
			if now := r.InSyncBrokers(view.Cluster().Shard(r.ID)); now != nil {
				if mine.InSync != nil && !slices.Equal(now, mine.InSync) {
					r.Log.Info("the in-sync set has changed", "brokers", now, "before", mine.InSync)
				}
				mine.InSync = now
			}
			mine.Closed = partition.ClosedFor(r.State()) != 0
			if !view.StoredLeader(r.ID).Equal(mine) {
				err := metadata.WriteHint(ctx, store, mine)
				if err != nil && !errors.Is(err, metadata.ErrFenced) && ctx.Err() == nil {
					r.Log.Debug("writing a leader hint failed; will retry", "error", err)
					again = time.After(hintAgain)
				}
			}
			select {
			case <-ctx.Done():
				return
			case <-rows.C:
			case <-changed:
			case <-r.hintOutdated:
			case <-again:
			}
		}
	}
}

// RenewHint has the leader write its hint again, since the shard has closed or opened. It does not block.
func (r *Replica) RenewHint() {
	select {
	case r.hintOutdated <- struct{}{}:
	default:
	}
}

// inheritedInSync stands in until a new leader knows who is in sync. Without any set, all replicas would pass for that.
func inheritedInSync(former []metadata.BrokerID, self metadata.BrokerID) []metadata.BrokerID {
	if former == nil {
		return nil
	}

	brokers := append(slices.Clone(former), self)
	slices.Sort(brokers)
	return slices.Compact(brokers)
}

// Hints says what Hint would write for the shards that are led here. It does not block.
func (s *Replicas) Hints() (hints []metadata.LeaderHint) {
	c := s.o.View.Cluster()
	for _, r := range s.All() {
		l := r.Leadership()
		if !l.Ready {
			continue
		}

		hint := metadata.LeaderHint{Shard: r.ID, Broker: s.o.Broker, Term: l.Term, InSync: r.InSyncBrokers(c.Shard(r.ID))}
		hint.Closed = partition.ClosedFor(r.State()) != 0
		if former, _ := c.Leader(r.ID); hint.InSync == nil {
			hint.InSync = inheritedInSync(former.InSync, s.o.Broker)
		}
		hints = append(hints, hint)
	}
	return hints
}
