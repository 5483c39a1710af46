package group

import (
	"cmp"
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/group/assign"
)

// A living group changes its protocol without a break (KIP-848): a classic
// group whose members are consumers is upgraded when the first member of the
// new protocol joins, and downgraded when the last of them is gone. In between
// it is a consumer group, in which members of the classic protocol are served
// as consumer_guests.go says.

// mayUpgrade and mayDowngrade read the policy.
func (o *Options) mayUpgrade() bool {
	return o.ConsumerMigration == "bidirectional" || o.ConsumerMigration == "upgrade"
}

func (o *Options) mayDowngrade() bool {
	return o.ConsumerMigration == "bidirectional" || o.ConsumerMigration == "downgrade"
}

// migration turns a living group of one protocol into one of the other. Every member keeps
// what it has, and the whole change is one write.
type migration struct {
	*core
	classics *classics
}

// upgraded is the consumer group that a living classic group becomes: each
// member is at the classic generation, and has what the last assignment gave
// it, and what it said to own when it last joined: a cooperative member gives
// that up once it has its assignment, and may not have it yet. The target may
// be out of date, so that the join that upgrades the group makes a new group
// epoch (KAFKA-21582).
func (c *migration) upgraded(g *groupState) (*consumerGroup, *refusal) {
	cg := g.classic
	cannot := func(why string) (*consumerGroup, *refusal) {
		return nil, refuse(kerr.GroupIDNotFound, "Group %s stays with the classic protocol while it has members: %s.", g.name, why)
	}
	switch {
	case !c.o.mayUpgrade():
		return cannot("group.consumer.migration.policy allows no upgrade")
	case cg.protocolType != consumerProtocolType:
		return cannot("they are not consumers")
	case len(cg.members) > c.o.ConsumerMaxSize, tooManyKeys(g.name, len(cg.members)+1):
		return cannot("there are too many of them for a consumer group")
	}
	out := newConsumerGroup()
	out.epoch, out.targetEpoch = cg.generation, cg.generation
	says, taken := make(map[string]*kmsg.ConsumerMemberMetadata), make(claims)
	for _, m := range cg.order {
		says[m.id] = new(kmsg.ConsumerMemberMetadata)
		n, err := c.topics.upgradedMember(out, m, cg.protocol, says[m.id], taken)
		if err != nil {
			return cannot(err.Error())
		}
		if len(n.profileRecord(g.name).Value) > 2*profileMax {
			return cannot("member " + n.id + " says too much of itself")
		}
		if a := assignmentOf(n.assigned); len(a) > 0 {
			out.target[n.id] = a
		}
		out.add(n)
	}
	// Who was away may still name what is another's by now: the later generation counts.
	ids := out.ids()
	slices.SortStableFunc(ids, func(a, b string) int { return cmp.Compare(says[b].Generation, says[a].Generation) })
	for _, id := range ids {
		for _, o := range says[id].OwnedPartitions {
			out.hold(c.topics, out.members[id], o.Topic, taken.claim(o.Topic, o.Partitions))
		}
	}
	return out, nil
}

// claims are the partitions that have got an owner in an upgrade. They go by their
// topic's name, since the view may lack the topic.
type claims map[string]map[int32]bool

// claim takes those of the partitions that are nobody's yet, and returns them.
func (c claims) claim(topic string, indexes []int32) (free []int32) {
	if c[topic] == nil {
		c[topic] = make(map[int32]bool)
	}
	for _, i := range indexes {
		if !c[topic][i] {
			c[topic][i] = true
			free = append(free, i)
		}
	}
	return free
}

var (
	errMalformed = errors.New("a member's subscription or assignment cannot be decoded")
	errUserData  = errors.New("their assignor keeps data of its own; move them to a built-in assignor first")
)

// upgradedMember is a member of the consumer group that a classic group becomes.
func (v view) upgradedMember(cg *consumerGroup, m *member, protocolName string, s *kmsg.ConsumerMemberMetadata, taken claims) (*consumerMember, error) {
	metadata := m.metadata(protocolName)
	if len(metadata) == 0 && len(m.protocols) > 0 {
		// Before the first generation there is no protocol; all of a member's
		// name the same topics.
		metadata = m.protocols[0].metadata
	}
	if err := s.ReadFrom(metadata); err != nil {
		return nil, errMalformed
	}
	n := &consumerMember{id: m.id}
	n.clientID, n.clientHost, n.rebalanceTimeout = m.clientID, m.clientHost, m.rebalanceTimeout
	if m.instance != nil {
		n.instance = *m.instance
	}
	if s.Rack != nil {
		n.rack = *s.Rack
	}
	n.classic = &classicProfile{sessionTimeout: m.sessionTimeout, protocols: m.protocols}
	n.state, n.epoch, n.previous = memberStable, cg.epoch, cg.epoch
	if len(m.assignment) > 0 {
		var a kmsg.ConsumerMemberAssignment
		if err := a.ReadFrom(m.assignment); err != nil {
			return nil, errMalformed
		}
		if len(a.UserData) > 0 {
			return nil, errUserData
		}
		for _, t := range a.Topics {
			cg.hold(v, n, t.Topic, taken.claim(t.Topic, t.Partitions))
		}
	}
	n.sub = cg.subscribe(sortedNames(s.Topics), "")
	return n, nil
}

// sortedIndexes is list sorted, each once.
func sortedIndexes(list []int32) []int32 {
	out := slices.Clone(list)
	slices.Sort(out)
	return slices.Compact(out)
}

