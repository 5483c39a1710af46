package group

import (
	"hash/fnv"
	"maps"
	"slices"
	"strings"
)

func retentionKey(g *groupState) timerKey { return timerKey{kind: timerRetention, group: g.name} }

// scheduleRetention looks for expired offsets of a group from time to time.
// Groups take turns, by their names.
func (c *core) scheduleRetention(now int64, g *groupState) {
	h := fnv.New32a()
	h.Write([]byte(g.name)) // never fails
	every := max(c.o.RetentionCheck, 1)
	c.timer(retentionKey(g), now+1+int64(h.Sum32())%every, func(now int64) { c.retain(now, g) })
}

// retain deletes a group's expired offsets; a group without members that has
// no offsets left goes as well.
func (c *Coordinator) retain(now int64, g *groupState) {
	c.timer(retentionKey(g), now+max(c.o.RetentionCheck, 1), func(now int64) { c.retain(now, g) })
	delete(c.bare, g)
	var records []Record
	for _, topic := range slices.Sorted(maps.Keys(g.offsets)) {
		if g.isSubscribed(topic) {
			if g.consumer != nil {
				records = append(records, c.offsets.renewed(now, g, topic)...)
			}
			continue
		}
		for _, p := range slices.Sorted(maps.Keys(g.offsets[topic])) {
			if !g.pending.has(topic, p) && c.offsets.expired(now, g, g.offsets[topic][p]) {
				records = append(records, c.offsets.unsetOffset(g, topic, p))
			}
		}
	}
	c.writeEach(records)
	if g.hasOffsets() || g.is(shareKind) { // whose state is kept with the partitions
		return
	}
	switch {
	case g.consumer != nil && g.consumer.isEmpty():
		c.consumers.dropConsumer(g)
	case g.classic != nil && g.classic.state == stateEmpty && len(g.classic.pending) == 0:
		c.classics.dropClassic(g)
	}
	c.forget(g)
}

// renewed lets the time of offsets in use begin anew when half of it is over. They
// may have been committed long ago, in a quiet topic, and no record of a KIP-848 group
// says when its last member left: its offsets would be gone while it is restarted.
func (c *offsets) renewed(now int64, g *groupState, topic string) []Record {
	var records []Record
	for _, p := range slices.Sorted(maps.Keys(g.offsets[topic])) {
		o := g.offsets[topic][p]
		if o.expires >= 0 || c.replaced(topic, o) || !c.calendar.Reached(now, o.at+c.o.OffsetsRetention/2) {
			continue
		}
		o.at = c.calendar.Stamp(now)
		c.setOffset(g, topic, p, o)
		records = append(records, Record{Key: offsetKey(g.name, topic, p), Value: offsetValue(o)})
	}
	return records
}

// replaced: another topic has the name by now, though nobody saw the offset's
// own deleted. One that is older than the offset is what a view shows that is
// behind. It hides the offset, and deletes nothing. An offset without a topic's id
// has only its time to tell, by a clock that may differ from that of who made the topic.
func (c *offsets) replaced(topic string, o committed) bool {
	t, ok := c.topics.Topic(topic)
	return ok && o.precedes(t)
}

// IsReplaced tells whether the value of an offset's record is for an earlier topic of t's name.
// The group then has no such offset, although the record stays until it expires.
func IsReplaced(value []byte, t Topic) bool {
	o, err := parseOffset(value)
	return err == nil && o.precedes(t)
}

func (o committed) precedes(t Topic) bool {
	if t.ID == o.topicID {
		return false
	}
	at := o.at
	if o.topicID == ([16]byte{}) {
		at += clocksDiffer
	}
	return t.Created > at
}

// clocksDiffer is by how much in ms the clocks of brokers may.
const clocksDiffer = 60_000

// expired tells whether an offset's time is over (KIP-211): counted from when
// the group became empty; for simple groups, and for topics that no member of
// a stable group subscribes, from the commit. Unlike in Kafka, a later commit
// for an empty group counts too: a mirror's cut-over relies on it.
func (c *offsets) expired(now int64, g *groupState, o committed) bool {
	base := o.at
	if cg := g.classic; cg != nil && cg.protocolType != "" {
		switch {
		case cg.state == stateEmpty:
			base = max(cg.since, o.at)
		case cg.state != stateStable || cg.subscribed == nil || cg.protocolType != consumerProtocolType:
			return false
		}
	}
	if o.expires >= 0 {
		return c.calendar.Reached(now, o.expires)
	}
	return c.calendar.Reached(now, base+c.o.OffsetsRetention)
}

// dropDeleted deletes the offsets of topics that were deleted.
func (c *offsets) dropDeleted() {
	var gone [][16]byte
	for id := range c.byTopic {
		if c.isDeleted(id) {
			gone = append(gone, id)
		}
	}
	slices.SortFunc(gone, func(a, b [16]byte) int { return slices.Compare(a[:], b[:]) })
	for _, id := range gone {
		groups := slices.SortedFunc(maps.Keys(c.byTopic[id]), func(a, b *groupState) int { return strings.Compare(a.name, b.name) })
		for _, g := range groups {
			c.dropTopic(g, id)
		}
	}
}

// dropTopic deletes a group's offsets of one topic.
func (c *offsets) dropTopic(g *groupState, id [16]byte) {
	records := c.dropPending(g, func(_ spot, o *pendingOffset) bool { return o.topicID == id })
	for _, topic := range slices.Sorted(maps.Keys(g.offsets)) {
		for _, p := range slices.Sorted(maps.Keys(g.offsets[topic])) {
			if g.offsets[topic][p].topicID == id {
				records = append(records, c.unsetOffset(g, topic, p))
			}
		}
	}
	c.writeEach(records)
	c.linger(g)
}
