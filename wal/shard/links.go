package shard

import (
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal/transport"
)

// Heartbeats are small and have a connection of their own, so Raft finds nothing wrong with a link that passes
// them and no entries, as with a wrong MTU. They carry three more facts, in fields that Raft and older releases ignore there:
//
//	heartbeat, Reject    the follower is not known to be in sync
//	response, Reject     the follower does not want to lead
//	response, RejectHint the replica that has lately asked the follower for a pre-vote: it lives, and hears no leader

const (
	// lastResortTimeouts is for how long a shard must have had no leader before a replica that declines stands for election.
	lastResortTimeouts = 5
	// askerTimeouts is for how long a request for a pre-vote is told of. A replica without a leader asks again within two.
	askerTimeouts = 3
	// outOfSyncTimeouts is for how long heartbeats must call a replica out of sync. A new leader says that of all at first.
	outOfSyncTimeouts = 2
)

// links is what the transport and the heartbeats tell of the ways between the replicas. Only availability rests on it.
//
// A replica declines to lead while the transport finds that its entries would reach no majority. If it
// leads, it gives way, provided that the others can do better.
type links struct {
	o       *Options
	at      *standing
	room    *logRoom
	members *membership
	// link is Config.Link.
	link func(replica uint64) transport.LinkState

	peers map[uint64]peerLink
	// asker is the replica that has last asked this one for a pre-vote, at the tick askedAt.
	asker, askedAt uint64
	// declining is cutOff as of the last tick.
	declining bool
	// ledAt is the last tick at which a leader was known.
	ledAt uint64
	// caughtUp tells that this replica has been in sync, or has led, since it started.
	caughtUp bool
	// goal is the high watermark that it must reach for that, before the tick goalUntil.
	goal, goalUntil uint64
	// outOfSync tells that the last heartbeat did not know it to be in sync, as all have since the tick outOfSyncAt.
	outOfSync   bool
	outOfSyncAt uint64
}

type peerLink struct {
	declines bool
	asker    uint64
	tick     uint64
}

// heard returns what a peer has said within the last election time-out.
func (l *links) heard(peer uint64) (peerLink, bool) {
	p, known := l.peers[peer]
	return p, known && p.tick+uint64(l.o.ElectionTicks) >= l.at.tick
}

// declines tells a peer that does not want to lead.
func (l *links) declines(peer ReplicaID) bool {
	p, heard := l.heard(uint64(peer))
	return heard && p.declines
}

func (l *links) state(peer uint64) transport.LinkState {
	if l.link == nil {
		return transport.LinkUp
	}
	return l.link(peer)
}

// suspect tells a peer that large messages are known not to reach, or not to leave.
func (l *links) suspect(peer ReplicaID) bool {
	return l.declines(peer) || l.state(uint64(peer)) == transport.LinkStalled
}

// cutOff tells whether a link has stalled, and those that are up reach no majority. Without a stalled one, Raft sees the fault itself.
func (l *links) cutOff() bool {
	voters := l.members.conf.GetVoters()
	up, stalled := 0, false
	for _, id := range voters {
		state := l.state(id)
		stalled = stalled || state == transport.LinkStalled
		if state == transport.LinkUp {
			up++
		}
	}
	return stalled && up <= len(voters)/2
}

// unfit tells a peer that leadership is not handed to.
func (l *links) unfit(peer ReplicaID) bool { return l.suspect(peer) || l.room.volumeFull(peer) }

// withholds tells a message by which a replica that declines would come to lead.
func (l *links) withholds(m *raftpb.Message) bool {
	lastResort := l.at.tick > l.ledAt+uint64(lastResortTimeouts*l.o.ElectionTicks)
	return m.GetType() == raftpb.MsgPreVote && l.declining && !lastResort
}

// tellLeader completes a response to a heartbeat.
func (l *links) tellLeader(response *raftpb.Message) {
	if l.declining {
		response.Reject = new(true)
	}
	if l.asker != 0 && l.at.tick <= l.askedAt+uint64(askerTimeouts*l.o.ElectionTicks) {
		response.RejectHint = new(l.asker)
	}
}

// hearAsker takes a request for a pre-vote.
func (l *links) hearAsker(from uint64) { l.asker, l.askedAt = from, l.at.tick }

// seeksLeader tells a peer that another has heard asking for a pre-vote. So those two reach each other.
func (l *links) seeksLeader(peer uint64) bool {
	for other := range l.peers {
		if p, heard := l.heard(other); heard && p.asker == peer {
			return true
		}
	}
	return false
}

// hearFollower takes a response to a heartbeat.
func (l *links) hearFollower(response *raftpb.Message) {
	if l.peers == nil {
		l.peers = map[uint64]peerLink{}
	}
	l.peers[response.GetFrom()] = peerLink{declines: response.GetReject(), asker: response.GetRejectHint(), tick: l.at.tick}
}

// hearLeader takes a message of this term's leader, with its high watermark.
func (l *links) hearLeader(m *raftpb.Message, hw uint64) {
	if m.GetType() != raftpb.MsgHeartbeat {
		return
	}

	if !l.outOfSync {
		l.outOfSyncAt = l.at.tick
	}
	l.outOfSync = m.GetReject()
	if l.outOfSync {
		return
	}

	// An older leader may not tell who is in sync. The slowest follower of a busy shard is always a moment behind.
	if l.at.tick >= l.goalUntil {
		l.goal, l.goalUntil = hw, l.at.tick+uint64(l.o.ElectionTicks)
	}
	if l.at.commit >= l.goal {
		l.caughtUp = true
	}
}

// tick tells whether it is time to give way.
func (l *links) tick() (giveWay bool) {
	if l.at.lead != 0 {
		l.ledAt = l.at.tick
	}
	if l.at.latestKnown() {
		l.caughtUp, l.outOfSync = true, false
	}

	l.declining = l.cutOff()
	return l.declining && l.at.leads() && l.othersCanLead()
}

// othersCanLead tells whether the other voters are a majority, and one of them would stand.
// One that does not respond counts if it is known to seek a leader.
func (l *links) othersCanLead() bool {
	voters := l.members.conf.GetVoters()
	alive, willing := 0, false
	for _, id := range voters {
		p, heard := l.heard(id)
		if id == uint64(l.o.ID) || !heard && !l.seeksLeader(id) || l.room.volumeFull(ReplicaID(id)) {
			continue
		}
		alive++
		willing = willing || !heard || !p.declines
	}
	return alive > len(voters)/2 && willing
}

func (l *links) fellBehind() bool {
	return l.caughtUp && l.outOfSync && l.at.tick >= l.outOfSyncAt+uint64(outOfSyncTimeouts*l.o.ElectionTicks)
}

// FollowerState is what a replica has heard of itself from its leader. Any goroutine may read it.
type FollowerState struct{ fellBehind atomic.Bool }

// FellBehind tells whether the replica has been in sync, and its leader says that it is no longer.
func (f *FollowerState) FellBehind() bool { return f.fellBehind.Load() }

// CaughtUp tells whether the replica has been in sync since it started. Before that, the shard cannot do without another.
func (r *Runner) CaughtUp() bool { return r.caughtUp.Load() }
