package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/errgroup"

	cligroups "thermocline/cmd/cli/groups"
)

// commitsAtOnce bounds the groups whose commits are under way. Each commit waits for the target's disks.
const commitsAtOnce = 64

// group is a group of the source that has committed offsets in mirrored partitions.
type group struct {
	name string
	// inSource and inTarget tell where it has members.
	inSource, inTarget bool
	// hidden tells that the target has it, and that the source does not let its user ask about it.
	hidden bool
	// moved tells that it is known to have read in the target, and readHere has the topics of which that is known.
	moved    bool
	readHere map[string]bool
	// setBack has the topics in which any of its offsets in the source is below its note. A reset may raise the others.
	setBack map[string]bool
	// hadOneTopic tells of former members, and of offsets in only one topic. Without notes, that alone explains an offset that is ahead.
	hadOneTopic bool
	// assigned are the topics of its members in the target, also earlier in a cut-over, or nil if none is known.
	assigned  []string
	positions []position
	// stale are the partitions in which the target has what may be a copy of an offset that the source has dropped since.
	stale []*pair
	// onlyHere are its offsets in the target where the source has none.
	onlyHere []position
}

// position is where a group is in one partition.
type position struct {
	pair *pair
	from kadm.Offset
	to   kadm.Offset // At is -1 if the target has none
	// copied tells that to is what a mirror has committed last.
	copied bool
	// unchanged tells that from is what a mirror has noted last. So no other mirror had anything else to copy.
	unchanged bool
	// beyondNote tells that to has risen since a mirror has noted its copy.
	beyondNote bool
	// belowNote tells that from was set back since a mirror has noted its copy.
	belowNote bool
	// overruled tells that to was set back in the target, and that from has changed since it was noted.
	overruled bool
	// unfinished tells that to is the source's, and that its note is still an announcement, by which a second offset counts as a copy.
	unfinished bool
	// outdated tells a copy whose offset the source has committed again, with other metadata.
	outdated bool
	// outOfRange tells that from lies beyond the end of the source's log, where a consumer is told to begin anew.
	outOfRange bool
	// epochFell tells that the batches before from have a higher leader epoch in the copy than in the source.
	epochFell bool
}

// commit names a group's offset in a partition of the target.
type commit struct {
	group string
	place
}

func hasMembers(g kadm.ListedGroup) bool {
	return g.State != "" && g.State != "Empty" && g.State != "Dead"
}

// hadMembers tells whether any consumer has ever joined. A group for which offsets were only committed has no protocol.
func hadMembers(g kadm.ListedGroup) bool { return g.ProtocolType != "" }

// groups lists the chosen groups, with their offsets in both clusters.
func (m *mirror) groups(ctx context.Context, s *survey) (list []group) {
	from, fromErr := m.listGroups(ctx, m.source, s.fromCoordinators)
	s.add(fromErr, "the source's groups")
	to, err := m.listGroups(ctx, m.target, s.toCoordinators)
	if s.add(err, "the target's groups") {
		return nil
	}
	pairs := s.pairsByTopic()
	chosen := m.chooseGroups(from, to)
	if fromErr == nil {
		chosen = append(chosen, m.goneGroups(from, to)...)
	}
	for some := range slices.Chunk(chosen, namesAtOnce) {
		inTarget := slices.Clone(some)
		for _, name := range some {
			if m.notes.keptFor(name) {
				inTarget = append(inTarget, copiesPrefix+name)
			}
		}

		// The target comes first. Else what another mirror copies in between would look like a step back in the source.
		ours := m.target.FetchManyOffsets(ctx, inTarget...)
		theirs := m.offsetsInSource(ctx, s, from, some)

		running := slices.DeleteFunc(slices.Clone(some), func(name string) bool { return !hasMembers(to[name]) })
		assigned := m.target.assignedTopics(ctx, running)

		for _, name := range some {
			_, listed := from[name]
			if isDenied(fetchError(ours[name])) {
				if listed { // Else it is another application's.
					s.add(fmt.Errorf("%w: %w", lacksInTarget(kadm.OpRead), fetchError(ours[name])), "offsets of group %q", name)
				}
				continue
			}

			hidden := !listed && isDenied(fetchError(theirs[name]))
			if hidden {
				delete(theirs, name)
			}

			copies := ours[copiesPrefix+name]
			err := cmp.Or(fetchError(theirs[name]), fetchError(ours[name]))
			if err == nil {
				err = m.notes.orWithout(name, fetchError(copies))
			}
			if s.add(err, "offsets of group %q", name) {
				continue
			}

			g := group{name: name, hidden: hidden, inSource: hasMembers(from[name]), inTarget: hasMembers(to[name]), assigned: m.assigned.add(name, assigned[name])}
			g.positions = positions(pairs, theirs[name].Fetched, ours[name].Fetched, copies.Fetched)
			g.noteMoved(hadMembers(to[name]), ours[name].Fetched)
			g.onlyHere = positionsOnlyHere(pairs, theirs[name].Fetched, ours[name].Fetched)
			g.noteOutdated()
			g.stale = g.staleCopies(pairs, theirs[name].Fetched, ours[name].Fetched, copies.Fetched)
			if len(g.positions)+len(g.onlyHere) > 0 {
				list = append(list, g)
			}
		}
	}
	m.notes.warnOfDenied()

	if s.add(m.source.findOutOfRange(ctx, list), "the ends of the source's partitions") {
		return nil
	}
	if s.add(m.findFallenEpochs(ctx, list), "the leader epochs of the groups' offsets") {
		return nil
	}
	return list
}

