package mirror

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"golang.org/x/sync/errgroup"
)

// No offset is copied for a topic that is open here. But after a cut-over that was stopped midway, its consumers may
// have gone back to the source. That cut-over has left its notes, which tell whose offsets here are still copies.

// movedGroup is what a group has in the topics that are open here, or left out and so may be.
type movedGroup struct {
	name             string
	from, to, copies kadm.OffsetResponses
	// hadMembers tells that a consumer has joined it here, for whichever topic.
	hadMembers bool
}

// movedPairs are the partitions of such topics, by name and number. One is missing if it could not be measured,
// or if the source has another log now.
type movedPairs map[string]map[int32]*movedPair

// noOffset stands for that of a group which is to begin where auto.offset.reset says.
const noOffset = -1

// translate returns the offset from which a group misses nothing here, for one of the source.
// Beyond the copied records, the same offset names different records in the two clusters.
func (pairs movedPairs) translate(theirs kadm.Offset) (ours kadm.Offset, known bool) {
	p, known := pairs[theirs.Topic][theirs.Partition]
	known = known && !p.absent

	switch ours = theirs; {
	case !known:
	case theirs.At > p.from.end:
		ours.At = noOffset
	default:
		ours.At = max(min(theirs.At, p.to.end), p.to.start)
	}
	return ours, known
}

// measureRead measures those of some topics in which a group has offsets in the source.
// It follows the fetch of the offsets, so that none looks out of range because it is newer.
func (m *mirror) measureRead(ctx context.Context, s *survey, topics []*topic, groups []movedGroup) (list []*movedPair) {
	for some := range slices.Chunk(readBy(groups, topics), namesAtOnce) {
		list = append(list, m.measureMoved(ctx, s, some)...)
	}
	return list
}

func byPlace(list []*movedPair) movedPairs {
	pairs := movedPairs{}
	for _, p := range list {
		if pairs[p.from.topic] == nil {
			pairs[p.from.topic] = map[int32]*movedPair{}
		}
		pairs[p.from.topic][p.from.partition] = p
	}
	return pairs
}

// withoutOtherLogs leaves out the partitions that the source has made anew. Their offsets mean nothing here.
// One that cannot be compared stays, with a warning: a topic that is not chosen takes no right to read it.
func (m *mirror) withoutOtherLogs(ctx context.Context, pairs []*movedPair) (kept []*movedPair) {
	anew, failures := make([]bool, len(pairs)), make([]error, len(pairs))

	var readers errgroup.Group
	readers.SetLimit(stepsAtOnce)
	for i, p := range pairs {
		readers.Go(func() error {
			anew[i], failures[i] = p.isMadeAnew(ctx, m.source, m.target)
			return nil
		})
	}
	_ = readers.Wait() // The failures are noted.

	for i, p := range pairs {
		if failures[i] != nil {
			m.say.once("warning: %s cannot be compared. If the source has made it anew, do not run the commands for its offsets: %v", p.from.topic, failures[i])
		}
		if failures[i] != nil || !anew[i] {
			kept = append(kept, p)
		}
	}
	return kept
}

