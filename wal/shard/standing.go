package shard

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// standing is where a replica stands: what Raft has said last, what is applied, and
// what of that is acknowledged. Core changes it; its parts look.
//
// Invariants: applied <= commit; hw never falls, whoever leads.
type standing struct {
	tick               uint64 // calls of Core.Tick
	term, vote, commit uint64
	end                uint64 // the last entry, durable or on its way
	lead               uint64
	role               raft.StateType
	// firstOwn is the index of this leader's first entry (0: not a leader).
	firstOwn uint64
	applied  uint64
	hw       uint64
	// answeredEarly is the last entry of this leadership whose producer was answered before its commit. Reads wait for it.
	answeredEarly uint64
	// failed is why the replica is out of service for good, or nil.
	failed error
	// suspended: the log had no room for an append, or the state was substituted. Raft hears of
	// nothing until every append under way has been answered; then it begins again from
	// what is durable.
	suspended  bool
	straggling straggling
	// commitLag is how long the next entry has waited for its commit.
	commitLag lag
	// ledAt is the last tick at which this replica has led, or has heard its leader.
	ledAt uint64
	impairment
}

// ackBound is the one function that decides what is acknowledged: produce
// acks, the high watermark, sealing and everything else that must never be
// taken back wait for it. It is Raft's commit index, but no more than gate, which the
// in-sync set has, once this leader has applied the first entry of its own term; a
// replica that does not lead knows only what it has been told.
func (s *standing) ackBound(gate uint64) uint64 {
	if s.ready() {
		return max(s.hw, min(s.commit, gate))
	}
	return s.hw
}

func (s *standing) leads() bool { return s.failed == nil && s.role == raft.StateLeader }

// ready: this replica leads, and the first entry of its own term is applied,
// so that the applied state holds everything any earlier leader acknowledged.
func (s *standing) ready() bool { return s.leads() && s.firstOwn != 0 && s.applied >= s.firstOwn }

// latestKnown: clients may be told of the log's end. Not before the bound has
// reached a new leader's first entry: what an earlier leader told may be more.
func (s *standing) latestKnown() bool { return s.ready() && s.hw >= s.firstOwn }

// steps tells whether Raft may be given anything.
func (s *standing) steps() bool { return s.failed == nil && !s.suspended }

func (s *standing) leadership() Leadership {
	follows := !s.leads()
	silence := s.tick - s.ledAt
	unled := s.lead == 0 || silence > missedTicks

	return Leadership{
		Leader: ReplicaID(s.lead), Term: s.term, Ready: s.ready(),
		Behind:   follows && s.straggling.behind,
		Stale:    follows && s.lead != 0 && silence > staleTicks,
		Electing: follows && s.failed == nil && unled && silence <= electingTicks,
	}
}

// refusal is why this replica takes no request now, or nil.
func (s *standing) refusal() error {
	switch {
	case s.failed != nil:
		return ErrStopped
	case s.role != raft.StateLeader:
		return ErrNotLeader
	case !s.ready():
		return ErrNotReady
	case s.suspended:
		return ErrDropped
	}
	return nil
}

// hear takes the high watermark that a message brings from the leader of this term,
// and from nobody else: as far as the same message says that it is committed. It
// reports whether the sender leads.
func (s *standing) hear(m *raftpb.Message, hw uint64) bool {
	if s.failed != nil || m.GetFrom() != s.lead || m.GetTerm() != s.term {
		return false
	}
	s.ledAt = s.tick
	if t := m.GetType(); t == raftpb.MsgApp || t == raftpb.MsgHeartbeat {
		s.hw = max(s.hw, min(hw, m.GetCommit()))
		s.straggling.leaderHW = hw
	}
	return true
}

// A leader that is silent for longer than missedTicks (150 ms) has missed a heartbeat. After staleTicks (2 s) an
// election should have been over.
const (
	missedTicks = 3
	staleTicks  = 40
	// electingTicks is long enough for a second election, after a split vote.
	electingTicks = 60
)

// straggleTimeouts is for how many election time-outs a replica may stay behind (3 s).
const straggleTimeouts = 5

// straggling notices a replica that the others have left behind, though heartbeats come and
// go: they need no disk, and a link in one direction only. Raft sees nothing wrong with it,
// and its clients would wait for as long as that lasts. Only speed rests on this.
//
// A leader is behind when its log lacks a committed entry, and hands over: a majority of
// others have that entry, and can do better. Where all disks are slow nothing is committed,
// and nobody straggles. A follower is behind when it has not applied what its leader has
// acknowledged, and says so (Leadership.Behind).
type straggling struct {
	leaderHW uint64 // as told last
	lag
	behind bool
}

// tick takes the index up to which the log is durable.
func (s *straggling) tick(at *standing, durable uint64, patience int) {
	own, others := at.applied, s.leaderHW
	if at.leads() {
		own, others = durable, at.commit
	}
	s.measure(own, others, at.tick)
	s.behind = s.ticks(at.tick) > uint64(patience)
}

// published is what others were told last: the state machine of the high watermark, the
// driver of who leads.
type published struct {
	hw     uint64
	latest bool
	lead   Leadership
	// again: the driver is to hear who leads, though nothing of it has changed.
	again bool
}

// tellHW passes the high watermark on, if there is news.
func (p *published) tellHW(s *standing, sm StateMachine) {
	if latest := s.latestKnown(); s.hw != p.hw || latest != p.latest {
		p.hw, p.latest = s.hw, latest
		sm.SetHW(p.hw, p.latest)
	}
}

// tellHWAnew is for a state machine that was restored, and has forgotten it.
func (p *published) tellHWAnew(s *standing, sm StateMachine) {
	p.hw, p.latest = 0, false
	p.tellHW(s, sm)
}

// tellLead passes on who leads, if there is news.
func (p *published) tellLead(s *standing, publish func(Leadership, error)) {
	now := s.leadership()
	if publish != nil && (now != p.lead || s.failed != nil) {
		publish(now, s.failed)
	}
	p.lead = now
}