func (s *survey) pairsByTopic() map[string][]*pair {
	pairs := map[string][]*pair{}
	for _, p := range s.pairs {
		pairs[p.from.topic] = append(pairs[p.from.topic], p)
	}
	return pairs
}

// shareGroups returns the chosen share groups of the source, at their start offsets. None is copied,
// but whoever places one here needs the records from there on.
func (m *mirror) shareGroups(ctx context.Context, s *survey) (list []group) {
	from, err := m.listGroups(ctx, m.source, s.fromCoordinators)
	if s.add(err, "the source's share groups") {
		return nil
	}

	pairs := s.pairsByTopic()
	for _, name := range from.Groups() {
		if from[name].ProtocolType != "share" || !m.Groups.matches(name) {
			continue
		}

		starts, err := cligroups.FetchOffsets(ctx, m.source.Client, name, cligroups.Share)
		err = fetchError(kadm.FetchOffsetsResponse{Fetched: starts.OffsetResponses, Err: err})
		if !s.add(err, "start offsets of share group %q (--groups leaves it out)", name) {
			list = append(list, group{name: name, positions: positions(pairs, starts.OffsetResponses, nil, nil)})
		}
	}
	return list
}

// findOutOfRange asks again where the source's partitions end: an offset beyond the surveyed end is mostly just newer.
func (c *cluster) findOutOfRange(ctx context.Context, groups []group) error {
	var ahead []*position
	var topics kadm.TopicsSet
	for _, g := range groups {
		for i, p := range g.positions {
			if p.from.At > max(p.pair.from.end, p.pair.to.end) {
				ahead = append(ahead, &g.positions[i])
				topics.Add(p.pair.from.topic)
			}
		}
	}
	if len(ahead) == 0 {
		return nil
	}

	ends, err := c.ListEndOffsets(ctx, topics.Topics()...)
	for _, p := range ahead {
		end, listed := ends.Lookup(p.pair.from.topic, p.pair.from.partition)
		if !listed || end.Err != nil {
			return cmp.Or(end.Err, err, errUnanswered)
		}
		p.outOfRange = p.from.At > end.Offset
	}
	return nil
}

// chooseGroups leaves out share groups, and says so: a start offset does not tell which records
// beyond it are finished, and the protocol has no way to ask.
func (m *mirror) chooseGroups(from, to kadm.ListedGroups) []string {
	return slices.DeleteFunc(from.Groups(), func(name string) bool {
		switch {
		case !m.Groups.matches(name), strings.HasPrefix(name, copiesPrefix):
		case from[name].ProtocolType == "share":
			m.say.once("share group %q is not copied: before its members start here, place it with thermocline group reset-offsets --type share", name)
		case to[name].ProtocolType == "share":
			m.say.once("group %q is not copied: in the target it is a share group", name)
		default:
			return false
		}
		return true
	})
}

