package shard

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// Heartbeats are small and have a connection of their own, so Raft finds nothing wrong with a link that passes
// them and no entries, as with a wrong MTU. They carry four more facts, in fields that Raft and older releases ignore there:
//
//	heartbeat, Reject    the follower is not known to be in the in-sync set
//	response, Index      one more than the follower's last entry; 0 while its own disk may be what holds entries up
//	response, Reject     the follower does not want to lead
//	response, RejectHint the replica that has lately asked the follower for a pre-vote: it lives, and hears no leader

const (
	// stuckTimeouts is for how many election time-outs a leader's entries may reach no majority (3 s).
	stuckTimeouts = 5
	// lastResortTimeouts is for how long a shard must have had no leader before one that has given way stands for election.
	lastResortTimeouts = 5
	// askerTimeouts is for how long a request for a pre-vote is told of. A replica without a leader asks again within two.
	askerTimeouts = 3
	// doublingsMax bounds how often stuckTimeouts and probesNeeded are doubled, once for each time that it has given way.
	doublingsMax = 4
	// forgetTimeouts is for how long it must not have declined before the doublings are undone (16 minutes).
	forgetTimeouts = 1600
)

// links is what heartbeats tell of the ways between the replicas. Only availability rests on it.
//
// A leader whose entries do not arrive gives way, if the others are a majority without it. It declines to lead
// until its large messages arrive again (probes). Where all links
// are merely slow, each leader does so in turn and is more patient the next time, so one stays in the end.
type links struct {
	o    *Options
	at   *standing
	room *logRoom

	peers map[uint64]peerLink
	// asker is the replica that has last asked this one for a pre-vote, at the tick askedAt.
	asker, askedAt uint64
	// stuckTicks counts since the commit index was last seen to be other than stuckAt, or able to move.
	stuckTicks int
	stuckAt    uint64

	doublings int
	// declining tells that this replica leaves leading to others, and declinedAt is the last tick at which it did.
	declining  bool
	declinedAt uint64
	probes     probes
	// ledAt is the last tick at which a leader was known.
	ledAt uint64
	// caughtUp tells that this replica has been in sync, or has led, since it started.
	caughtUp bool
	// goal is the high watermark that it must reach for that, before the tick goalUntil.
	goal, goalUntil uint64
}

type peerLink struct {
	// next is the Index of its last response.
	next     uint64
	declines bool
	asker    uint64
	tick     uint64
}

// heard returns what a peer has said within the last election time-out.
func (l *links) heard(peer uint64) (peerLink, bool) {
	p, known := l.peers[peer]
	return p, known && p.tick+uint64(l.o.ElectionTicks) >= l.at.tick
}

// declines tells a peer that has given way, and does not want to lead yet.
func (l *links) declines(peer ReplicaID) bool {
	p, heard := l.heard(uint64(peer))
	return heard && p.declines
}

// unfit tells a peer that leadership is not handed to.
func (l *links) unfit(peer ReplicaID) bool { return l.declines(peer) || l.room.volumeFull(peer) }

// withholds tells a message by which a replica that has given way would lead again too soon.
func (l *links) withholds(m *raftpb.Message) bool {
	lastResort := l.at.tick > l.ledAt+uint64(lastResortTimeouts*l.o.ElectionTicks)
	return m.GetType() == raftpb.MsgPreVote && l.declining && !lastResort
}

// tellLeader completes a response to a heartbeat.
func (l *links) tellLeader(response *raftpb.Message, diskBusy bool) {
	if !diskBusy {
		response.Index = new(l.at.end + 1)
	}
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
	l.peers[response.GetFrom()] = peerLink{next: response.GetIndex(), declines: response.GetReject(), asker: response.GetRejectHint(), tick: l.at.tick}
}

// hearLeader takes a message of this term's leader, with its high watermark.
func (l *links) hearLeader(m *raftpb.Message, hw uint64) {
	if m.GetType() != raftpb.MsgHeartbeat || m.GetReject() {
		return
	}

	// Without an in-sync set, the slowest follower of a busy shard is always a moment behind.
	if l.at.tick >= l.goalUntil {
		l.goal, l.goalUntil = hw, l.at.tick+uint64(l.o.ElectionTicks)
	}
	if l.at.commit >= l.goal {
		l.caughtUp = true
	}
}

// tick tells whether it is time to give way. late is by how many ticks the driver has been lately.
func (l *links) tick(rn *node, late int) (giveWay bool) {
	timeout := l.o.ElectionTicks
	if l.at.lead != 0 {
		l.ledAt = l.at.tick
	}
	if l.at.latestKnown() {
		l.caughtUp = true
	}
	if l.declining {
		l.declinedAt = l.at.tick
	}
	if l.at.tick > l.declinedAt+uint64(forgetTimeouts*timeout) {
		l.doublings = 0
	}

	if l.at.commit != l.stuckAt || !l.stuck(rn) {
		l.stuckAt, l.stuckTicks = l.at.commit, 0
		return false
	}
	l.stuckTicks++
	if l.stuckTicks <= stuckTimeouts*(timeout+late)<<l.doublings {
		return false
	}

	l.declining, l.declinedAt = true, l.at.tick
	l.probes = probes{sentAt: l.at.tick, needed: probesNeeded << l.doublings}
	l.doublings = min(l.doublings+1, doublingsMax)
	l.stuckTicks = 0
	return true
}

// stuck tells whether a majority of voters respond and lack the next entry to be committed, with no fault of their own.
// One that does not respond counts if it is known to seek a leader.
func (l *links) stuck(rn *node) bool {
	next := l.at.commit + 1
	if !l.at.leads() || l.at.end < next || l.room.worst() >= throttleFrom {
		return false
	}

	voters, lacking := 0, 0
	rn.WithProgress(func(id uint64, kind raft.ProgressType, _ tracker.Progress) {
		if kind != raft.ProgressTypePeer {
			return
		}
		voters++
		p, heard := l.heard(id)
		lacks := heard && p.next != 0 && p.next <= next
		cutOff := !heard && id != uint64(l.o.ID) && l.seeksLeader(id)
		if (lacks || cutOff) && !l.room.volumeFull(ReplicaID(id)) {
			lacking++
		}
	})
	return lacking > voters/2
}

// CaughtUp tells whether the replica has been in sync since it started. Before that, the shard cannot do without another.
func (r *Runner) CaughtUp() bool { return r.caughtUp.Load() }
