package replica

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/metadata/memory"
	"thermocline/wal"
	"thermocline/wal/shard"
	"thermocline/wal/transport"
	"thermocline/wal/vfs"
)

// startFirstOf runs broker 1's replica of shard 7. What it sends to the others is lost.
func startFirstOf(t *testing.T, brokers metadata.BrokerID) *Replicas {
	t.Helper()
	store, row := memory.New(), metadata.Shard{ID: 7, Home: 1}
	for id := range brokers {
		row.Replicas = append(row.Replicas, metadata.Replica{ID: metadata.ReplicaID(id + 1), Broker: id + 1})
	}
	if _, err := metadata.CreateShards(t.Context(), store, metadata.Guard{Key: "none"}, []metadata.Shard{row}); err != nil {
		t.Fatal(err)
	}

	view, err := metadata.OpenView(t.Context(), store, metadata.ViewOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(view.Close)

	disk := vfs.NewMem(1)
	log, _, err := wal.Open(disk, "wal", wal.Options{FileBytes: 1 << 20, MaxBytes: 16 << 20})
	if err != nil {
		t.Fatal(err)
	}

	s := New(Options{
		Broker: 1, Replica: 1, View: view, Store: store, Log: wal.NewWriter(log), FS: disk, Dir: "wal",
		Send: func(*transport.Message) {}, Buffers: shard.NewBuffers(1<<20, false), Logger: slog.New(slog.DiscardHandler),
		First: func(context.Context, metadata.ShardID) (shard.First, error) {
			return shard.EmptyFirst(partition.NewSet(partition.Options{Shard: 7})), nil
		},
	})
	t.Cleanup(func() {
		s.Close(context.Background())
		if err := s.o.Log.Close(); err != nil {
			t.Fatal(err)
		}
	})

	if err := s.start(t.Context(), &row); err != nil {
		t.Fatal(err)
	}
	<-time.After(time.Minute)
	return s
}

func TestALeaderThatHasHeardOfItselfStillTellsTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startFirstOf(t, 1)
		hints := s.Hints()
		if len(hints) != 1 {
			t.Fatalf("expected one shard that is led here, found %+v", hints)
		}

		// A new view keeps what it hears, as one does right after an outage.
		view, err := metadata.OpenView(t.Context(), s.o.Store, metadata.ViewOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer view.Close()

		view.NoteLeaders(hints)
		go Hint(view, s.o.Store, 1)(t.Context(), s.All()[0], hints[0].Term)
		synctest.Wait()

		if found := view.StoredLeader(7); !found.Equal(hints[0]) {
			t.Errorf("expected %+v in the store, found %+v", hints[0], found)
		}
	})
}

func TestAFollowerDoesNotSayThatItLeads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startFirstOf(t, 3)
		from, to, term := uint64(2), uint64(1), uint64(5)
		heartbeat := &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: &from, To: &to, Term: &term}
		s.Receive(&transport.Inbound{Shard: 7, From: from, To: to, Raft: heartbeat})
		synctest.Wait()

		if l := s.All()[0].Leadership(); l.Leader != 2 {
			t.Fatalf("expected that it follows replica 2, found %+v", l)
		}
		if found := s.Hints(); len(found) > 0 {
			t.Errorf("expected no hint, found %+v", found)
		}
	})
}
