package shard

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"thermocline/wal"
	"thermocline/wal/transport"
)

// A shard is quiescent while its replicas have the same log and nothing to do. They then skip their
// ticks, so the leader sends no heartbeats, and no follower misses them. Their brokers vouch for them
// instead (Pulse). Only availability rests on this, since Raft is safe with any clock.
//
// No message begins or ends it. Before its ticks, a replica looks whether it is idle, and whether
// those that it depends on have lately said the same. If not, it takes them.

// quiescence decides whether a replica may skip its ticks, and makes up for them afterwards. It has the
// whole core, since anything there may be waiting for a tick.
type quiescence struct {
	core *Core
	// skipped is for how many ticks the peers have not been heard.
	skipped int
}

// heard takes a change of leader, or the leader's message. The time before it no longer counts.
func (q *quiescence) heard() { q.skipped = 0 }

// idleMark says where an idle replica stands. Its log ends at index, and all of that is acknowledged and applied.
type idleMark struct {
	shard       wal.ShardID
	term, index uint64
}

// idle tells whether ticks would change nothing here, as long as the peers stay as they are.
func (q *quiescence) idle() (idleMark, bool) {
	c := q.core
	at := &c.at
	mark := idleMark{shard: c.o.Shard, term: at.term, index: at.end}

	ok := at.steps() && at.lead != 0 && q.logIsDone() && q.isHealthy() && !q.awaitsTick()
	return mark, ok && (!at.leads() || q.followersAreDone())
}

func (q *quiescence) logIsDone() bool {
	at := &q.core.at
	return q.core.appends.stash == nil && at.applied == at.end && at.hw == at.end
}

// isHealthy is false where heartbeats and their responses have something to tell.
func (q *quiescence) isHealthy() bool {
	c := q.core
	roomy := c.room.own < pressureAt && !c.room.ownFull
	for _, p := range c.room.peers { // What a peer has told ages by ticks, so it would count for ever.
		if c.room.heard(p) && (p.used >= pressureAt || p.full) {
			roomy = false
		}
	}

	sound := !c.at.stateless && c.at.damaged == 0
	inSync := c.links.caughtUp && !c.links.outOfSync
	return roomy && sound && inSync && !c.links.declining && !c.links.cutOff() && c.clock.late == 0
}

// awaitsTick tells whether something is put off until a later tick, or ends with one.
func (q *quiescence) awaitsTick() bool {
	c := q.core
	until := max(c.snapshots.timing.retryTick, c.appends.refuseUntil)
	return c.at.tick <= until || c.outbound.transfer.asked || c.reads.underWay
}

// followersAreDone tells whether a leader's replicas are all voters with the whole log, and in the recorded in-sync set.
// Without a set, the leader must have told that they keep up.
func (q *quiescence) followersAreDone() bool {
	c := q.core
	done := len(c.members.conf.GetVotersOutgoing()) == 0

	c.rn.WithProgress(func(id uint64, kind raft.ProgressType, pr tracker.Progress) {
		leaves := c.inSync.kept() && c.inSync.leaves(ReplicaID(id))
		follows := pr.State == tracker.StateReplicate && pr.RecentActive && pr.Match == c.at.end
		follows = follows && (id == uint64(c.o.ID) || slices.Contains(c.pace.keeping, ReplicaID(id)))
		done = done && kind == raft.ProgressTypePeer && follows && !leaves
	})
	return done && c.inSync.complete() && (c.inSync.kept() || c.pace.settled())
}

// complete tells that the record in force names all voters, and needs no successor.
func (s *inSync) complete() bool {
	if !s.kept() {
		return true
	}

	voters := len(s.members.conf.GetVoters())
	outdated := s.last.Members != nil && s.last.Binding != s.binding()
	return s.confirmed && !outdated && len(s.promised) == voters && len(s.leases.complete) == voters
}

// dependsOn appends the replicas whose silence this one must notice: a follower's leader, or a leader's followers.
func (q *quiescence) dependsOn(peers []uint64) []uint64 {
	c := q.core
	if !c.at.leads() {
		return append(peers, c.at.lead)
	}

	for _, id := range c.members.conf.GetVoters() {
		if id != uint64(c.o.ID) {
			peers = append(peers, id)
		}
	}
	return peers
}

// missesLeader tells a follower that needs a heartbeat. It does not call itself idle, so that its leader sends one.
func (q *quiescence) missesLeader() bool { return q.core.at.tick > q.core.at.ledAt+missedTicks }

// skipTick takes the place of ticks. The peers said that they are idle too, silentTicks ago.
func (q *quiescence) skipTick(silentTicks int) {
	c := q.core
	at := &c.at

	// A leader's mark says all that its heartbeat would. So the follower's time-out begins anew.
	if !at.leads() && at.ledAt < at.tick {
		lead, self, term, commit := at.lead, uint64(c.o.ID), at.term, at.commit
		heartbeat := &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: &lead, To: &self, Term: &term, Commit: &commit}
		c.Step(&transport.Inbound{Shard: uint32(c.o.Shard), From: lead, To: self, HW: at.hw, Raft: heartbeat})
	}

	q.skipped = min(silentTicks, c.o.ElectionTicks/2)
}

// countSkipped comes before each tick. After a quiescence, it adds the time since the peers were last known to live.
// So their loss is noticed as soon as if they had sent heartbeats. No lease is shortened, since none was running out.
func (q *quiescence) countSkipped() {
	c := q.core
	for ; q.skipped > 0; q.skipped-- {
		c.at.tick++
		if c.at.steps() && !c.outbound.transfer.asked { // A transfer has begun since, and gets its whole time.
			c.rn.Tick()
		}
	}
}
