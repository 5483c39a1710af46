package group

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// guests is the part for members of the classic protocol in a consumer group: JoinGroup is their
// heartbeat with news, the generation is their member epoch, SyncGroup fetches
// what they have, and Heartbeat tells them to join again when there is more to
// give up or to get. None of them leads: the coordinator assigns.
//
// It only translates: consumers never calls it.
type guests struct {
	*consumers
	later lateRefusals
}

// classicTimer names a timer of such a member: "join" (it is to join again) or
// "sync" (it is to fetch what it has).
func classicTimer(what, group, member string) timerKey {
	return timerKey{timerConsumerMisc, group, what + " " + member}
}

func (t *timers) cancelClassic(group, member string) {
	t.cancel(classicTimer("join", group, member))
	t.cancel(classicTimer("sync", group, member))
}

// expectJoin gives a member its rebalance time-out to join again, once.
func (c *guests) expectJoin(now int64, group string, m *consumerMember) {
	k, id := classicTimer("join", group, m.id), m.id
	if c.timers.byKey[k] == nil {
		c.timer(k, now+int64(m.rebalanceTimeout), func(now int64) { c.fence(now, group, id) })
	}
}

// join handles a JoinGroup to a group that has a consumerGroup. As in
// Kafka, its refusals do not repeat the member's id.
func (c *guests) join(now int64, g *groupState, call *Call, r *kmsg.JoinGroupRequest) {
	cg := g.consumer
	r.InstanceID = named(r.InstanceID)
	id := r.MemberID
	if id == "" {
		id = c.o.NewID()
	}
	if err := c.checkJoiner(cg, id, r); err != nil {
		c.reply(call, joinError("", err))
		return
	}
	if r.Version >= 4 && r.MemberID == "" && r.InstanceID == nil {
		c.reply(call, joinError(id, kerr.MemberIDRequired))
		return
	}
	profile, owned, err := c.topics.readJoin(r)
	if err != nil {
		c.reply(call, joinError("", err))
		return
	}
	// One that was fenced while it was away may not know, and still name what it
	// had: clients do so until they have a new assignment. It is a new member that
	// has nothing; checkCommit keeps it from what others have by now.
	ch := &change{g: g, cg: cg}
	m, err := c.joiningMember(ch, id, r)
	if err != nil {
		c.reply(call, joinError("", err))
		return
	}
	before := m.profile
	m.rack, m.classic = profile.rack, profile.classic
	if m.unnamed.keep(profile.owned) {
		ch.storeProfile(m)
	}
	m.clientID, m.clientHost = call.ClientID, call.ClientHost
	m.rebalanceTimeout = max(0, r.RebalanceTimeoutMillis)
	if r.Version == 0 {
		m.rebalanceTimeout = r.SessionTimeoutMillis
	}
	none := ""
	changed := ch.resubscribe(m, profile.names, &none)
	c.timers.cancel(timerKey{timerRevocation, g.name, m.id})
	c.timers.cancel(classicTimer("join", g.name, m.id))
	c.updateMember(now, ch, m, &before, changed, owned)

	resp := kmsg.NewPtrJoinGroupResponse()
	protocolType, protocol := consumerProtocolType, m.classic.protocols[0].name
	resp.MemberID, resp.Generation = m.id, m.epoch
	resp.ProtocolType, resp.Protocol = &protocolType, &protocol
	c.reply(call, resp)
	if c.migration.downgradable(cg) {
		c.migration.downgrade(now, ch, changed)
		return
	}
	c.extendSession(now, g.name, m)
	group, member := g.name, m.id
	c.timer(classicTimer("sync", group, member), now+int64(m.rebalanceTimeout), func(now int64) { c.fence(now, group, member) })
	ch.write(c.core)
}

// named is an instance id that is one: an empty one is none in a consumer group.
func named(instance *string) *string {
	if instance != nil && *instance == "" {
		return nil
	}
	return instance
}

// classicSays is what a JoinGroup says.
type classicSays struct {
	rack    string
	names   []string
	owned   []kmsg.ConsumerMemberMetadataOwnedPartition
	classic *classicProfile
}

