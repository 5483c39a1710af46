package cluster

import (
	"context"
	"log/slog"
	"sync"
	"testing"

	"thermocline/ingest/partition"
	"thermocline/ingest/replica"
	"thermocline/metadata"
	"thermocline/metadata/memory"
	"thermocline/wal"
	"thermocline/wal/shard"
	"thermocline/wal/transport"
	"thermocline/wal/vfs"
)

func TestALeaderWithoutALeaseIsListedDuringAnOutage(t *testing.T) {
	ctx, store := t.Context(), memory.New()
	leader := metadata.Replica{ID: 2, Broker: 2}

	registration, err := metadata.Register(ctx, store, metadata.RegisterOptions{Broker: metadata.Broker{ID: leader.Broker, Replica: leader.ID}})
	must(t, err)
	must(t, registration.Close(ctx))

	row := metadata.Shard{ID: 7, Home: leader.Broker, Replicas: []metadata.Replica{leader}}
	_, err = metadata.CreateShards(ctx, store, metadata.Guard{Key: "none"}, []metadata.Shard{row})
	must(t, err)

	view, err := metadata.OpenView(ctx, store, metadata.ViewOptions{})
	must(t, err)
	t.Cleanup(view.Close)

	store.SetUnavailable(true)
	must(t, view.WaitFor(ctx, func() bool { return !view.Health().Healthy }))

	// A broker always lists itself. So another is asked, with the leader's replica in place of a follower.
	c := New(Options{Self: 1, View: view, Replicas: startLeader(t, view, leader)})
	if found := c.Brokers(); len(found) != 1 || found[0].ID != leader.Broker {
		t.Errorf("expected broker %d, found %+v", leader.Broker, found)
	}
}

// startLeader runs a shard's only replica, and returns once it leads.
func startLeader(t *testing.T, view *metadata.View, at metadata.Replica) *replica.Replicas {
	t.Helper()
	disk := vfs.NewMem(1)
	log, _, err := wal.Open(disk, "wal", wal.Options{FileBytes: 1 << 20, MaxBytes: 16 << 20})
	must(t, err)
	writer := wal.NewWriter(log)

	leads := make(chan struct{})
	announce := sync.OnceFunc(func() { close(leads) })
	replicas := replica.New(replica.Options{
		Broker: at.Broker, Replica: at.ID, View: view, Log: writer, FS: disk, Dir: "wal",
		Send: func(*transport.Message) {}, Buffers: shard.NewBuffers(1<<20, false), Logger: slog.New(slog.DiscardHandler),
		First: func(_ context.Context, id metadata.ShardID) (shard.First, error) {
			return shard.EmptyFirst(partition.NewSet(partition.Options{Shard: uint32(id)})), nil
		},
		Duties: []replica.Duty{func(context.Context, *replica.Replica, uint64) { announce() }},
	})

	var running sync.WaitGroup
	running.Go(func() { replicas.Run(t.Context()) })
	t.Cleanup(func() {
		running.Wait()
		replicas.Close(context.Background())
		must(t, writer.Close())
	})

	<-leads
	return replicas
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
