package upkeep

import (
	"context"
	"sync"
	"time"

	"thermocline/ingest/partition"
	"thermocline/ingest/replica"
	"thermocline/tiering"
	"thermocline/wal/shard"
)

// Collect deletes what the shard's commits have left in the store, while it is led
// here.
func (u *Upkeep) Collect(ctx context.Context, r *replica.Replica, _ uint64) {
	if !u.o.Ready(ctx) {
		return
	}
	if u.o.Full != nil {
		var freeing sync.WaitGroup
		freeing.Go(func() { u.freeWhenFull(ctx, r) })
		defer freeing.Wait()
	}
	tiering.Collect(ctx, tiering.CollectOptions{
		Cluster: u.o.View.Cluster().Info.ID, Store: u.o.Store, Queue: garbage{r, u},
		Snapshot:    func() uint64 { return u.o.View.Cuts().Shards[r.ID].Kept },
		AskSnapshot: func(index uint64) { u.o.AskSnapshot(r.ID, index) },
		Grace:       func() time.Duration { return u.o.DeleteDelay },
		Stats:       &u.Stats.Collect, Logger: r.Log, Now: time.Now,
	})
}

// garbage is a shard's queue of objects to be deleted.
type garbage struct {
	*replica.Replica
	u *Upkeep
}

// Garbage implements tiering.GarbageQueue.
func (g garbage) Garbage() []tiering.Garbage {
	list := g.State().Garbage()
	out := make([]tiering.Garbage, len(list))
	e, erasing := g.u.eraser(g.ID)
	for i, m := range list {
		out[i] = tiering.Garbage{Index: m.Index, Age: time.Duration(m.AgeMilli) * time.Millisecond, Names: m.Names}
		if erasing {
			out[i].Age = max(out[i].Age, e.GarbageAge(m.Index))
		}
	}
	return out
}

// Collected implements tiering.GarbageQueue.
func (g garbage) Collected(ctx context.Context, upTo uint64, spared []uint64) error {
	_, err := g.Do(ctx, shard.ClassSystem, &partition.Collected{UpTo: upTo, Spared: spared})
	return err
}