// readBy returns those of some topics in which a group has offsets in the source.
func readBy(groups []movedGroup, topics []*topic) []*topic {
	read := map[string]bool{}
	for _, g := range groups {
		for topic := range g.from {
			read[topic] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(topics), func(t *topic) bool { return !read[t.name] })
}

// checkMovedGroups notes the groups whose offsets in such topics have changed only in the source.
func (m *mirror) checkMovedGroups(ctx context.Context, s *survey) {
	if len(s.moved)+len(s.leftOut) == 0 {
		return
	}
	groups := m.movedGroups(ctx, s)

	// A cut-over that ends deletes the notes of its topics.
	stopped := map[string]bool{}
	for _, g := range groups {
		for topic := range g.copies {
			stopped[topic] = m.named(topic)
		}
	}

	unfinished := slices.DeleteFunc(slices.Clone(s.moved), func(t *topic) bool { return !stopped[t.name] })
	pairs := byPlace(m.withoutOtherLogs(ctx, m.measureRead(ctx, s, unfinished, groups)))

	for _, g := range groups {
		// An offset in another topic tells nothing: it has no note, whether or not the group has read on.
		own := slices.DeleteFunc(g.to.Sorted(), func(ours kadm.OffsetResponse) bool { return !stopped[ours.Topic] })
		g.checkChanged(s, pairs, own)
		g.checkDeleted(s, own)
		m.nameExpired(ctx, &g, pairs)

		for _, theirs := range g.onlyInSource() {
			if wanted, known := pairs.translate(theirs); known && wanted.At != noOffset {
				g.refuse(s, theirs, "has committed its first offset in the source since", s.groupCommand(g.name, wanted))
			}
		}
	}

	ended := slices.DeleteFunc(slices.Clone(s.moved), func(t *topic) bool { return stopped[t.name] })
	m.nameUncopiedOffsets(ctx, groups, slices.Concat(ended, m.movedEarlier(ctx, readBy(groups, s.leftOut))))
}

// movedEarlier returns those of some topics that are known to have been cut over. They are not chosen, so the users need no rights on them.
func (m *mirror) movedEarlier(ctx context.Context, leftOut []*topic) []*topic {
	aside := &survey{}
	for some := range slices.Chunk(leftOut, namesAtOnce) {
		if err := m.sort(ctx, aside, some); err != nil {
			m.say.once("warning: the groups' offsets are not compared in the topics that are left out: %v", err)
		}
	}
	return aside.moved
}

// nameUncopiedOffsets warns of the groups that may have been left out when some topics were cut over.
// It does not refuse: without notes, such a group looks like one that has moved.
func (m *mirror) nameUncopiedOffsets(ctx context.Context, groups []movedGroup, topics []*topic) {
	aside := &survey{toFlags: m.target.flags}
	measured := m.measureRead(ctx, aside, topics, groups)
	for _, err := range aside.first() {
		m.say.once("warning: the groups' offsets are not compared in %v", err)
	}

	// Records are compared only where there is something to say. Else each stage would read all earlier ones.
	pairs := byPlace(m.withoutOtherLogs(ctx, inDoubt(groups, byPlace(measured))))

	for _, g := range groups {
		m.nameExpired(ctx, &g, pairs)

		commands := map[string]string{}
		for _, theirs := range g.from.Sorted() {
			wanted, known := pairs.translate(theirs.Offset)
			if known && g.mayLack(theirs.Offset, wanted, pairs) {
				commands[theirs.Topic] += "\n  thermocline group " + aside.groupCommand(g.name, wanted)
			}
		}

		for _, topic := range slices.Sorted(maps.Keys(commands)) {
			m.say.once("warning: %s was cut over before, and group %q has offsets in it that only the source has. "+
				"If it is to move, and has not read that topic here yet, run this once its consumers have stopped there:%s", topic, g.name, commands[topic])
		}
	}
}

// inDoubt returns the partitions in which a group may lack its offset, or records.
func inDoubt(groups []movedGroup, pairs movedPairs) []*movedPair {
	doubtful := map[*movedPair]bool{}
	for _, g := range groups {
		for _, theirs := range g.from.Sorted() {
			wanted, known := pairs.translate(theirs.Offset)
			if first, end := g.deletedHere(theirs.Offset, pairs); first < end || known && g.mayLack(theirs.Offset, wanted, pairs) {
				doubtful[pairs[theirs.Topic][theirs.Partition]] = true
			}
		}
	}
	return slices.Collect(maps.Keys(doubtful))
}

// deletedHere returns the offsets that follow a group's one in the source, and that only the source still has.
// There are none for a group that has read on here.
func (g *movedGroup) deletedHere(theirs kadm.Offset, pairs movedPairs) (first, end int64) {
	wanted, known := pairs.translate(theirs)
	if !known {
		return 0, 0
	}

	ours, _ := g.to.Lookup(theirs.Topic, theirs.Partition)
	if ours.At > theirs.At && !isCopy(ours.Offset, g.copies) && !g.mayLack(theirs, wanted, pairs) {
		return 0, 0
	}

	p := pairs[theirs.Topic][theirs.Partition]
	return max(theirs.At, p.from.start), min(p.to.start, p.from.end)
}

// nameExpired warns of what retention here has deleted before a group that is still in the source could read it.
func (m *mirror) nameExpired(ctx context.Context, g *movedGroup, pairs movedPairs) {
	const text = "warning: unless it has moved, group %q has yet to read the offsets %d to %d of %s/%d, which are deleted here: " +
		"unless it reads them in the source first, it misses them"

	for _, theirs := range g.from.Sorted() {
		first, end := g.deletedHere(theirs.Offset, pairs)
		if first >= end {
			continue
		}

		// A group that has read everything still stands before its last transaction's marker.
		unread, err := m.source.nextUnread(ctx, &pairs[theirs.Topic][theirs.Partition].from, first, end)
		if err != nil {
			m.say.once("warning: group %q may have yet to read the offsets %d to %d of %s/%d, which are deleted here. The source cannot be read there: %v",
				g.name, first, end-1, theirs.Topic, theirs.Partition, err)
		} else if unread != nil {
			m.say.once(text, g.name, first, end-1, theirs.Topic, theirs.Partition)
		}
	}
}

// mayLack tells whether the group may need the translation of an offset of the source.
// One that is further ahead is taken to have read on, if it has had members here or is beyond the copied records.
func (g *movedGroup) mayLack(theirs, wanted kadm.Offset, pairs movedPairs) bool {
	ours, here := g.to.Lookup(theirs.Topic, theirs.Partition)
	if !here {
		return wanted.At != noOffset
	}

	readsHere := g.hadMembers || ours.At > pairs[theirs.Topic][theirs.Partition].to.end
	return ours.At != theirs.At && ours.At != wanted.At && (ours.At < wanted.At || !readsHere)
}

// movedGroups returns the chosen groups that the source has, or that have notes.
func (m *mirror) movedGroups(ctx context.Context, s *survey) (groups []movedGroup) {
	from, fromErr := m.listGroups(ctx, m.source, s.fromCoordinators)
	to, toErr := m.listGroups(ctx, m.target, s.toCoordinators)
	if s.add(fromErr, "the source's groups") || s.add(toErr, "the target's groups") {
		return nil
	}

	chosen := m.chooseGroups(from, to)
	for _, holder := range to.Groups() {
		name, isNote := strings.CutPrefix(holder, copiesPrefix)
		if _, inSource := from[name]; isNote && !inSource && m.Groups.matches(name) {
			chosen = append(chosen, name)
		}
	}

	// The target takes no other name.
	chosen = slices.DeleteFunc(chosen, func(name string) bool { return checkGroupName(name) != nil })

	open := map[string]bool{}
	for _, t := range slices.Concat(s.moved, s.leftOut) {
		open[t.name] = true
	}

	for some := range slices.Chunk(chosen, namesAtOnce) {
		inTarget := slices.Clone(some)
		for _, name := range some {
			if _, noted := to[copiesPrefix+name]; noted {
				inTarget = append(inTarget, copiesPrefix+name)
			}
		}
		theirs, ours := m.offsetsInSource(ctx, s, from, some), m.target.FetchManyOffsets(ctx, inTarget...)

		for _, name := range some {
			copies := ours[copiesPrefix+name]
			err := cmp.Or(fetchError(theirs[name]), fetchError(ours[name]), fetchError(copies))

			// The check of the mirrors' groups says what follows from a lacking right.
			if !isDenied(err) && !s.add(err, "offsets of group %q", name) {
				groups = append(groups, movedGroup{
					name: name, hadMembers: hadMembers(to[name]),
					from: committedIn(open, theirs[name]), to: committedIn(open, ours[name]), copies: committedIn(open, copies),
				})
			}
		}
	}
	return groups
}

// committedIn returns a group's offsets in some topics.
func committedIn(topics map[string]bool, r kadm.FetchOffsetsResponse) kadm.OffsetResponses {
	r.Fetched.KeepFunc(func(o kadm.OffsetResponse) bool { return topics[o.Topic] && o.At >= 0 })
	return r.Fetched
}

// checkChanged notes the offsets of the target for which the source has got another one since.
func (g *movedGroup) checkChanged(s *survey, pairs movedPairs, offsets []kadm.OffsetResponse) {
	for _, ours := range offsets {
		theirs, kept := g.from.Lookup(ours.Topic, ours.Partition)
		if !kept || theirs.At == ours.At {
			continue
		}

		wanted, known := pairs.translate(theirs.Offset)
		if !known || wanted.At == ours.At {
			continue
		}

		noted, hasNote := g.copies.Lookup(ours.Topic, ours.Partition)
		command := s.groupCommand(g.name, wanted)

		switch {
		case isCopy(ours.Offset, g.copies):
			g.refuse(s, ours.Offset, fmt.Sprintf("has gone from offset %d to %d in the source since", ours.At, theirs.At), command)
		case hasNote && noted.At != theirs.At, !hasNote && theirs.At > ours.At:
			g.refuse(s, ours.Offset, fmt.Sprintf("has gone to offset %d in the source, and to %d here", theirs.At, ours.At), command)
		}
	}
}

// checkDeleted notes the copies for which the source has no offset now, unless the group has read on here.
func (g *movedGroup) checkDeleted(s *survey, offsets []kadm.OffsetResponse) {
	if slices.ContainsFunc(offsets, func(ours kadm.OffsetResponse) bool { return !isCopy(ours.Offset, g.copies) }) {
		return
	}

	for _, ours := range offsets {
		if _, kept := g.from.Lookup(ours.Topic, ours.Partition); !kept {
			command := s.groupCommand(g.name, kadm.Offset{Topic: ours.Topic, Partition: ours.Partition, At: noOffset})
			g.refuse(s, ours.Offset, "has lost its offset in the source since, where it would begin anew", command)
		}
	}
}

// onlyInSource returns the offsets of partitions in which the group has none here, and was never given one.
func (g *movedGroup) onlyInSource() (offsets []kadm.Offset) {
	for _, theirs := range g.from.Sorted() {
		_, here := g.to.Lookup(theirs.Topic, theirs.Partition)
		noted, hasNote := g.copies.Lookup(theirs.Topic, theirs.Partition)

		if deletedHere := hasNote && noted.At == theirs.At; !here && !deletedHere {
			offsets = append(offsets, theirs.Offset)
		}
	}
	return offsets
}

// groupCommand returns the arguments of `thermocline group` that give a group an offset in the target, or noOffset.
func (s *survey) groupCommand(group string, to kadm.Offset) string {
	command, flags := "delete-offsets", fmt.Sprintf("--topic %s:%d", to.Topic, to.Partition)
	if to.At != noOffset {
		command = "reset-offsets"
		flags += fmt.Sprintf(" --to-offset %d", to.At)
	}
	flags += s.toFlags

	if strings.HasPrefix(group, "-") {
		return fmt.Sprintf("%s %s -- %s", command, flags, shellWord(group))
	}
	return fmt.Sprintf("%s %s %s", command, shellWord(group), flags)
}

// refuse notes what the group has done in a partition, and the command that does the same here.
func (g *movedGroup) refuse(s *survey, in kadm.Offset, change, command string) {
	const text = "it was cut over before, and the group %s. Once its consumers have stopped there, " +
		"run `thermocline group %s` here. If it has moved, or is to stay there, leave it out (--groups)"

	s.add(stuck(fmt.Sprintf(text, change, command)), "group %q in %s/%d", g.name, in.Topic, in.Partition)
}
