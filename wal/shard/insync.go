package shard

import (
	"math"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

const (
	// recordAgainTicks is the pause after a record that could not be written.
	recordAgainTicks = 5
	// stalledTicks is how long a shrink may wait for its record before that is told.
	stalledTicks = 20
)

// InSyncOptions make a leader keep an in-sync set (Kafka's ISR): an entry is
// acknowledged when it is committed and durable on every member.
type InSyncOptions struct {
	// A member is taken out when it has not answered for SilentTicks (20: 1 s), or has
	// lacked something that is committed for LagTicks (60: 3 s).
	SilentTicks, LagTicks int
	// Absent, if not nil, tells that a replica's broker has signed off. It is taken out
	// at once, while it may still answer, so that nobody waits when it stops.
	Absent func(ReplicaID) bool
	// Binding, if not nil, tells whether all replicas keep such a set when they lead.
	Binding func() bool
	// Leased, if not nil, tells whether every replica proves itself complete only under a
	// lease. Then a shrink that cannot be recorded takes effect after LeaseTicks (90: 4.5 s).
	Leased     func() bool
	LeaseTicks int
	// Publish, if not nil, is told of each change, before any waiter is answered by it.
	Publish func(InSync)
}

// InSync is the in-sync set as the leader has it; elsewhere it has no members.
type InSync struct {
	// Members have all that this leader acknowledges. They are sorted, and never change.
	Members []ReplicaID
	// Recorded: a record of this term names them. Until then they are all voters.
	Recorded bool
	// Stalled: nothing is acknowledged, since a member has fallen out and that cannot
	// be recorded.
	Stalled bool
	// Unrecorded are not waited for any more, although the record in force may name them.
	Unrecorded []ReplicaID
	// Wanted are waited for until at least LeaseTicks from now. Complete are those of them
	// that have all that was ever acknowledged.
	Wanted, Complete []ReplicaID
}

// InSyncRecord names replicas each of which has every acknowledged entry, for as long as
// it is the record in force: the one with the highest Term and, in it, Number. It is
// kept in a place that outlives the replicas. The same one may be written again.
type InSyncRecord struct {
	Term, Number uint64
	Members      []ReplicaID
	// Binding is false if a replica may come to lead that does not keep to the record.
	Binding bool
}

// inSync is a leader's in-sync set, for the length of its term.
//
// Invariant: whichever record is in force, or may yet come to be, each replica that it
// names has all that is acknowledged. So acknowledgements wait for a gate, which is
// promised and wanted together, and these rules hold:
//
//   - A new leader does not know what earlier ones have recorded, or have on its way: it
//     waits for all voters until a record of its own term is confirmed.
//   - A record names only replicas that have the term's first entry, and with it all that
//     a deposed leader may still acknowledge, and the high watermark.
//   - Who joins is in the gate before the record is written; who is taken out stays there
//     until it is confirmed. After an unclear write the gate is the union of both outcomes.
//   - A replica leaves the record before it leaves Raft's configuration (retains): the
//     next leader would not wait for it.
//
// The one exception is a replica whose lease has run out (leases).
type inSync struct {
	o       *Options
	at      *standing
	members *membership
	room    *logRoom
	pace    *pace
	inSyncTerm
}

// inSyncTerm is what ends with a term. Its lists are sorted, and replaced as a whole.
type inSyncTerm struct {
	InSync
	// promised are those whom a record may name; wanted those whom the next one is to.
	promised, wanted []ReplicaID
	// last is the newest record that was asked for.
	last               InSyncRecord
	writing, confirmed bool
	againTick          uint64 // no write before
	// blockedTicks is for how long the gate has had a replica that does not keep up.
	blockedTicks int
	leases       leases
}

// kept tells whether there is a set: the policy asks for one, and this replica leads.
func (s *inSync) kept() bool { return s.promised != nil }

// follow begins the set when this replica is ready to lead, and ends it with the term.
func (s *inSync) follow() {
	switch leads := s.o.InSync != nil && s.at.ready(); {
	case leads && s.last.Term != s.at.term:
		all := s.members.voters()
		// A lone voter is all that any record names: it need not write one.
		alone := len(all) == 1
		s.inSyncTerm = inSyncTerm{promised: all, wanted: all, last: InSyncRecord{Term: s.at.term}, confirmed: alone}
		s.publish(InSync{Members: all, Recorded: alone})
	case !leads && s.kept():
		s.inSyncTerm = inSyncTerm{}
		s.publish(InSync{})
	}
}

func (s *inSync) publish(now InSync) {
	s.InSync = now
	if tell := s.o.InSync.Publish; tell != nil {
		tell(s.current())
	}
}

// current is the set as others see it.
func (s *inSync) current() InSync {
	now := s.InSync
	now.Wanted, now.Complete, now.Unrecorded = s.wanted, s.leases.complete, s.leases.expired
	if len(now.Unrecorded) > 0 {
		now.Members, now.Recorded = s.wanted, false
	}
	return now
}

// gate is the index up to which the set lets entries be acknowledged.
func (s *inSync) gate(rn *node) uint64 {
	if !s.kept() || s.at.commit <= s.at.hw {
		return math.MaxUint64
	}
	return leastMatch(rn, func(id ReplicaID) bool { return s.waitsFor(id) && !slices.Contains(s.leases.expired, id) })
}

func (s *inSync) waitsFor(id ReplicaID) bool {
	return slices.Contains(s.promised, id) || slices.Contains(s.wanted, id)
}

// retains names a replica that a change must not unseat yet; 0 if there is none.
func (s *inSync) retains(changes []*raftpb.ConfChangeSingle) ReplicaID {
	for _, id := range unseated(changes) {
		if s.waitsFor(id) {
			return id
		}
	}
	return 0
}

// leastMatch is the index up to which all chosen replicas hold the log durably.
func leastMatch(rn *node, chosen func(ReplicaID) bool) uint64 {
	least := uint64(math.MaxUint64)
	rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		if chosen(ReplicaID(id)) {
			least = min(least, pr.Match)
		}
	})
	return least
}

