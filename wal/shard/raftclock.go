package shard

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3"
)

// campaignEvery is the pause in ticks between the home's campaigns while it has
// its head start: a peer whose replica is not running yet drops the question.
const campaignEvery = 2

// raftClock passes the driver's ticks on to Raft: fewer of them while the driver runs
// late (lateness), and at a start the home's before the others'.
type raftClock struct {
	late   int // ticks, at most an election time-out
	credit int
	begun  bool // the head start is over
}

// due tells whether Raft's clock advances with this tick.
func (k *raftClock) due(electionTicks int) bool {
	k.credit += electionTicks
	if k.credit < electionTicks+k.late {
		return false
	}
	k.credit -= electionTicks + k.late
	return true
}

// tick advances Raft's clock by one tick, but for a replica that has just
// started and has heard of no leader: then the shard's home comes first. It asks
// for votes at its first tick, and again and again for two election timeouts;
// the others let one election timeout pass before their own random ones begin.
// So a new cluster, and one that was started again as a whole, has its leaders
// where they are to stay, and nothing has to move a little later.
//
// Safety does not rest on this. What the home asks for is a pre-vote, which
// nobody grants who hears from a leader or has the longer log; and a home that is
// away costs the others one election timeout, once.
func (k *raftClock) tick(rn *node, o *Options, at *standing, voters []uint64) {
	if k.begun || at.lead != 0 || !slices.Contains(voters, uint64(o.Home)) {
		k.begun = true
		if k.due(o.ElectionTicks) {
			rn.Tick()
		}
		return
	}
	timeouts := uint64(1)
	if o.Home == o.ID {
		timeouts = 2
	}
	if at.tick > timeouts*uint64(o.ElectionTicks) {
		k.begun = true
	}
	if o.Home != o.ID {
		return
	}
	rn.Tick()
	// A candidate has all the votes it needs for being one: asking anew would
	// throw away the answers that are on their way.
	if s := rn.library().BasicStatus().RaftState; at.tick%campaignEvery == 0 && (s == raft.StateFollower || s == raft.StatePreCandidate) {
		_ = rn.library().Campaign() // Raft answers this with nil alone
	}
}

// Raft's time-outs are short, so that a dead leader is noticed within a second. On
// a machine with more to do than it can, goroutines wait for their turn about as
// long, and healthy leaders would be deposed for it, which makes it worse. So the
// runner measures how late its own loop has been, and Raft's time runs slower by
// that: time-outs, heartbeats and all, down to half of its speed.

// lateWindow is how many ticks the worst lateness counts for, at least (10 s).
const lateWindow = 200

// lateness measures how late a loop is that should run once in each tick.
type lateness struct {
	last          time.Time
	worst, before time.Duration // in this window and in the one before
	ticks         int
}

// tick takes the time of a tick and returns the worst lateness of late, in ticks.
func (l *lateness) tick(now time.Time, tick time.Duration) int {
	if !l.last.IsZero() {
		l.worst = max(l.worst, now.Sub(l.last)-tick)
	}
	l.last = now
	if l.ticks++; l.ticks >= lateWindow {
		l.ticks, l.before, l.worst = 0, l.worst, 0
	}
	return int(max(l.worst, l.before) / tick)
}

// excuse tells that the next tick is late by design.
func (l *lateness) excuse(by time.Duration) {
	if !l.last.IsZero() {
		l.last = l.last.Add(by)
	}
}
