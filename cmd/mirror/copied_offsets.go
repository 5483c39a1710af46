package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"golang.org/x/sync/errgroup"

	"thermocline/metadata"
)

// A group may be further ahead in the target for two reasons. It has moved there and read on, or it was set
// back in the source after its offset was copied. To tell them apart in any process, each copied offset is
// committed for a second group too. An offset that equals that one's is a copy, and follows the source back.
//
// Any other offset is not known to be a consumer's, since release 0.3.0 copies without such notes, as does a
// user without rights on them. It is left as it is, and the cut-over refuses unless the group is known to have moved.

// copiesPrefix begins the name of that second group.
const copiesPrefix = metadata.MirrorNotesPrefix

// groupNameMax is the target's limit in bytes.
const groupNameMax = 2000

// notes keeps those second groups in the target.
type notes struct {
	target *cluster
	say    *voice
	groups pattern
	warned bool

	// denied has the names of the groups for whose notes the target's user lacks a right. Commits add to it side by side.
	denied sync.Map
}

// keptFor tells whether a group can have a second one.
func (n *notes) keptFor(group string) bool {
	_, denied := n.denied.Load(group)
	return !denied && len(copiesPrefix)+len(group) <= groupNameMax
}

// announce returns what the second group has while old is being replaced by next. Both count as copies then,
// so the mirror may be stopped between any two commits. The next round then finishes the note: a consumer may come to either offset.
func announce(next, old kadm.Offset) kadm.Offset {
	next.Metadata = replacing(old)
	return next
}

// announcementPrefix begins the metadata of an announcement.
const announcementPrefix = copiesPrefix + "replaces."

func replacing(old kadm.Offset) string { return fmt.Sprint(announcementPrefix, old.At) }

func isAnnouncement(note kadm.Offset) bool {
	return strings.HasPrefix(note.Metadata, announcementPrefix)
}

// isCopy tells whether a mirror has committed an offset of the target.
func isCopy(o kadm.Offset, copies kadm.OffsetResponses) bool {
	noted, ok := copies.Lookup(o.Topic, o.Partition)
	return ok && (noted.At == o.At || noted.Metadata == replacing(o))
}

// commitCopies commits what is due for a group, between an announcement and the note of its copies.
func (n *notes) commitCopies(ctx context.Context, source *cluster, group string, announced, due, copies kadm.Offsets) error {
	if len(due) > 0 {
		if err := n.note(ctx, group, announced); err != nil {
			return err
		}
		if err := n.target.CommitAllOffsets(ctx, group, due); err != nil {
			return err
		}
	}
	return n.noteCopies(ctx, source, group, copies)
}

// noteCopies notes a group's copies, and then whatever another mirror has committed in their place.
//
// Say one mirror has found 100 in the source, and the other 200. If the group gets 100 last and the note 200,
// the group seems to have been set back here, and stays at 100. Noted as a copy, 100 follows in the next round.
func (n *notes) noteCopies(ctx context.Context, source *cluster, group string, copies kadm.Offsets) error {
	const attempts = 5 // Each takes another commit of another mirror.

	for range attempts {
		if err := n.note(ctx, group, copies); err != nil || !n.keptFor(group) {
			return err
		}

		now := n.target.FetchManyOffsets(ctx, group)[group]
		if err := fetchError(now); err != nil {
			return err
		}

		others := replaced(copies, now.Fetched)
		if len(others) == 0 {
			return nil
		}
		copies = notesFor(others, copies, source.FetchManyOffsets(ctx, group)[group].Fetched)
	}
	return errors.New("somebody else keeps committing for it")
}

// noCopy is the note for an offset of which nobody knows who has committed it.
const noCopy = -1

// replaced returns the offsets that a group has now in the place of others.
func replaced(before kadm.Offsets, now kadm.OffsetResponses) (changed kadm.Offsets) {
	before.Each(func(o kadm.Offset) {
		if found, ok := now.Lookup(o.Topic, o.Partition); ok && found.At >= 0 && found.At != o.At && o.At != noCopy {
			o.At = found.At
			changed.Add(o)
		}
	})
	return changed
}

// notesFor returns the notes for offsets that have replaced copies.
//
// One beyond both the copy and the source's may be of a consumer that has just begun here, or what another mirror had
// found before a reset. As a copy it would be set back, and beside the old note it would count as read. So it is neither.
func notesFor(others, copies kadm.Offsets, inSource kadm.OffsetResponses) (noted kadm.Offsets) {
	others.Each(func(o kadm.Offset) {
		copied, _ := copies.Lookup(o.Topic, o.Partition)
		theirs, _ := inSource.Lookup(o.Topic, o.Partition) // If the source does not respond, the next round compares.
		if o.At > max(copied.At, theirs.At) {
			o.At = noCopy
		}
		noted.Add(o)
	})
	return noted
}

// note commits for a group's second one.
func (n *notes) note(ctx context.Context, group string, offsets kadm.Offsets) error {
	if !n.keptFor(group) {
		return nil
	}
	return n.orWithout(group, n.target.CommitAllOffsets(ctx, copiesPrefix+group, offsets))
}