// checkJoiner refuses whom the group cannot have.
func (c *guests) checkJoiner(cg *consumerGroup, id string, r *kmsg.JoinGroupRequest) *kerr.Error {
	switch {
	case c.o.ConsumerMigration == "disabled":
		// Otherwise the group would have both protocols for good (KAFKA-20640).
		return kerr.InconsistentGroupProtocol
	case len(id) > memberIDMax:
		return kerr.InvalidRequest
	}
	size := 0
	for _, p := range r.Protocols {
		size += 8 + len(p.Name) + len(p.Metadata)
	}
	if len(r.Protocols) > 0 {
		size += 2 * len(r.Protocols[0].Metadata) // its topics are stored once more
	}
	if size > profileMax {
		return kerr.InvalidRequest
	}
	if no := c.checkSize(r.Group, cg, r.MemberID, size); no != nil {
		return no.err
	}
	if r.ProtocolType != consumerProtocolType || !cg.supports(r.Protocols) {
		return kerr.InconsistentGroupProtocol
	}
	return nil
}

// readJoin reads a JoinGroup: what the member says, and what it owns.
func (v view) readJoin(r *kmsg.JoinGroupRequest) (classicSays, ownedSet, *kerr.Error) {
	var says classicSays
	owned := ownedSet{said: true, all: make(map[partition]bool)}
	var s kmsg.ConsumerMemberMetadata
	if err := s.ReadFrom(r.Protocols[0].Metadata); err != nil {
		return says, owned, kerr.InconsistentGroupProtocol
	}
	says.owned = s.OwnedPartitions
	for _, t := range s.OwnedPartitions {
		topic, ok := v.Topic(t.Topic)
		if !ok {
			owned.missing = v.missing
			continue
		}
		for _, i := range t.Partitions {
			owned.all[partition{topic.ID, i}] = true
		}
	}
	says.classic = &classicProfile{sessionTimeout: r.SessionTimeoutMillis}
	for _, p := range r.Protocols {
		// A frame's buffer is not ours to keep.
		says.classic.protocols = append(says.classic.protocols, protocol{name: p.Name, metadata: slices.Clone(p.Metadata)})
	}
	says.names = append([]string{}, s.Topics...)
	if s.Rack != nil {
		says.rack = *s.Rack
	}
	return says, owned, nil
}

// supports tells whether some protocol is common to all members that use the
// classic protocol and this list.
func (g *consumerGroup) supports(protocols []kmsg.JoinGroupRequestProtocol) bool {
	return slices.ContainsFunc(protocols, func(p kmsg.JoinGroupRequestProtocol) bool {
		for _, m := range g.members {
			if m.classic != nil && !slices.ContainsFunc(m.classic.protocols, func(q protocol) bool { return q.name == p.Name }) {
				return false
			}
		}
		return true
	})
}

// joiningMember finds or makes the member of a JoinGroup. A static one without
// an id takes the place of who had its instance id.
func (c *guests) joiningMember(ch *change, id string, r *kmsg.JoinGroupRequest) (*consumerMember, *kerr.Error) {
	cg := ch.cg
	if r.InstanceID == nil {
		if m := cg.members[id]; m != nil {
			return m, nil
		}
		return ch.newMember(id, ""), nil
	}
	old := cg.members[cg.static[*r.InstanceID]]
	switch {
	case r.MemberID == "" && old == nil:
		return ch.newMember(id, *r.InstanceID), nil
	case r.MemberID == "":
		return c.takeInstance(ch, old, id), nil
	case old == nil:
		return nil, kerr.UnknownMemberID
	case old.id != r.MemberID:
		return nil, kerr.FencedInstanceID
	}
	return old, nil
}

// classicMember finds the member that a request of the classic protocol names.
// One without an id is unknown, as in classicGroup.check.
func (g *consumerGroup) classicMember(id string, instance *string, generation int32) (*consumerMember, *kerr.Error) {
	if instance = named(instance); instance != nil && id != "" {
		switch current, ok := g.static[*instance]; {
		case !ok:
			return nil, kerr.UnknownMemberID
		case current != id:
			return nil, kerr.FencedInstanceID
		}
	}
	m := g.members[id]
	switch {
	case m == nil || m.classic == nil:
		return nil, kerr.UnknownMemberID
	case m.epoch != generation:
		return nil, kerr.IllegalGeneration
	}
	return m, nil
}