func fetchError(r kadm.FetchOffsetsResponse) error {
	if errors.Is(r.Err, kerr.GroupIDNotFound) {
		return nil
	}
	return cmp.Or(r.Err, r.Fetched.Error())
}

func isDenied(err error) bool { return errors.Is(err, kerr.GroupAuthorizationFailed) }

func positions(pairs map[string][]*pair, from, to, copies kadm.OffsetResponses) (list []position) {
	for topic, offsets := range from {
		for _, p := range pairs[topic] {
			theirs, committed := offsets[p.from.partition]
			ours, known := to.Lookup(topic, p.from.partition)
			if !known {
				ours.At = -1
			}
			if !committed || theirs.At < 0 {
				continue
			}

			noted, hasNote := copies.Lookup(topic, p.from.partition)
			list = append(list, position{
				pair: p, from: theirs.Offset, to: ours.Offset, copied: isCopy(ours.Offset, copies),
				unchanged:  hasNote && noted.At == theirs.At,
				beyondNote: hasNote && noted.At != noCopy && ours.At > noted.At && !isCopy(ours.Offset, copies),
				belowNote:  hasNote && noted.At != noCopy && theirs.At < noted.At,
				overruled:  hasNote && noted.At != theirs.At && ours.At < noted.At,
				unfinished: ours.At == theirs.At && isAnnouncement(noted.Offset),
			})
		}
	}
	return list
}

func positionsOnlyHere(pairs map[string][]*pair, from, to kadm.OffsetResponses) (list []position) {
	for topic, offsets := range to {
		for _, p := range pairs[topic] {
			ours, committed := offsets[p.to.partition]
			theirs, kept := from.Lookup(topic, p.from.partition)
			if committed && ours.At >= 0 && (!kept || theirs.At < 0) {
				list = append(list, position{pair: p, to: ours.Offset})
			}
		}
	}
	return list
}

// noteOutdated leaves out a group that has moved: the metadata is its consumers' then.
func (g *group) noteOutdated() {
	for i, p := range g.positions {
		g.positions[i].outdated = !g.moved && p.copied && p.to.At == p.from.At && p.to.Metadata != p.from.Metadata
	}
}

// isSetBackHere tells that somebody has lowered the offset in the target since it was copied, as for a replay.
func (p *position) isSetBackHere() bool {
	return p.unchanged && !p.copied && p.to.At >= 0 && p.to.At < p.from.At
}

// isBehind tells that the target's offset has yet to follow the source's forward.
func (p position) isBehind() bool { return p.to.At < p.wanted().At && !p.isSetBackHere() }

// followsBack tells that the target's offset is known not to be of a consumer that has read on.
func (p position) followsBack() bool { return p.copied || p.overruled }

// hasReadOn tells of a consumer in the target, also of one that assigns partitions itself and joins no group.
func (p position) hasReadOn() bool { return p.unchanged && !p.copied && p.to.At > p.from.At }

// wanted is the offset for the target: none beyond the copy's end, where a consumer would
// be told to begin anew, unless the source tells it so too.
func (p *position) wanted() kadm.Offset {
	end := p.pair.to.end
	if p.copied { // A faster mirror may have gone beyond the end that this one knows.
		end = max(end, p.to.At)
	}

	o := p.from
	if o.TopicID = p.pair.to.id; o.At > end && !p.outOfRange {
		o.At, o.LeaderEpoch = end, -1
	}
	if p.epochFell {
		o.LeaderEpoch = -1
	}
	return o
}

// next is the offset from which the group has yet to read.
func (p *position) next() int64 {
	next := p.from.At
	if p.isSetBackHere() {
		next = p.to.At
	} else if p.outOfRange {
		next = 0
	} else if !p.followsBack() { // It may have moved, and read on.
		next = max(next, p.to.At)
	}
	return max(next, p.pair.from.start, p.pair.to.start)
}

// isDue tells whether the offset in the target must change. It goes back only if it is a copy, or was set back there:
// any other may be of a group that has moved already, and read on.
func (p *position) isDue() bool {
	hasFallenEpoch := p.epochFell && p.copied && p.to.LeaderEpoch >= 0
	return p.isBehind() || p.to.At > p.wanted().At && p.followsBack() || p.outdated || hasFallenEpoch
}

