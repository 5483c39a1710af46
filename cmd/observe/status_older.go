package observe

import (
	"thermocline/wal"
	"thermocline/wal/shard"
)

// /status keeps the keys that it had in the first release, for scripts written against that.
//
// Leader, Voters and Learners are not among them. They held replica ids, and many readers of JSON, Go's
// among them, ignore the case of a key: they would take those for today's leader, voters and learners.

// olderLog has those below "log".
type olderLog struct {
	Used   int64 `json:"Used"`
	Max    int64 `json:"Max"`
	Disk   int64 `json:"Disk"`
	Budget int64 `json:"Budget"`
}

// olderShard has those of an element of "shards".
type olderShard struct {
	Shard            wal.ShardID        `json:"Shard"`
	Replica          shard.ReplicaID    `json:"Replica"`
	Term             uint64             `json:"Term"`
	Ready            bool               `json:"Ready"`
	Role             string             `json:"Role"`
	Applied          uint64             `json:"Applied"`
	Commit           uint64             `json:"Commit"`
	HW               uint64             `json:"HW"`
	FirstIndex       uint64             `json:"FirstIndex"`
	LastIndex        uint64             `json:"LastIndex"`
	SnapshotIndex    uint64             `json:"SnapshotIndex"`
	SnapshotFile     string             `json:"SnapshotFile"`
	LogBytes         int64              `json:"LogBytes"`
	CacheBytes       int                `json:"CacheBytes"`
	InflightBytes    int                `json:"InflightBytes"`
	UncommittedBytes int                `json:"UncommittedBytes"`
	WorstUsage       uint16             `json:"WorstUsage"`
	Peers            []shard.PeerStatus `json:"Peers"`
	Draining         bool               `json:"Draining"`
	CacheHits        uint64             `json:"CacheHits"`
	CacheMiss        uint64             `json:"CacheMiss"`
	Failed           string             `json:"Failed"`
}

func olderShardOf(st *shard.Status) olderShard {
	return olderShard{
		Shard: st.Shard, Replica: st.Replica, Term: st.Term, Ready: st.Ready, Role: st.Role,
		Applied: st.Applied, Commit: st.Commit, HW: st.HW, FirstIndex: st.FirstIndex, LastIndex: st.LastIndex,
		SnapshotIndex: st.SnapshotIndex, SnapshotFile: st.SnapshotFile, LogBytes: st.LogBytes, CacheBytes: st.CacheBytes,
		InflightBytes: st.InflightBytes, UncommittedBytes: st.UncommittedBytes, WorstUsage: st.WorstUsage,
		Peers: st.Peers, Draining: st.Draining, CacheHits: st.CacheHits, CacheMiss: st.CacheMiss, Failed: st.Failed,
	}
}
