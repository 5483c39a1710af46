package shard

import (
	"context"
	"slices"
	"sync/atomic"

	"thermocline/wal"
)

// Status is a replica as inspect shows it.
type Status struct {
	Shard   wal.ShardID
	Replica ReplicaID
	Leadership
	Role                 string
	Applied, Commit, HW  uint64
	FirstIndex           uint64 // of the untrimmed log
	LastIndex            uint64
	SnapshotIndex        uint64
	SnapshotFile         string
	LogBytes             int64 // payload bytes of the untrimmed log
	CacheBytes           int
	InflightBytes        int
	UncommittedBytes     int
	WorstUsage           uint16
	Voters, Learners     []uint64
	Peers                []PeerStatus // on a leader
	InSync               InSync
	Draining             bool
	CacheHits, CacheMiss uint64
	Failed               string
	// CommitWaitTicks is for how long a leader has had entries and has committed none.
	CommitWaitTicks uint64
	// VolumesFull tells that a leader refuses records for lack of room on the replicas' volumes.
	VolumesFull bool
}

// PeerStatus is how far a leader knows a peer to be.
type PeerStatus struct {
	Replica ReplicaID
	Match   uint64
	State   string
	Active  bool
	Learner bool
	// KeepsUp tells a follower that responds, lacks little, and is a member of the in-sync set if one is kept.
	KeepsUp bool
}

// Status describes the replica; it is called on the core's goroutine.
func (c *Core) Status() Status {
	st := c.rn.library().Status()
	c.table.mu.Lock()
	cache, hits, misses := c.table.resident, c.table.hits, c.table.misses
	c.table.mu.Unlock()
	s := Status{
		Shard: c.o.Shard, Replica: c.o.ID, Leadership: c.at.leadership(), Role: c.at.role.String(),
		Applied: c.at.applied, Commit: c.at.commit, HW: c.at.hw,
		FirstIndex: c.st.trimmed + 1, LastIndex: c.st.last(), SnapshotIndex: c.st.snap.GetIndex(),
		SnapshotFile: c.snapshots.files.current, LogBytes: c.st.bytes, CacheBytes: cache, InflightBytes: c.appends.bytes,
		UncommittedBytes: c.proposals.bytes, WorstUsage: c.room.worst(),
		Voters: c.members.conf.GetVoters(), Learners: c.members.conf.GetLearners(),
		InSync: c.inSync.current(), Draining: c.proposals.draining, CacheHits: hits, CacheMiss: misses,
	}
	if c.at.failed != nil {
		s.Failed = c.at.failed.Error()
	}
	for id, p := range st.Progress {
		peer := PeerStatus{Replica: ReplicaID(id), Match: p.Match, State: p.State.String(), Active: p.RecentActive, Learner: p.IsLearner}
		peer.KeepsUp = c.pace.inSync(peer.Replica, &c.inSync) && (!c.inSync.kept() || slices.Contains(s.InSync.Members, peer.Replica))
		peer.KeepsUp = peer.KeepsUp && !c.room.peers[id].full // A set may need it, but no stop may count on it.
		s.Peers = append(s.Peers, peer)
	}
	if c.at.leads() {
		s.VolumesFull = c.room.tooManyFull(c.members.conf.GetLearners())
		s.CommitWaitTicks = c.at.commitLag.ticks(c.at.tick)
	}
	slices.SortFunc(s.Peers, func(a, b PeerStatus) int { return int(int64(a.Replica) - int64(b.Replica)) })
	return s
}

// Status describes the replica for inspect.
func (r *Runner) Status(ctx context.Context) (Status, error) {
	return ask(ctx, r.queues, r.core.Status)
}

// Stats are the replica's counters (shared by all that were given the same).
func (r *Runner) Stats() *Stats { return r.stats }

// Stats counts what one shard replica, or all of a broker's, have done.
type Stats struct {
	Proposed, ProposedBytes, Dropped, Refused, Applied atomic.Uint64
	BadMessages, ReadRounds                            atomic.Uint64
	Snapshots, SnapshotErrors                          atomic.Uint64
	StreamsSent, StreamsReceived                       atomic.Uint64
	QueueFull, Throttled, LogFull                      atomic.Uint64
	// LogRefused is how often the log had no room for entries that Raft sent.
	LogRefused atomic.Uint64
	// Replacements are planned changes of a replica that were led to their end here.
	Replacements atomic.Uint64
	// Promotions are learners that this replica, leading, proposed as voters.
	Promotions atomic.Uint64
	// Shrinks and Expands are replicas that left and joined in-sync sets that are kept here.
	Shrinks, Expands atomic.Uint64
	// LinkWaits are ticks in which a leader has taken no proposals, because too much waited for a link.
	LinkWaits atomic.Uint64
}