// tick decides anew who is wanted. late is by how many ticks the driver runs late. It tells
// whether the members have changed.
func (s *inSync) tick(rn *node, late int) (changed bool) {
	if !s.kept() {
		return false
	}
	before := s.current()
	voters := s.members.voters()
	unfit := func(id ReplicaID) bool {
		return id != s.o.ID && !s.pace.keepsUp(id, slices.Contains(s.wanted, id), late)
	}
	if !slices.Equal(voters, s.wanted) || slices.ContainsFunc(voters, unfit) || slices.ContainsFunc(voters, s.leaves) {
		s.wanted = s.choose(slices.DeleteFunc(slices.Clone(voters), unfit), (len(voters)+1)/2)
	}
	s.tickLeases(rn)
	blocks := func(id ReplicaID) bool { return unfit(id) && !slices.Contains(s.leases.expired, id) }
	if s.blockedTicks++; !slices.ContainsFunc(s.promised, blocks) {
		s.blockedTicks = 0
	}
	if s.last.Members != nil && s.last.Binding != s.binding() {
		s.again()
	}
	s.Stalled = s.blockedTicks > stalledTicks
	now := s.current()
	changed = !slices.Equal(now.Members, before.Members) || !slices.Equal(now.Unrecorded, before.Unrecorded)
	if changed || now.Stalled != before.Stalled || !slices.Equal(now.Wanted, before.Wanted) || !slices.Equal(now.Complete, before.Complete) {
		s.publish(s.InSync)
	}
	return changed
}

// choose picks the members out of the voters that keep up. With fewer than least nothing
// is committed: to go below that would give a proof away and gain nothing.
func (s *inSync) choose(fit []ReplicaID, least int) []ReplicaID {
	var staying, going []ReplicaID
	for _, id := range fit {
		switch {
		case s.members.removes(id):
		case id != s.o.ID && s.aboutToGo(id):
			going = append(going, id)
		default:
			staying = append(staying, id)
		}
	}
	if len(staying) < least {
		staying = union(staying, going)
	}
	if len(staying) < least {
		staying = union(staying, s.wanted)
	}
	return staying
}

// leaves tells a voter that choose would rather do without.
func (s *inSync) leaves(id ReplicaID) bool {
	return s.members.removes(id) || id != s.o.ID && s.aboutToGo(id)
}

// aboutToGo tells a follower that keeps up, and will not for long: it is dismissed, its
// broker has signed off, or its volume is full.
func (s *inSync) aboutToGo(id ReplicaID) bool {
	absent := s.o.InSync.Absent
	return s.members.dismisses(id, s.at.tick) || absent != nil && absent(id) || s.room.peers[uint64(id)].full
}

// due returns the record that is to be written now, or nil.
func (s *inSync) due(rn *node) *InSyncRecord {
	if !s.kept() || s.writing || s.at.tick < s.againTick || s.confirmed && slices.Equal(s.wanted, s.promised) {
		return nil
	}
	if leastMatch(rn, func(id ReplicaID) bool { return slices.Contains(s.wanted, id) }) < max(s.at.firstOwn, s.at.hw) {
		return nil // the gate holds the high watermark until they have it
	}
	return s.write()
}

// write makes the record of those who are wanted.
func (s *inSync) write() *InSyncRecord {
	if !slices.Equal(s.wanted, s.last.Members) {
		s.last = InSyncRecord{Term: s.last.Term, Number: s.last.Number + 1, Members: s.wanted, Binding: s.binding()}
	}
	s.promised, s.writing, s.confirmed = union(s.promised, s.wanted), true, false
	return new(s.last)
}

func (s *inSync) binding() bool { return s.o.InSync.Binding == nil || s.o.InSync.Binding() }

// again makes a new record due, though the members are the same.
func (s *inSync) again() {
	if !s.writing {
		s.last.Members, s.confirmed = nil, false
	}
}

// written takes the answer to a record. Any error leaves open whether it is in force.
func (s *inSync) written(r *InSyncRecord, err error) {
	if r.Term != s.last.Term {
		return
	}
	s.writing = false
	if err != nil {
		s.againTick = s.at.tick + recordAgainTicks
		return
	}
	both := len(union(s.Members, r.Members))
	s.o.Stats.Shrinks.Add(uint64(both - len(r.Members)))
	s.o.Stats.Expands.Add(uint64(both - len(s.Members)))
	s.promised, s.confirmed, s.blockedTicks = r.Members, true, 0
	s.leases.expired = slices.DeleteFunc(slices.Clone(s.leases.expired), func(id ReplicaID) bool { return !slices.Contains(r.Members, id) })
	s.publish(InSync{Members: r.Members, Recorded: true})
}

func union(a, b []ReplicaID) []ReplicaID {
	all := slices.Concat(a, b)
	slices.Sort(all)
	return slices.Compact(all)
}

// Recorded answers Outbox.Record: with nil once the record is durable, and was then seen
// to be the one in force.
func (c *Core) Recorded(r *InSyncRecord, err error) {
	c.inSync.written(r, err)
	c.published.again = c.published.again || err == nil
	c.advance()
}
