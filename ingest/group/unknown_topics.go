package group

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/group/assign"
)

// unnamed is what a member of the classic protocol has of topics that the view
// does not show, by the topic's name: that protocol names no ids, and the view
// of a broker that has just begun to lead may be behind. It becomes holdings
// once the view shows the topic, before anybody else can get it, unless the
// member has joined again by then and does not name it any more. It is stored
// with the member's profile.
type unnamed map[string][]int32

// unnamedProtocol is the name under which it stands in a profile, as one more
// protocol of the member: its metadata is an assignment of the classic protocol.
const unnamedProtocol = "\x00has"

// topics is u as the classic protocol spells it.
func (u unnamed) topics() []kmsg.ConsumerMemberAssignmentTopic {
	var out []kmsg.ConsumerMemberAssignmentTopic
	for _, name := range slices.Sorted(maps.Keys(u)) {
		out = append(out, kmsg.ConsumerMemberAssignmentTopic{Topic: name, Partitions: sortedIndexes(u[name])})
	}
	return out
}

// loadUnnamed takes it out of the protocols of a profile that is loaded.
func (m *consumerMember) loadUnnamed() {
	last := len(m.classic.protocols) - 1
	if last < 1 || m.classic.protocols[last].name != unnamedProtocol {
		return
	}
	var a kmsg.ConsumerMemberAssignment
	if err := a.ReadFrom(m.classic.protocols[last].metadata); err != nil {
		return // a client's own protocol of that name
	}
	m.classic.protocols = m.classic.protocols[:last]
	m.unnamed = make(unnamed)
	for _, t := range a.Topics {
		m.unnamed[t.Topic] = append(m.unnamed[t.Topic], t.Partitions...)
	}
}

// hold notes that a member of the classic protocol has partitions, however they
// are listed. What has an owner already stays with that one.
func (g *consumerGroup) hold(topics view, m *consumerMember, name string, indexes []int32) {
	topic, ok := topics.Topic(name)
	before := len(m.assigned)
	for _, i := range sortedIndexes(indexes) {
		p := partition{topic.ID, i}
		switch {
		case i < 0:
		case !ok || i >= topic.Partitions:
			if m.unnamed == nil {
				m.unnamed = make(unnamed)
			}
			m.unnamed[name] = append(m.unnamed[name], i)
		case g.owner[p] == nil:
			g.owner[p] = m
			m.assigned = append(m.assigned, holding{p, g.epoch})
		}
	}
	if len(m.assigned) > before {
		slices.SortFunc(m.assigned, func(x, y holding) int { return x.compare(y.partition) })
	}
}

// unnamedOwner returns the member that has a partition which the view does not show, or nil.
func (g *consumerGroup) unnamedOwner(topic string, index int32) *consumerMember {
	for _, m := range g.members {
		if slices.Contains(m.unnamed[topic], index) {
			return m
		}
	}
	return nil
}

// nameHeld looks for unnamed topics in a new view.
func (c *consumers) nameHeld(g *groupState) {
	ch := &change{g: g, cg: g.consumer}
	for _, id := range ch.cg.ids() {
		m := ch.cg.members[id]
		was, before := m.unnamed, len(m.assigned)
		m.unnamed, m.assigned = nil, slices.Clone(m.assigned)
		for _, name := range slices.Sorted(maps.Keys(was)) {
			ch.cg.hold(c.topics, m, name, was[name])
		}
		if len(m.assigned) > before {
			ch.add(m.standingRecord(g.name))
		}
		if len(was) > 0 {
			ch.storeProfile(m)
		}
	}
	ch.write(c.core)
}

// keep forgets topics that the member does not name any more, and tells whether
// there were such.
func (u unnamed) keep(named []kmsg.ConsumerMemberMetadataOwnedPartition) (fewer bool) {
	for name := range u {
		if !slices.ContainsFunc(named, func(o kmsg.ConsumerMemberMetadataOwnedPartition) bool { return o.Topic == name }) {
			delete(u, name)
			fewer = true
		}
	}
	return fewer
}

// lostLent tells whether members of the classic protocol have something of topics
// that the view has lacked for blindMax: these were deleted, and this broker has
// not seen it.
func (c *targets) lostLent(now int64, g *groupState) bool {
	cg, misses := g.consumer, false
	for _, m := range cg.members {
		misses = misses || m.classic != nil && (len(m.unnamed) > 0 || c.topics.holdsMissing(m))
	}
	wait, began := cg.lent.more(now, misses)
	if began {
		c.lookAgain(now+blindMax, g.name, "lent")
	}
	return misses && !wait
}

// letGo takes missing topics from the members of the classic protocol, and from
// the target, so that nobody is given them again. These members would name them as
// theirs for ever, since they are told so, or wait for ever to be told.
func (ch *change) letGo(topics view) {
	cg := ch.cg
	gone := func(h holding) bool { return topics.missing(h.topic) }
	for _, id := range cg.ids() {
		m := cg.members[id]
		a := slices.DeleteFunc(slices.Clone(cg.target[id]), func(p assign.Partitions) bool { return topics.missing(p.Topic) })
		if len(a) < len(cg.target[id]) {
			ch.add(targetRecord(ch.g.name, id, a))
			if cg.target[id] = a; len(a) == 0 {
				delete(cg.target, id)
			}
		}
		if m.classic == nil {
			continue
		}
		if len(m.unnamed) > 0 {
			m.unnamed = nil
			ch.storeProfile(m)
		}
		if topics.holdsMissing(m) {
			cg.disown(m)
			m.assigned = slices.DeleteFunc(slices.Clone(m.assigned), gone)
			m.revoking = slices.DeleteFunc(slices.Clone(m.revoking), gone)
			cg.own(m)
			ch.add(m.standingRecord(ch.g.name))
		}
	}
}