// followGroups commits the source's offsets in the target. With follow it takes one group after the other, and
// no records are copied meanwhile. So it stops after m.commitTime, and the next round begins with the groups that are left.
func (m *mirror) followGroups(ctx context.Context, s *survey, groups []group, follow bool) {
	var commits errgroup.Group
	commits.SetLimit(commitsAtOnce)

	deadline, late := time.Now().Add(m.commitTime), false
	for _, g := range beginningAfter(m.lastGroup, groups) {
		if len(g.stale) > 0 {
			m.say.once("warning: group %q has offsets here that the source does not show, as if it was deleted there: the cut-over will refuse", g.name)
		}

		if s.add(checkGroupName(g.name), "group %.100q", g.name) {
			continue
		}

		announced, due, copies := m.planCommits(&g)
		if g.inTarget && len(due) > 0 {
			m.say.once("group %q has members in the target: its offsets are left to them. For a cut-over they must stop for a moment, unless it is left out (--groups)", g.name)
		}
		if g.inTarget || len(copies) == 0 || late {
			continue
		}

		// The process may be suspended, so a cut-over or --once can overtake this round.
		if follow {
			m.lastGroup, late = g.name, !time.Now().Before(deadline)

			holds, err := m.refresh(ctx, &g)
			if s.add(err, "offsets of group %q", g.name) || !m.target.stillMirrors(ctx, s, g.topics()) {
				break
			}
			if announced, due, copies = m.planCommits(&g); !holds || len(copies) == 0 {
				continue
			}
		}

		if slices.ContainsFunc(due.Sorted(), func(o kadm.Offset) bool { return g.readHere[o.Topic] }) {
			m.say.once("warning: group %q has read in the target, and now gets the offsets that it has in the source: if it has moved, leave it out (--groups)", g.name)
		}
		commits.Go(func() error {
			s.add(m.notes.commitCopies(ctx, m.source, g.name, announced, due, copies), "committing for group %q in the target", g.name)
			return nil
		})

		// Each commit that is under way when that happens may set its group back.
		if follow {
			_ = commits.Wait() // The survey has the errors.
		}
	}

	_ = commits.Wait()
	m.notes.warnOfDenied()
}

// beginningAfter orders groups by their names, as a ring that ends with one name.
func beginningAfter(name string, groups []group) []group {
	sorted := slices.SortedFunc(slices.Values(groups), func(a, b group) int { return strings.Compare(a.name, b.name) })
	first := max(slices.IndexFunc(sorted, func(g group) bool { return g.name > name }), 0)
	return slices.Concat(sorted[first:], sorted[:first])
}

// planCommits returns what commitCopies takes for a group, and names the offsets that stay as they are.
func (m *mirror) planCommits(g *group) (announced, due, copies kadm.Offsets) {
	for _, p := range g.positions {
		switch want := p.wanted(); {
		case p.isDue():
			due.Add(want)
			announced.Add(announce(want, p.to))
			copies.Add(want)
		case g.mayMiss(&p):
			m.say.once("warning: group %q is further ahead in the target, and %s: the cut-over will refuse", g.name, g.whyInDoubt(&p, "there"))
		case p.isSetBackHere():
			m.say.once("group %q was set back in the target, and stays there", g.name)
		case p.to.At > want.At:
			m.say.once("group %q is further ahead in the target, and stays there", g.name)
		case !p.copied, p.unfinished:
			copies.Add(want)
		}
	}
	return announced, due, copies
}

// refresh brings a group's due offsets up to date. Another mirror may commit for it in the same moment, and
// this one's commit may be the later. So it must be what that one has found: the group may be started right afterwards.
//
// It tells whether the rest of what the round has found still holds. It does not if the group has another offset in the
// target, or if the source's has gone back or has come to that one. Going on is no reason, or a busy group would never be copied.
//
// Say it was found at 200 in the source and at 100 here, and is then reset to 100. A cut-over sees nothing to commit,
// and after it nothing would undo a commit of 200.
func (m *mirror) refresh(ctx context.Context, g *group) (holds bool, _ error) {
	ours := m.target.FetchManyOffsets(ctx, g.name)[g.name]
	theirs := m.source.FetchManyOffsets(ctx, g.name)[g.name]
	if err := cmp.Or(fetchError(ours), fetchError(theirs)); err != nil {
		return false, err
	}

	var beyondEnd []*pair
	for i := range g.positions {
		p := &g.positions[i]
		to, from := p.pair.offsetIn(ours), p.pair.offsetIn(theirs)
		if to.At != p.to.At || from.At < p.from.At || from.At != p.from.At && from.At == to.At {
			return false, nil
		}
		if !p.isDue() || p.outOfRange { // Only the next round finds out whether it is still out of range.
			continue
		}

		if p.from = from; p.wanted().At < from.At {
			beyondEnd = append(beyondEnd, p.pair)
		}
	}

	m.target.raiseEnds(ctx, beyondEnd)
	return true, nil
}