// orWithout decides what a failure with a group's notes means. Older versions kept none and needed no
// rights for them, so a refusal only turns them off for this group and run.
func (n *notes) orWithout(group string, err error) error {
	if !isDenied(err) {
		return err
	}

	n.denied.Store(group, true)
	return nil
}

// warnOfDenied says once in a run that there are such groups.
func (n *notes) warnOfDenied() {
	for range n.denied.Range {
		if n.warned {
			return
		}

		n.warned = true
		n.say.line("warning: the target's user lacks READ on the groups %s*, which note what was copied. "+
			"Without that, a group that is set back in the source stays ahead here, and the cut-over refuses unless its members show that it reads that topic here. "+
			"If another user has made such groups, delete them before the cut-over: they go out of date, and can let that group pass", copiesPrefix)
	}
}

// goneGroups returns the chosen groups that only the target has.
func (c *choice) goneGroups(from, to kadm.ListedGroups) (gone []string) {
	for _, name := range to.Groups() {
		if _, inSource := from[name]; inSource || !c.Groups.matches(name) || strings.HasPrefix(name, copiesPrefix) {
			continue
		}

		if to[name].ProtocolType != "share" {
			gone = append(gone, name)
		}
	}
	return gone
}

// staleCopies returns the partitions in which a group has an offset that may be a copy, and none in the source.
func (g *group) staleCopies(pairs map[string][]*pair, from, to, copies kadm.OffsetResponses) (stale []*pair) {
	own := g.ownTopics(pairs, from, to, copies)

	for topic, offsets := range to {
		for _, p := range pairs[topic] {
			ours, committed := offsets[p.to.partition]
			if !committed || ours.At < 0 || own[topic] {
				continue
			}

			copied := isCopy(ours.Offset, copies)
			theirs, kept := from.Lookup(topic, p.from.partition)
			if gone := !kept || theirs.At < 0; gone && (copied || ours.At > p.from.start) {
				stale = append(stale, p)
			}
		}
	}
	return stale
}

// checkStale notes those offsets. They are not deleted unasked: nothing tells a group that is to begin anew
// from one that has moved here, has not read since, and was cleaned up in the source.
func (s *survey) checkStale(groups []group) {
	// Deleting the whole group would take its offsets in topics that have moved before.
	const text = "its offset is gone in the source, where it would begin anew: delete it in the target too (thermocline group %s), " +
		"or if it has moved or is new, leave it out (--exclude-groups) or add --accept-loss"

	for _, g := range groups {
		if g.hidden && len(g.stale) > 0 {
			s.add(stuck("it has offsets here, and the source hides it: grant the source's user DESCRIBE on it, leave it out (--groups), or add --accept-loss"), "group %q", g.name)
			continue
		}

		for _, p := range g.stale {
			command := s.groupCommand(g.name, kadm.Offset{Topic: p.to.topic, Partition: p.to.partition, At: noOffset})
			s.add(stuck(fmt.Sprintf(text, command)), "group %q in %v", g.name, p)
		}
	}
}

// mayMiss tells whether a group may have been set back in the source, and its offset in the target has not followed.
// That happens if it was copied without a note, or if the group has gone back to the source after reading here.
func (g *group) mayMiss(p *position) bool {
	topic := p.pair.to.topic
	hasMoved := (g.readHere[topic] || g.hadOneTopic) && !g.setBack[topic]
	return !hasMoved && !p.followsBack() && p.to.At > max(p.from.At, p.pair.from.start)
}

// whyInDoubt is for a position that mayMiss has found. where is a word for the target.
func (g *group) whyInDoubt(p *position, where string) string {
	if g.setBack[p.pair.to.topic] {
		return "it was set back in the source since it was copied"
	}
	return "nothing shows that it has read " + where
}

// checkAhead notes those offsets. They are not set back unasked: a group that has moved would read records again.
func (s *survey) checkAhead(groups []group) {
	// The command names the partition: offsets in topics that have moved before are not copied again.
	const text = "expected offset %d as in the source, found %d, and %s. If the source's offset is to hold, " +
		"delete this offset in the target (thermocline group %s), and it is copied again. If it has moved, leave it out (--exclude-groups) or add --accept-loss"

	for _, g := range groups {
		for _, p := range g.positions {
			if g.mayMiss(&p) {
				command := s.groupCommand(g.name, kadm.Offset{Topic: p.pair.to.topic, Partition: p.pair.to.partition, At: noOffset})
				s.add(stuck(fmt.Sprintf(text, p.from.At, p.to.At, g.whyInDoubt(&p, "here"), command)), "group %q in %v", g.name, p.pair)
			}
		}
	}
}

