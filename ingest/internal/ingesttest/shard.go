package ingesttest

import (
	"context"
	"io"
	"net"
	"testing"
	"time"

	"thermocline/ingest/internal/backend"
	"thermocline/ingest/partition"
	"thermocline/ingest/wire/wiretest"
	"thermocline/metadata"
	"thermocline/wal"
	"thermocline/wal/shard"
	"thermocline/wal/transport"
	"thermocline/wal/vfs"
)

// RealReplica is one replica of shard 1 as a broker has it: runner, state, log
// and transport, over a file system in memory.
type RealReplica struct {
	*shard.Runner
	fs     *vfs.Mem
	Set    *partition.Set
	writer *wal.Writer
	peers  *transport.Transport
	bufs   *shard.Buffers
	// ready is closed once there is a runner for what comes over the transport.
	ready chan struct{}
}

// State implements backend.Replica.
func (r *RealReplica) State() *partition.Set { return r.Set }

// Follows implements backend.Replica.
func (r *RealReplica) Follows(metadata.ReplicaID) bool { return r.Leadership().Ready }

// Receive implements transport.Handler.
func (r *RealReplica) Receive(in *transport.Inbound) {
	<-r.ready
	r.Runner.Receive(in)
}

// ReceiveSnapshot implements transport.Handler.
func (r *RealReplica) ReceiveSnapshot(in *transport.Inbound, from io.Reader) error {
	<-r.ready
	return r.Snapshots.Receive(in, from)
}

// Unreachable implements transport.Handler.
func (r *RealReplica) Unreachable(_ uint32, to uint64) {
	<-r.ready
	r.Runner.Unreachable(shard.ReplicaID(to))
}

// SnapshotSent implements transport.Handler.
func (r *RealReplica) SnapshotSent(_ uint32, to uint64, err error) {
	<-r.ready
	r.Runner.SnapshotSent(shard.ReplicaID(to), err)
}

// RealShard has the replicas of one shard, with loopback between them; the
// server under test has the one that leads.
type RealShard struct {
	t      testing.TB
	All    []*RealReplica
	Leader *RealReplica
}

// Replica implements backend.Replicas.
func (r *RealShard) Replica(metadata.ShardID) (backend.Replica, bool) { return r.Leader, true }

// realTail is the tail cache of a replica: what a warm one holds.
const realTail = 8 << 20

// StartShard starts n replicas, each with a log of one file of fileBytes
// that is written ahead, and waits until one leads.
func StartShard(t testing.TB, n int, fileBytes int64) *RealShard {
	t.Helper()
	rs := &RealShard{t: t}
	var listeners []net.Listener
	var voters []shard.ReplicaID
	for i := range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		listeners = append(listeners, l)
		voters = append(voters, shard.ReplicaID(i+1))
	}

	members := func(replica uint64) (transport.Member, bool) {
		return transport.Member{Addr: listeners[replica-1].Addr().String()}, true
	}
	for i, l := range listeners {
		rs.All = append(rs.All, rs.open(l, members, voters[i], fileBytes))
	}
	rs.Filled(1)

	for i, r := range rs.All {
		rs.start(r, voters[i], voters)
	}
	t.Cleanup(rs.close)

	wiretest.Eventually(t, "a replica leads", func() bool {
		for _, r := range rs.All {
			if r.Leadership().Ready {
				rs.Leader = r
			}
		}
		return rs.Leader != nil
	})
	return rs
}

// Filled waits until each log has had n files written ahead.
func (rs *RealShard) Filled(n int64) {
	for _, r := range rs.All {
		wiretest.Eventually(rs.t, "a file of the log is written ahead", func() bool { return r.writer.Stats().Filled >= n })
	}
}

func (rs *RealShard) open(l net.Listener, members transport.Members, id shard.ReplicaID, fileBytes int64) *RealReplica {
	r := &RealReplica{
		fs:    vfs.NewMem(uint64(id)).AllocateEagerly(),
		Set:   partition.NewSet(partition.Options{Shard: 1}),
		bufs:  shard.NewBuffers(realTail+16<<20, false),
		ready: make(chan struct{}),
	}

	log, _, err := wal.Open(r.fs, "wal", wal.Options{FileBytes: fileBytes, MaxBytes: 16 * fileBytes, FillPerSecond: 1 << 40})
	if err != nil {
		rs.t.Fatal(err)
	}
	r.writer = wal.NewWriter(log)

	r.peers, err = transport.New(transport.Options{ClusterID: "c", Replica: uint64(id), Listener: l, Members: members,
		Secrets: [][]byte{[]byte("secret")}, Handler: r, Buffers: r.bufs})
	if err != nil {
		rs.t.Fatal(err)
	}
	return r
}

func (rs *RealShard) start(r *RealReplica, id shard.ReplicaID, voters []shard.ReplicaID) {
	var err error
	r.Runner, err = shard.NewRunner(shard.Config{
		Core: shard.Options{
			Shard: 1, ID: id, CacheBytes: realTail, StateMachine: r.Set, CheckPayload: partition.CheckPayload, Buffers: r.bufs,
		},
		Log: r.writer, FS: r.fs, Dir: "wal", Voters: voters,
		First: shard.EmptyFirst(partition.NewSet(partition.Options{Shard: 1})),
		Send:  r.peers.Send,
	})
	if err != nil {
		rs.t.Fatal(err)
	}
	close(r.ready)
}

func (rs *RealShard) close() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for _, r := range rs.All {
		if err := r.Close(ctx); err != nil {
			rs.t.Error(err)
		}
	}

	for _, r := range rs.All {
		if err := r.peers.Close(); err != nil {
			rs.t.Error(err)
		}
		if err := r.writer.Close(); err != nil {
			rs.t.Error(err)
		}
	}
}

// Level waits until every replica has applied what the leader has.
func (rs *RealShard) Level() {
	applied := func(r *RealReplica) uint64 {
		st, err := r.Status(context.Background())
		if err != nil {
			rs.t.Fatal(err)
		}
		return st.Applied
	}

	wiretest.Eventually(rs.t, "the replicas have caught up", func() bool {
		for _, r := range rs.All {
			if applied(r) != applied(rs.Leader) {
				return false
			}
		}
		return true
	})
}

// Command proposes one command to the leader and waits for its outcome.
func (rs *RealShard) Command(cmd any) {
	rs.t.Helper()
	if _, err := shard.DoOne(rs.t.Context(), rs.Leader, shard.ClassClient, 0, cmd); err != nil {
		rs.t.Fatal(err)
	}
}
