package shard

import (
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

// idleMark says where an idle replica stands. Its log ends at index, and all of that is acknowledged and applied.
type idleMark struct {
	shard       wal.ShardID
	term, index uint64
}

// idle tells whether ticks would change nothing here, as long as the peers stay as they are.
func idle(c *Core) (idleMark, bool) {
	at := &c.at
	mark := idleMark{shard: c.o.Shard, term: at.term, index: at.end}

	ok := at.steps() && at.lead != 0 && logIsDone(c) && isHealthy(c) && !awaitsTick(c)
	return mark, ok && (!at.leads() || followersAreDone(c))
}

func logIsDone(c *Core) bool {
	at := &c.at
	return c.appends.stash == nil && at.applied == at.end && at.hw == at.end
}

// isHealthy is false where heartbeats and their responses have something to tell.
func isHealthy(c *Core) bool {
	roomy := c.room.own < pressureAt && !c.room.ownFull
	for _, p := range c.room.peers { // What a peer has told ages by ticks, so it would count for ever.
		if c.room.heard(p) && (p.used >= pressureAt || p.full) {
			roomy = false
		}
	}

	sound := !c.at.stateless && c.at.damaged == 0
	return roomy && sound && c.links.caughtUp && c.links.doublings == 0 && c.clock.late == 0
}

// awaitsTick tells whether something is put off until a later tick, or ends with one.
func awaitsTick(c *Core) bool {
	until := max(c.snapshots.timing.retryTick, c.appends.refuseUntil)
	return c.at.tick <= until || c.outbound.transfer.asked || c.reads.underWay
}

// followersAreDone tells whether a leader's replicas are all voters with the whole log, and in the recorded in-sync set.
func followersAreDone(c *Core) bool {
	done := len(c.members.conf.GetVotersOutgoing()) == 0

	c.rn.WithProgress(func(id uint64, kind raft.ProgressType, pr tracker.Progress) {
		leaves := c.inSync.kept() && c.inSync.leaves(ReplicaID(id))
		follows := pr.State == tracker.StateReplicate && pr.RecentActive && pr.Match == c.at.end
		done = done && kind == raft.ProgressTypePeer && follows && !leaves
	})
	return done && c.inSync.complete()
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
func dependsOn(c *Core, peers []uint64) []uint64 {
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
func missesLeader(c *Core) bool { return c.at.tick > c.at.ledAt+missedTicks }

// skipTick takes the place of ticks. The peers said that they are idle too, silentTicks ago.
func skipTick(c *Core, silentTicks int) {
	at := &c.at

	// A leader's mark says all that its heartbeat would. So the follower's time-out begins anew.
	if !at.leads() && at.ledAt < at.tick {
		lead, self, term, commit := at.lead, uint64(c.o.ID), at.term, at.commit
		heartbeat := &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: &lead, To: &self, Term: &term, Commit: &commit}
		c.Step(&transport.Inbound{Shard: uint32(c.o.Shard), From: lead, To: self, HW: at.hw, Raft: heartbeat})
	}

	at.skipped = min(silentTicks, c.o.ElectionTicks/2)
}

// countSkipped comes before each tick. After a quiescence, it adds the time since the peers were last known to live.
// So their loss is noticed as soon as if they had sent heartbeats. No lease is shortened, since none was running out.
func countSkipped(c *Core) {
	for ; c.at.skipped > 0; c.at.skipped-- {
		c.at.tick++
		if c.at.steps() && !c.outbound.transfer.asked { // A transfer has begun since, and gets its whole time.
			c.rn.Tick()
		}
	}
}
