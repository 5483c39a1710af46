package mirror

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
)

// One group id may serve several applications. If the consumer of orders has moved, that tells nothing of the
// group's offsets in payments. So this file decides for each topic whether a group reads it in the target.

// assignedTopics returns what the members of some groups read. A group is left out if that is not known, as during a
// rebalance or after a failed request. Only its offsets can then show that it has moved.
func (c *cluster) assignedTopics(ctx context.Context, groups []string) map[string][]string {
	assigned := map[string][]string{}
	if len(groups) == 0 { // That would describe all.
		return assigned
	}

	classic, _ := c.DescribeGroups(ctx, groups...)
	for name, g := range classic {
		if topics := g.AssignedPartitions().Topics(); len(topics) > 0 {
			assigned[name] = topics
		}
	}

	others := slices.DeleteFunc(slices.Clone(groups), func(name string) bool { return assigned[name] != nil })
	if len(others) == 0 {
		return assigned
	}

	described, _ := c.DescribeConsumerGroups(ctx, others...)
	for name, g := range described {
		if topics := g.AssignedPartitions().Topics(); len(topics) > 0 {
			assigned[name] = topics
		}
	}
	return assigned
}

// assignments are the topics that each group's members have read in the target at any time of a cut-over.
// Else a group would pass the first check, and be refused once its members have stopped as they were told to.
type assignments map[string][]string

// add returns all topics that are known of a group. Nil assignments keep none.
func (a assignments) add(group string, topics []string) []string {
	if a == nil {
		return topics
	}

	for _, topic := range topics {
		if !slices.Contains(a[group], topic) {
			a[group] = append(a[group], topic)
		}
	}
	return a[group]
}

// noteMoved finds out whether the group has read in the target, and which topics. here are its offsets there.
func (g *group) noteMoved(hadMembers bool, here kadm.OffsetResponses) {
	hadMembers = hadMembers || g.inTarget
	g.moved = hadMembers || slices.ContainsFunc(g.positions, position.hasReadOn)

	g.readHere, g.setBack = map[string]bool{}, map[string]bool{}
	for _, topic := range g.assigned {
		g.readHere[topic] = true
	}
	for _, p := range g.positions {
		if p.hasReadOn() || hadMembers && p.beyondNote {
			g.readHere[p.pair.to.topic] = true
		}
		if p.belowNote {
			g.setBack[p.pair.to.topic] = true
		}
	}

	var topics kadm.TopicsSet
	here.Each(func(o kadm.OffsetResponse) {
		if o.At >= 0 {
			topics.Add(o.Topic, o.Partition)
		}
	})

	g.hadOneTopic = hadMembers && !g.inTarget && len(topics) == 1
}

// ownTopics returns those of the mirrored topics in which the group's offsets in the target are its consumers'.
// If the source has none of the group's offsets, it is new or was cleaned up there, and one commit here shows that for all.
func (g *group) ownTopics(pairs map[string][]*pair, from, to, copies kadm.OffsetResponses) map[string]bool {
	inSource := slices.ContainsFunc(from.Sorted(), func(o kadm.OffsetResponse) bool { return o.At >= 0 })
	own := maps.Clone(g.readHere)

	// An offset without a note may be a copy. Former members tell otherwise only if they can have read nothing else.
	readsOthers := slices.ContainsFunc(to.Sorted(), func(o kadm.OffsetResponse) bool { return o.At >= 0 && pairs[o.Topic] == nil })
	onlyMirrors := g.assigned == nil && !readsOthers

	for _, ours := range to.Sorted() {
		if !g.moved || pairs[ours.Topic] == nil || ours.At < 0 || isCopy(ours.Offset, copies) {
			continue
		}

		_, hasNote := copies.Lookup(ours.Topic, ours.Partition)
		own[ours.Topic] = own[ours.Topic] || hasNote

		if !inSource && (onlyMirrors || own[ours.Topic]) {
			for topic := range to {
				own[topic] = true
			}
		}
	}
	return own
}
