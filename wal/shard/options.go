package shard

import (
	"io"
	"log/slog"

	"thermocline/wal"
)

// PayloadMaxBytes closes a payload under construction; one command may be larger.
const PayloadMaxBytes = 1 << 20

// Options configures a Core. Zero values take the defaults named.
type Options struct {
	Shard wal.ShardID
	ID    ReplicaID
	// Home, if not 0, is the replica that is to lead the shard when nobody does:
	// it has a head start in the first election after a start (raftClock). It
	// counts at a start alone, and may be this replica.
	Home ReplicaID
	// Planned tells whether the metadata names a replica as one of this shard's, now
	// or soon: messages of others are refused, unless the configuration names them.
	// Nil means that every sender is one.
	Planned func(ReplicaID) bool
	// Publish, if not nil, is called with each change of who leads and with the
	// reason why the replica is out of service (or nil), before the state machine or
	// any waiter hears of it: whoever is woken by them and looks, sees it.
	Publish func(Leadership, error)
	// LogBytes is the log's budget, of which SetLoad and other replicas tell the
	// used share: a command that is larger than an ordinary payload and finds no
	// room there is refused before Raft sees it. 0 means no bound.
	LogBytes int64
	// ElectionTicks and HeartbeatTicks count calls of Tick. With a tick of
	// 50 ms the defaults are 12 (600 ms) and 2 (100 ms).
	ElectionTicks, HeartbeatTicks int
	// UncommittedBytes and UncommittedEntries stop the leader's intake: Raft's
	// own limits see only descriptors. Defaults 32 MiB and 4,096.
	UncommittedBytes, UncommittedEntries int
	// CacheBytes is the tail cache's budget (64 MiB); CacheTicks its age limit
	// (0: none).
	CacheBytes int
	CacheTicks uint64
	// SendPinBytes bounds the payload bytes that peers' sends keep in memory (32 MiB).
	SendPinBytes int
	// PayloadBytes closes a payload under construction (PayloadMaxBytes).
	PayloadBytes int
	// SnapshotFreesFactor and SnapshotMinBytes decide when a snapshot pays:
	// when it frees factor times its size (8) and at least that many bytes (1 MiB).
	SnapshotFreesFactor int
	SnapshotMinBytes    int64
	// InSync, if not nil, makes acknowledgements wait for an in-sync set, beyond Raft's
	// majority.
	InSync *InSyncOptions
	// RaftUncommittedBytes bounds the uncommitted descriptors inside Raft
	// (no limit by default); tests make it small, so that proposals are dropped.
	RaftUncommittedBytes uint64
	// NoFastPath gives every entry to the Raft library at once (node).
	NoFastPath bool

	StateMachine StateMachine
	// CheckPayload, if not nil, checks what is inside a follower's payload
	// (each batch's CRC) before it is appended.
	CheckPayload func(payload []byte) error
	// ReadPayload reads a payload back from the log: for senders and readers,
	// on their goroutines.
	ReadPayload func(index, term uint64) ([]byte, error)
	// OpenSnapshot opens a snapshot file: its metadata, and its state to read.
	// The one seam that the core calls and waits for: at a start and after a
	// received snapshot.
	OpenSnapshot func(file string) (SnapshotMeta, io.ReadCloser, error)
	Buffers      *Buffers
	Recovered    *wal.RecoveredShard
	Logger       *slog.Logger
	Stats        *Stats
}

func (o *Options) defaults() {
	def := func(p *int, v int) {
		if *p == 0 {
			*p = v
		}
	}
	def(&o.ElectionTicks, 12)
	def(&o.HeartbeatTicks, 2)
	def(&o.UncommittedBytes, 32<<20)
	def(&o.UncommittedEntries, 4096)
	def(&o.CacheBytes, 64<<20)
	def(&o.SendPinBytes, 32<<20)
	def(&o.PayloadBytes, PayloadMaxBytes)
	def(&o.SnapshotFreesFactor, 8)
	if o.InSync != nil {
		o.InSync = new(*o.InSync)
		def(&o.InSync.SilentTicks, silentTicks)
		def(&o.InSync.LagTicks, lagTicks)
		def(&o.InSync.LeaseTicks, 90)
	}
	if o.SnapshotMinBytes == 0 {
		o.SnapshotMinBytes = 1 << 20
	}
	if o.Buffers == nil {
		o.Buffers = NewBuffers(o.CacheBytes+16<<20, false)
	}
	if o.Stats == nil {
		o.Stats = &Stats{}
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
}
