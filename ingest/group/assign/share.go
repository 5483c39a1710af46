package assign

import (
	"cmp"
	"slices"
)

// Share is the Assignor of share groups, in which a partition may have several members.
//
// Topics that have the same subscribers are assigned together. Each of their partitions gets
// equally many members, the fewest with which every member has a partition, and the members'
// numbers of partitions differ by at most one. Members keep what this balance lets them keep.
func Share(members []Member, counts map[TopicID]int32) []Assignment {
	p := newProblem(members, counts, byID)
	classes := make([][]int32, len(p.topics))
	for t, class := range p.class {
		classes[class] = append(classes[class], int32(t))
	}

	got := make([][]place, len(members))
	total := 0
	for _, topics := range classes {
		if len(topics) > 0 {
			total += p.shareClass(topics, got, total < sharedMax)
		}
	}

	out := make([]Assignment, len(members))
	for m, places := range got {
		slices.SortFunc(places, func(a, b place) int { return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.index, b.index)) })
		for i, at := range places {
			if i == 0 || places[i-1].topic != at.topic {
				out[m] = append(out[m], Partitions{Topic: p.topics[at.topic]})
			}
			last := &out[m][len(out[m])-1]
			last.Indexes = append(last.Indexes, at.index)
		}
	}
	return out
}

// sharedMax bounds an assignment, which is written at once. Beyond it a partition gets one member.
// Only thousands of topics that each have other subscribers come that far.
const sharedMax = 100_000

// place is a partition, with its topic's number in a problem.
type place struct{ topic, index int32 }

// shareClass assigns topics that have the same subscribers, and adds the result to got. It
// returns by how much that has grown. Unless several is set, a partition gets one member.
func (p *problem) shareClass(topics []int32, got [][]place, several bool) int {
	var all []place
	for _, t := range topics {
		for i := range p.first[t+1] - p.first[t] {
			all = append(all, place{t, i})
		}
	}

	// Who has least of other topics is first to get one more.
	members := slices.Clone(p.subs[topics[0]])
	slices.SortStableFunc(members, func(a, b int32) int { return len(got[a]) - len(got[b]) })

	each := 1
	if several {
		each = (len(members) + len(all) - 1) / len(all)
	}
	total := each * len(all)
	least := total / len(members)
	extra := total % len(members)

	holders := make(map[place]int, len(all))
	mine := make([][]place, len(members))

	// fill gives member i partitions of a list until it has so many, and returns the rest of the list.
	fill := func(i int, from []place, most int) []place {
		for ; len(from) > 0 && len(mine[i]) < most; from = from[1:] {
			// With several members to a partition, a member has two at most.
			if at := from[0]; holders[at] < each && (each == 1 || !slices.Contains(mine[i], at)) {
				holders[at]++
				mine[i] = append(mine[i], at)
			}
		}
		return from
	}

	// oneMore is fill for the partitions that are left over when all have equally many.
	oneMore := func(i int, from []place) {
		if extra > 0 && len(mine[i]) == least {
			fill(i, from, least+1)
			extra -= len(mine[i]) - least
		}
	}

	// Members first keep what they had, as far as the balance allows.
	had := make([][]place, len(members))
	for i, m := range members {
		had[i] = p.current(m, topics)
	}
	keepInTurn(had, least, fill)
	for i := range members {
		oneMore(i, had[i])
	}

	// The partitions that still lack members go to those who have too few.
	open := func() []place {
		for len(all) > 0 && holders[all[0]] == each {
			all = all[1:]
		}
		return all
	}
	for i := range members {
		fill(i, open(), least)
	}
	for i, m := range members {
		oneMore(i, open())
		got[m] = append(got[m], mine[i]...)
	}

	return total
}

// keepInTurn lets members keep up to least partitions each. Those who had fewest choose first,
// since the others have more to choose from.
func keepInTurn(had [][]place, least int, fill func(i int, from []place, most int) []place) {
	order := indexes(len(had))
	slices.SortStableFunc(order, func(a, b int) int { return len(had[a]) - len(had[b]) })
	for _, i := range order {
		had[i] = fill(i, had[i], least)
	}
}

// current lists what a member has of these topics, as far as it still exists.
func (p *problem) current(m int32, topics []int32) (out []place) {
	a := p.members[m].Current
	for _, t := range topics {
		at, ok := slices.BinarySearchFunc(a, p.topics[t], func(x Partitions, id TopicID) int { return x.Topic.Compare(id) })
		if !ok {
			continue
		}
		for _, i := range a[at].Indexes {
			if i >= 0 && i < p.first[t+1]-p.first[t] {
				out = append(out, place{t, i})
			}
		}
	}
	return out
}
