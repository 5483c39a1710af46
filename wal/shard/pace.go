package shard

import (
	"maps"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

const (
	// joinShare of the lag that a member may have is what a replica may have that joins:
	// acknowledgements wait for it from then on.
	joinShare = 10
	// formerGraceTicks is the least time that a new leader gives the former one to answer.
	formerGraceTicks = 4
)

// pace measures, in ticks, how well voters keep up with their leader. Only speed rests
// on it, never safety.
//
// Lag is held against what is committed, not against the leader's log: where all disks
// are slow, nobody is behind.
type pace struct {
	o      *InSyncOptions
	voters map[ReplicaID]*voterPace
	// former is the leader that this replica has followed last, heard at formerTick. An
	// election that its silence has caused counts towards the time that it is given.
	former     ReplicaID
	formerTick uint64
}

type voterPace struct {
	heard uint64
	// goal is an index that was committed at the tick since, and that it lacks; took is
	// how long it needed for the goal before.
	goal, since, took uint64
}

// hear takes a message that Raft is about to see.
func (p *pace) hear(m *raftpb.Message, at *standing) {
	switch from := ReplicaID(m.GetFrom()); m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat:
		p.former, p.formerTick = from, at.tick
	case raftpb.MsgAppResp, raftpb.MsgHeartbeatResp:
		if v := p.voters[from]; v != nil && m.GetTerm() == at.term {
			v.heard = at.tick
		}
	}
}

// begin forgets earlier terms.
func (p *pace) begin(tick uint64) {
	silent := min(tick-p.formerTick, uint64(max(0, p.o.SilentTicks-formerGraceTicks)))
	p.voters = map[ReplicaID]*voterPace{p.former: {heard: tick - silent, since: tick}}
}

// measure looks at the voters, once in a tick.
func (p *pace) measure(rn *raft.RawNode, voters []ReplicaID, at *standing) {
	maps.DeleteFunc(p.voters, func(id ReplicaID, _ *voterPace) bool { return !slices.Contains(voters, id) })
	for _, id := range voters {
		v := p.voters[id]
		if v == nil {
			v = &voterPace{heard: at.tick, since: at.tick}
			p.voters[id] = v
		}
		if pr, _ := progress(rn, id); pr.Match >= v.goal {
			v.goal, v.since, v.took = at.commit, at.tick, at.tick-v.since
		}
	}
}

// keepsUp tells whether a member may stay one, or another voter become one. A driver
// that runs late gives that much more time.
func (p *pace) keepsUp(id ReplicaID, member bool, tick uint64, late int) bool {
	v := p.voters[id]
	switch {
	case v == nil || tick-v.heard > uint64(p.o.SilentTicks+late):
		return false
	case member:
		return tick-v.since <= uint64(p.o.LagTicks+late)
	}
	return max(v.took, tick-v.since) <= uint64(max(1, p.o.LagTicks/joinShare)+late)
}