// raiseEnds asks how far another mirror has brought some copies. Without a response, the ends that are known hold.
func (c *cluster) raiseEnds(ctx context.Context, pairs []*pair) {
	if len(pairs) == 0 {
		return
	}

	var topics kadm.TopicsSet
	for _, p := range pairs {
		topics.Add(p.to.topic)
	}
	ends, _ := c.ListEndOffsets(ctx, topics.Topics()...)

	for _, p := range pairs {
		if end, listed := ends.Lookup(p.to.topic, p.to.partition); listed && end.Err == nil {
			p.to.end = max(p.to.end, end.Offset)
		}
	}
}

// offsetIn returns a group's offset in the partition. At is -1 if it has none.
func (p *pair) offsetIn(r kadm.FetchOffsetsResponse) kadm.Offset {
	if o, known := r.Fetched.Lookup(p.from.topic, p.from.partition); known {
		return o.Offset
	}
	return kadm.Offset{At: -1}
}

// topics returns those in which the group has offsets in the source.
func (g *group) topics() []string {
	var topics kadm.TopicsSet
	for _, p := range g.positions {
		topics.Add(p.pair.to.topic)
	}
	return topics.Topics()
}

// checkGroupName fails for a name that Kafka takes, and the target does not.
func checkGroupName(name string) error {
	if len(name) <= groupNameMax {
		return nil
	}
	return stuck(fmt.Sprintf("expected a name of at most %d bytes, found %d: give its consumers a shorter group id, and delete it in the source, "+
		"or leave it out (--groups '.{0,500}')", groupNameMax, len(name)))
}

// renewCopies commits the copied offsets once more. One that has not changed for days would else expire soon after the cut-over.
func (m *mirror) renewCopies(ctx context.Context, groups []group) error {
	commits, ctx := errgroup.WithContext(ctx)
	commits.SetLimit(commitsAtOnce)

	for _, g := range groups {
		copies := g.renewable()
		if len(copies) == 0 {
			continue
		}

		if g.inTarget {
			m.say.once("warning: group %q has members here, so its offsets in %q are not renewed. "+
				"Unless a member reads those topics, they expire offsets.retention.minutes after they were copied: start its consumers for them soon",
				g.name, slices.Sorted(maps.Keys(copies)))
			continue
		}

		commits.Go(func() error {
			if err := m.target.commitAgain(ctx, g.name, copies); err != nil {
				return fmt.Errorf("committing for group %q in the target (nothing was cut over: run the same command again): %w", g.name, err)
			}
			return nil
		})
	}
	return commits.Wait()
}

// renewable returns the group's copies, but for the topics whose consumers run in the target, or may.
// One that has only had members there, as in a rehearsal, is renewed too.
func (g *group) renewable() (copies kadm.Offsets) {
	for _, p := range g.positions {
		if want := p.wanted(); p.to.At == want.At {
			if g.moved { // The metadata is its consumers'.
				want.Metadata = p.to.Metadata
			}
			copies.Add(want)
		}
	}

	for _, p := range g.positions {
		if topic := p.pair.to.topic; p.hasReadOn() || g.inTarget && g.readHere[topic] {
			delete(copies, topic)
		}
	}
	return copies
}

// commitAgain leaves a group alone that has got members meanwhile. They keep the offsets of the topics that they read.
func (c *cluster) commitAgain(ctx context.Context, group string, offsets kadm.Offsets) error {
	if err := c.CommitAllOffsets(ctx, group, offsets); !errors.Is(err, kerr.UnknownMemberID) {
		return err
	}
	return nil
}