// sync handles a SyncGroup to a group that has a consumerGroup.
func (c *guests) sync(now int64, g *groupState, call *Call, r *kmsg.SyncGroupRequest) {
	m, err := g.consumer.classicMember(r.MemberID, r.InstanceID, r.Generation)
	switch {
	case err != nil:
		c.fail(call, err)
		return
	case r.ProtocolType != nil && *r.ProtocolType != consumerProtocolType,
		r.Protocol != nil && *r.Protocol != m.classic.protocols[0].name:
		c.fail(call, kerr.InconsistentGroupProtocol)
		return
	case c.outdated(now, g, m) && m.state != memberUnrevoked:
		// One that is to give up hears of it now, and joins again by itself.
		c.expectJoin(now, g.name, m)
		c.fail(call, kerr.RebalanceInProgress)
		return
	case c.topics.holdsMissing(m):
		// It would give up what cannot be told by name, and nobody would know.
		c.failAgain(now, classicTimer("again", g.name, m.id), call, kerr.RebalanceInProgress)
		return
	}
	c.timers.cancel(classicTimer("sync", g.name, m.id))
	c.extendSession(now, g.name, m)
	resp := kmsg.NewPtrSyncGroupResponse()
	resp.ProtocolType, resp.Protocol = r.ProtocolType, r.Protocol
	resp.MemberAssignment = c.topics.classicAssignment(m, m.assigned)
	c.reply(call, resp)
}

// heartbeat handles a Heartbeat to a group that has a consumerGroup.
func (c *guests) heartbeat(now int64, g *groupState, call *Call, r *kmsg.HeartbeatRequest) {
	cg := g.consumer
	m, err := cg.classicMember(r.MemberID, r.InstanceID, r.Generation)
	if err != nil {
		c.fail(call, err)
		return
	}
	c.extendSession(now, g.name, m)
	resp := kmsg.NewPtrHeartbeatResponse()
	if c.outdated(now, g, m) || m.state == memberUnrevoked || m.state == memberUnreleased && !cg.waits(m, c.topics.targetOf(cg, m)) {
		resp.ErrorCode = kerr.RebalanceInProgress.Code
		c.expectJoin(now, g.name, m)
	}
	c.reply(call, resp)
}

// outdated tells whether joining again takes a member to another epoch: there is
// a target of a later one. Where there is none yet, who beats in the new protocol
// makes it, as in Kafka; while nobody does, a member of the classic protocol must,
// by joining, or there would never be one. If it cannot be made yet, members
// would do nothing but join.
func (c *guests) outdated(now int64, g *groupState, m *consumerMember) bool {
	cg := g.consumer
	return m.epoch < cg.targetEpoch || m.epoch < cg.epoch && !cg.someoneBeats() && !c.targets.mustWait(now, g, cg)
}

// someoneBeats tells whether the group has a member that uses the new protocol
// and is not away.
func (g *consumerGroup) someoneBeats() bool {
	for _, m := range g.members {
		if m.classic == nil && m.epoch != epochLeaveStatic {
			return true
		}
	}
	return false
}

// waits tells whether somebody else still has what of its target a member is to get.
func (g *consumerGroup) waits(m *consumerMember, target []partition) bool {
	return slices.ContainsFunc(target, func(p partition) bool {
		o := g.owner[p]
		return o != nil && o != m
	})
}

// leave handles a LeaveGroup to a group that has a consumerGroup. An
// administrator may remove members of both protocols, static ones by instance.
func (c *guests) leave(now int64, g *groupState, call *Call, r *kmsg.LeaveGroupRequest) {
	var leaving []*consumerMember
	c.reply(call, leaveEach(r, func(l kmsg.LeaveGroupRequestMember) *kerr.Error {
		m, err := g.consumer.leaver(l)
		if err == nil && !slices.Contains(leaving, m) {
			leaving = append(leaving, m)
		}
		return err
	}))
	c.removeMembers(now, g, leaving)
}

func (g *consumerGroup) leaver(l kmsg.LeaveGroupRequestMember) (*consumerMember, *kerr.Error) {
	id := l.MemberID
	if named(l.InstanceID) != nil {
		current, ok := g.static[*l.InstanceID]
		switch {
		case !ok:
			return nil, kerr.UnknownMemberID
		case id != "" && id != current:
			return nil, kerr.FencedInstanceID
		}
		id = current
	}
	if m := g.members[id]; m != nil {
		return m, nil
	}
	return nil, kerr.UnknownMemberID
}
