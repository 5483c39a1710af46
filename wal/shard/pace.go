package shard

import (
	"maps"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal/transport"
)

const (
	// A voter stops keeping up when it has been silent for silentTicks (1 s), or has lacked something
	// that is committed for lagTicks (3 s). InSyncOptions may have others.
	silentTicks, lagTicks = 20, 60
	// joinShare of the lag that a member may have is what a replica may have that joins:
	// acknowledgements wait for it from then on.
	joinShare = 10
	// settleTicks is how long a new leader measures before it tells that a follower does not keep up.
	settleTicks = 6
	// formerGraceTicks is the least time that a new leader gives the former one to answer.
	formerGraceTicks = 4
)

// lag measures for how long one index stays behind another that moves on. It is the one measure of
// progress: of a follower's log, of this replica's own, and of the commit index.
type lag struct {
	// goal is where the other index was at the tick since. took is how long the goal before took.
	goal, since, took uint64
}

// measure takes both indexes, once in a tick.
func (l *lag) measure(own, other, tick uint64) {
	if own >= min(l.goal, other) {
		l.goal, l.since, l.took = other, tick, tick-l.since
	}
}

// ticks is for how long the goal has not been reached.
func (l *lag) ticks(tick uint64) uint64 { return tick - l.since }

// pace decides which voters keep up with their leader, under every policy. The in-sync set, readiness,
// status and the choice of a follower for consumers all go by it. Only speed rests on it, never safety.
//
// Lag is held against what is committed, not against the leader's log: where all disks
// are slow, nobody is behind.
type pace struct {
	at                    *standing
	links                 *links
	silentTicks, lagTicks int

	// term is the leadership in which voters are measured, since the tick began.
	term, began uint64
	voters      map[ReplicaID]*voterPace
	// keeping are the followers that keep up. The list is sorted, and replaced as a whole.
	keeping []ReplicaID
	// former is the leader that this replica has followed last, heard at formerTick. An
	// election that its silence has caused counts towards the time that it is given.
	former     ReplicaID
	formerTick uint64
}

type voterPace struct {
	heard uint64
	lag
}

func newPace(o *Options, at *standing, links *links) pace {
	p := pace{at: at, links: links, silentTicks: silentTicks, lagTicks: lagTicks}
	if o.InSync != nil {
		p.silentTicks, p.lagTicks = o.InSync.SilentTicks, o.InSync.LagTicks
	}
	return p
}

// hear takes a message that Raft is about to see.
func (p *pace) hear(m *raftpb.Message) {
	switch from := ReplicaID(m.GetFrom()); m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat:
		p.former, p.formerTick = from, p.at.tick
	case raftpb.MsgAppResp, raftpb.MsgHeartbeatResp:
		if v := p.voters[from]; v != nil && m.GetTerm() == p.at.term {
			v.heard = p.at.tick
		}
	}
}

// follow begins to measure when this replica is ready to lead, and ends with the term.
func (p *pace) follow() {
	switch {
	case !p.at.ready():
		p.term, p.voters, p.keeping = 0, nil, nil
	case p.term != p.at.term:
		former := p.newVoter()
		former.heard -= min(p.at.tick-p.formerTick, uint64(max(0, p.silentTicks-formerGraceTicks)))
		p.term, p.began = p.at.term, p.at.tick
		p.voters, p.keeping = map[ReplicaID]*voterPace{p.former: former}, nil
	}
}

// newVoter has yet to show that it has what is committed.
func (p *pace) newVoter() *voterPace {
	return &voterPace{heard: p.at.tick, lag: lag{goal: p.at.commit, since: p.at.tick, took: uint64(p.lagTicks)}}
}

// tick looks at the voters, and tells whether there is news. late is by how many ticks the driver runs late.
func (p *pace) tick(rn *node, voters []ReplicaID, set *inSync, late int) (changed bool) {
	if p.term == 0 {
		return false
	}
	maps.DeleteFunc(p.voters, func(id ReplicaID, _ *voterPace) bool { return !slices.Contains(voters, id) })

	var room [8]ReplicaID
	keeping := room[:0]
	for _, id := range voters {
		if p.voters[id] == nil {
			p.voters[id] = p.newVoter()
		}
		pr, _ := progress(rn, id)
		p.voters[id].measure(pr.Match, p.at.commit, p.at.tick)

		member := slices.Contains(p.keeping, id) || set.Recorded && slices.Contains(set.Members, id)
		full := !set.kept() && set.room.peers[uint64(id)].full // A set drops such a follower itself, while it can spare it.
		if uint64(id) != p.at.lead && !full && p.keepsUp(id, member, late) {
			keeping = append(keeping, id)
		}
	}

	if slices.Equal(keeping, p.keeping) {
		return p.at.tick == p.began+settleTicks
	}
	p.keeping = append([]ReplicaID(nil), keeping...)
	return true
}

// settled tells whether the followers have had the time to show that they keep up.
func (p *pace) settled() bool { return p.term != 0 && p.at.tick >= p.began+settleTicks }

// keepsUp tells whether a member may stay one, or another voter become one. A driver
// that runs late gives that much more time.
func (p *pace) keepsUp(id ReplicaID, member bool, late int) bool {
	v := p.voters[id]
	switch {
	case v == nil || p.at.tick-v.heard > uint64(p.silentTicks+late):
		return false
	case !member && p.links.state(uint64(id)) == transport.LinkStalled: // It may have caught up by small messages.
		return false
	case member && !p.links.suspect(id): // Writers have waited once for a link to be judged.
		return v.ticks(p.at.tick) <= uint64(p.lagTicks+late)
	}
	return max(v.took, v.ticks(p.at.tick)) <= uint64(max(1, p.lagTicks/joinShare)+late)
}

// inSync tells a follower that keeps up and, where a set is kept, is wanted in it.
func (p *pace) inSync(id ReplicaID, set *inSync) bool {
	return slices.Contains(p.keeping, id) && (!set.kept() || slices.Contains(set.wanted, id))
}
