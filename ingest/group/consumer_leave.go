package group

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// memberLeaves handles a heartbeat that leaves. A static member may leave to
// come back (epochLeaveStatic): it keeps what it has until its session ends.
func (c *consumers) memberLeaves(now int64, call *Call, r *kmsg.ConsumerGroupHeartbeatRequest) *refusal {
	g, no := c.groupOfKind(consumerKind, r.Group)
	if no != nil {
		return no
	}
	cg := g.consumer
	m := cg.members[r.MemberID]
	if r.InstanceID != nil {
		m = cg.members[cg.static[*r.InstanceID]]
		if m == nil {
			return refuse(kerr.UnknownMemberID, "No member of the group has the instance id %s.", *r.InstanceID)
		}
		if m.id != r.MemberID {
			return fencedInstance(m, r.MemberID)
		}
	}
	if m == nil {
		return unknownMember(r.MemberID, r.Group)
	}
	if r.MemberEpoch == epochLeaveStatic {
		c.leaveForNow(g, m)
	} else {
		c.removeMembers(now, g, []*consumerMember{m})
	}
	resp := kmsg.NewPtrConsumerGroupHeartbeatResponse()
	id := r.MemberID
	resp.MemberID, resp.MemberEpoch = &id, r.MemberEpoch
	c.reply(call, resp)
	return nil
}

// leaveForNow notes that a static member is away. What it was to give up it
// has given up.
func (c *consumers) leaveForNow(g *groupState, m *consumerMember) {
	cg := g.consumer
	cg.disown(m)
	m.epoch, m.revoking = epochLeaveStatic, nil
	cg.own(m)
	c.timers.cancel(timerKey{timerRevocation, g.name, m.id})
	c.write(m.standingRecord(g.name))
}

// removeMembers lets members go, all at once: they left, or are fenced. Their
// partitions are free from here on. If only members of the classic protocol
// are left, the group becomes one of that.
func (c *consumers) removeMembers(now int64, g *groupState, members []*consumerMember) {
	if len(members) == 0 {
		return
	}
	ch := &change{g: g, cg: g.consumer}
	for _, m := range members {
		ch.add(ch.cg.memberTombstones(g.name, m.id)...)
		c.timers.cancelMember(g.name, m.id)
		ch.cg.remove(m)
	}
	if c.migration.downgradable(ch.cg) {
		c.migration.downgrade(now, ch, true)
		return
	}
	c.targets.bump(now, ch)
	ch.write(c.core)
}

// fence removes a member by the clock.
func (c *consumers) fence(now int64, group, member string) {
	if g := c.group(group); g != nil && g.consumer != nil {
		if m := g.consumer.members[member]; m != nil {
			c.removeMembers(now, g, []*consumerMember{m})
		}
	}
}

// extendSession begins a member's session anew.
func (c *consumers) extendSession(now int64, group string, m *consumerMember) {
	timeout := c.o.timing(m.kind, group).SessionTimeout
	if m.classic != nil {
		timeout = int64(m.classic.sessionTimeout)
	}
	k := timerKey{timerConsumer, group, m.id}
	if !c.timers.extend(k, now+timeout) {
		c.timer(k, now+timeout, func(now int64) { c.fence(now, group, k.member) })
	}
}

// watchRevocation gives a member that is to give up partitions the time for it
// that it asked for (max.poll.interval.ms). It is fenced if it has not come to
// another epoch by then. Members of the classic protocol are watched otherwise.
func (c *consumers) watchRevocation(now int64, group string, m *consumerMember) {
	k := timerKey{timerRevocation, group, m.id}
	if m.state != memberUnrevoked || m.classic != nil {
		c.timers.cancel(k)
		return
	}
	epoch := m.epoch
	c.timer(k, now+int64(m.rebalanceTimeout), func(now int64) {
		g := c.group(group)
		if g == nil || g.consumer == nil {
			return
		}
		if m := g.consumer.members[k.member]; m != nil && m.epoch == epoch {
			c.fence(now, group, k.member)
		}
	})
}

// cancelMember unsets all timers of a consumer group's member.
func (t *timers) cancelMember(group, member string) {
	t.cancel(timerKey{timerConsumer, group, member})
	t.cancel(timerKey{timerRevocation, group, member})
	t.cancelClassic(group, member)
}

// consumerLoaded begins to serve a group that was loaded: sessions begin anew,
// and so does the time for giving up partitions.
func (c *consumers) consumerLoaded(now int64, g *groupState) {
	c.targets.match(now, g, g.consumer, true)
	c.topics.replan(g.consumer)
	c.nameHeld(g)
	for _, id := range g.consumer.ids() {
		m := g.consumer.members[id]
		c.extendSession(now, g.name, m)
		if m.state == memberUnrevoked {
			c.watchRevocation(now, g.name, m)
		}
	}
	c.topicsMoved(now, g)
}

// dropConsumer ends a KIP-848 group that has no members; its offsets stay.
func (c *consumers) dropConsumer(g *groupState) {
	c.write(g.consumer.tombstones(g.name)...)
	g.consumer = nil
}