// assignmentOf is the target that holdings are.
func assignmentOf(list []holding) assign.Assignment {
	var a assign.Assignment
	for _, h := range list {
		if n := len(a); n == 0 || a[n-1].Topic != h.topic {
			a = append(a, assign.Partitions{Topic: h.topic})
		}
		a[len(a)-1].Indexes = append(a[len(a)-1].Indexes, h.index)
	}
	return a
}

// leaveClassic ends the classic group whose place ch.cg takes. Whoever waits
// is to join again.
func (c *consumers) leaveClassic(now int64, ch *change) {
	g, cg := ch.g, ch.g.classic
	for _, id := range slices.Sorted(maps.Keys(cg.pending)) {
		c.classics.forgetPending(g, id)
	}
	for _, m := range cg.order {
		c.classics.answerJoin(cg, m, joinError(m.id, kerr.RebalanceInProgress))
		c.classics.answerSync(m, syncError(kerr.RebalanceInProgress))
		c.timers.cancel(sessionKey(g, m.id))
	}
	c.timers.cancel(joinKey(g))
	c.timers.cancel(syncKey(g))
	ch.add(g.classicTombstones()...)
	c.classics.settle(cg)
	g.classic = nil
	if len(cg.members) == 0 {
		return
	}
	ch.upgraded = true
	for _, id := range ch.cg.ids() {
		m := ch.cg.members[id]
		if m.classic == nil {
			continue // who joins has no session yet
		}
		ch.storeProfile(m)
		ch.add(m.standingRecord(g.name))
		if a := ch.cg.target[id]; len(a) > 0 {
			ch.add(targetRecord(g.name, id, a))
		}
		c.extendSession(now, g.name, m)
	}
}

// downgradable tells whether a group has only members of the classic protocol
// left and may become a classic group. While the view lacks a topic of theirs it
// may not: the classic protocol knows topics by their names.
func (c *migration) downgradable(cg *consumerGroup) bool {
	n := len(cg.members)
	if n == 0 || n > c.o.MaxSize || !c.o.mayDowngrade() || cg.classicMembers() != n {
		return false
	}
	for _, m := range cg.members {
		if c.topics.holdsMissing(m) {
			return false
		}
	}
	return c.topics.downgraded(cg).bytes <= c.o.MaxGroupBytes
}

// downgraded is the classic group that a consumer group becomes.
func (v view) downgraded(cg *consumerGroup) *classicGroup {
	out := newClassicGroup()
	out.generation = cg.epoch
	for _, id := range cg.ids() {
		out.add(v.downgradedMember(cg.members[id]), consumerProtocolType)
	}
	out.protocol = out.vote()
	out.subscribed = out.subscriptions()
	return out
}

// downgrade makes a group a classic one. Its generation is the group epoch,
// its assignment what everyone has; Kafka's is the target, of which a member may
// be far, and an upgrade would take it for the truth. If these differ, or
// rebalance says so, all are to join again at once.
func (c *migration) downgrade(now int64, ch *change, rebalance bool) {
	g, old := ch.g, ch.cg
	cg := c.topics.downgraded(old)
	ch.add(Record{Key: key(g.name, kindConsumerGroup, "")})
	for _, id := range old.ids() {
		rebalance = rebalance || !old.members[id].reconciled(old.epoch)
		ch.add(old.memberTombstones(g.name, id)...)
		c.timers.cancelMember(g.name, id)
	}
	c.timers.cancel(timerKey{timerConsumerMisc, g.name, "regex"})
	c.timers.cancel(timerKey{timerConsumerMisc, g.name, "blind"})
	c.timers.cancel(timerKey{timerConsumerMisc, g.name, "lent"})
	g.consumer, g.classic = nil, cg
	cg.enter(c.calendar.Stamp(now), stateStable)
	stored := *cg
	if rebalance {
		// A coordinator that takes over must know that members are to rejoin.
		stored.state = statePreparing
	}
	cg.stored = true
	ch.add(Record{Key: key(g.name, kindClassic, ""), Value: classicValue(&stored)})
	for _, m := range cg.order {
		ch.add(memberRecord(g, m))
		c.classics.touch(now, g, m)
	}
	ch.write(c.core)
	if rebalance {
		c.classics.rebalance(now, g)
	}
}

// downgradedMember is a member of the classic group that a consumer group becomes.
func (v view) downgradedMember(m *consumerMember) *member {
	out := &member{
		id: m.id, clientID: m.clientID, clientHost: m.clientHost, changed: true,
		rebalanceTimeout: m.rebalanceTimeout, sessionTimeout: m.classic.sessionTimeout, protocols: m.classic.protocols,
	}
	if m.instance != "" {
		s := m.instance
		out.instance = &s
	}
	out.assignment = v.classicAssignment(m, union(m.assigned, m.revoking))
	return out
}

// classicAssignment is an assignment as a member of the classic protocol reads
// it: with topics' names, in the version of what the member says.
func (v view) classicAssignment(m *consumerMember, list []holding) []byte {
	a := kmsg.ConsumerMemberAssignment{}
	if metadata := m.classic.protocols[0].metadata; len(metadata) >= 2 {
		a.Version = int16(binary.BigEndian.Uint16(metadata))
	}
	at := make(map[assign.TopicID]int)
	for _, p := range list {
		i, ok := at[p.topic]
		if !ok {
			t, exists := v.TopicByID(p.topic)
			if !exists {
				continue
			}
			i = len(a.Topics)
			at[p.topic] = i
			a.Topics = append(a.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: t.Name})
		}
		a.Topics[i].Partitions = append(a.Topics[i].Partitions, p.index)
	}
	a.Topics = append(a.Topics, m.unnamed.topics()...)
	return a.AppendTo(nil)
}