// checkSetBack notes the copies that cannot follow the source back, since their group has members in the target.
// Those may read only other topics, which have moved before.
func (s *survey) checkSetBack(groups []group) {
	const text = "it was set back from offset %d to %d in the source, which cannot be copied while it has members here: " +
		"stop them for a moment, and run --once. If it has moved, leave it out (--groups) or add --accept-loss"

	for _, g := range groups {
		for _, p := range g.positions {
			if g.inTarget && p.followsBack() && p.to.At > max(p.from.At, p.pair.from.start) {
				s.add(stuck(fmt.Sprintf(text, p.to.At, p.from.At)), "group %q in %v", g.name, p.pair)
			}
		}
	}
}

// renewNoted is renewCopies without the source, for some sorted topics. Only the notes tell the copies then.
// The applications have no other cluster left, so a failure is only worth a warning.
func (n *notes) renewNoted(ctx context.Context, details kadm.TopicDetails, topics []string) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	var failed troubles
	listed, err := n.target.ListGroups(ctx)
	failed.add(err, "the target's groups")

	renewable := slices.DeleteFunc(listed.Groups(), func(name string) bool {
		_, noted := listed[copiesPrefix+name]
		return !noted || !n.groups.matches(name) || hasMembers(listed[name])
	})

	var commits errgroup.Group
	commits.SetLimit(commitsAtOnce)
	for _, name := range renewable {
		commits.Go(func() error {
			failed.add(n.renewGroup(ctx, name, details, topics), "group %q", name)
			return nil
		})
	}
	_ = commits.Wait() // The list has their errors.

	if err := errors.Join(failed.first()...); err != nil {
		n.say.line("warning: some offsets expire offsets.retention.minutes after they were copied, so start their consumers soon: %v", err)
	}
}

// renewGroup leaves out a group that has committed here. Its consumers may be running, and would be set back.
func (n *notes) renewGroup(ctx context.Context, group string, details kadm.TopicDetails, topics []string) error {
	fetched := n.target.FetchManyOffsets(ctx, group, copiesPrefix+group)
	ours, noted := fetched[group], fetched[copiesPrefix+group]
	if err := cmp.Or(fetchError(ours), fetchError(noted)); err != nil {
		return err
	}

	var copies kadm.Offsets
	for _, o := range ours.Fetched.Sorted() {
		_, opens := slices.BinarySearch(topics, o.Topic)
		if _, hasNote := noted.Fetched.Lookup(o.Topic, o.Partition); !opens || !hasNote || o.At < 0 {
			continue
		}
		if !isCopy(o.Offset, noted.Fetched) {
			return nil
		}

		o.TopicID = details[o.Topic].ID
		copies.Add(o.Offset)
	}

	if len(copies) == 0 {
		return nil
	}
	return n.target.commitAgain(ctx, group, copies)
}

// forgetCopies deletes those groups' offsets in topics that have been cut over, and the groups that have no others.
// The cut-over is done, so a failure is only worth a warning.
func (n *notes) forgetCopies(ctx context.Context, topics []string) {
	const warning = "warning: the mirror's own groups stay until their offsets expire: %v\n" +
		"After the last cut-over, a user with DELETE on them removes them with: thermocline group delete %s"

	listed, err := n.target.ListGroups(ctx)
	if err != nil {
		n.say.line(warning, err, copiesPrefix+"NAME"+n.target.flags)
		return
	}
	holders := slices.DeleteFunc(listed.Groups(), func(name string) bool { return !strings.HasPrefix(name, copiesPrefix) })
	topics = slices.Sorted(slices.Values(topics))

	failed := map[string]error{}
	for some := range slices.Chunk(holders, namesAtOnce) {
		n.forgetSome(ctx, some, topics, failed)
	}

	if left := slices.Sorted(maps.Keys(failed)); len(left) > 0 {
		n.say.line(warning, failed[left[0]], shellWords(left)+n.target.flags)
	}
}

// forgetSome is forgetCopies for the groups of one request, and sorted topics. It notes in failed which groups stay, and why.
func (n *notes) forgetSome(ctx context.Context, holders, topics []string, failed map[string]error) {
	var needless []string
	for name, r := range n.target.FetchManyOffsets(ctx, holders...) {
		if err := fetchError(r); err != nil {
			if n.groups.matches(strings.TrimPrefix(name, copiesPrefix)) {
				failed[name] = err
			}
			continue
		}

		var over kadm.TopicsSet
		r.Fetched.Each(func(o kadm.OffsetResponse) {
			if _, released := slices.BinarySearch(topics, o.Topic); released {
				over.Add(o.Topic, o.Partition)
			}
		})

		switch {
		case len(over) == 0: // It may have offsets in topics that this user is not shown.
		case len(over) == len(r.Fetched):
			needless = append(needless, name)
		default:
			if deleted, err := n.target.DeleteOffsets(ctx, name, over); cmp.Or(err, deleted.Error()) != nil {
				failed[name] = cmp.Or(err, deleted.Error())
			}
		}
	}

	deleted, err := n.target.DeleteGroups(ctx, needless...)
	for _, name := range needless {
		if r, answered := deleted[name]; !answered || r.Err != nil {
			failed[name] = cmp.Or(r.Err, err, errors.New("the response leaves the group out"))
		}
	}
}
