package mirror

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// group is a group of the source that has committed offsets in mirrored partitions.
type group struct {
	name string
	// inSource and inTarget tell where it has members.
	inSource, inTarget bool
	positions          []position
}

// position is where a group is in one partition.
type position struct {
	pair *pair
	from kadm.Offset
	to   kadm.Offset // At is -1 if the target has none
	// copied tells that to is what a mirror has committed last.
	copied bool
}

// commit names a group's offset in a partition of the target.
type commit struct {
	group string
	place
}

func hasMembers(g kadm.ListedGroup) bool {
	return g.State != "" && g.State != "Empty" && g.State != "Dead"
}

// groups lists the chosen groups, with their offsets in both clusters.
func (m *mirror) groups(ctx context.Context, s *survey) (list []group) {
	from, fromErr := m.source.ListGroups(ctx)
	s.add(fromErr, "the source's groups")
	to, err := m.target.ListGroups(ctx)
	if s.add(err, "the target's groups") {
		return nil
	}
	pairs := map[string][]*pair{}
	for _, p := range s.pairs {
		pairs[p.from.topic] = append(pairs[p.from.topic], p)
	}
	chosen := m.chooseGroups(from, to)
	if fromErr == nil {
		m.nameGone(from, to)
	}
	for some := range slices.Chunk(chosen, namesAtOnce) {
		inTarget := slices.Clone(some)
		for _, name := range some {
			inTarget = append(inTarget, copiesPrefix+name)
		}

		theirs, ours := m.source.FetchManyOffsets(ctx, some...), m.target.FetchManyOffsets(ctx, inTarget...)
		for _, name := range some {
			copies := ours[copiesPrefix+name]
			if s.add(cmp.Or(fetchError(theirs[name]), fetchError(ours[name]), fetchError(copies)), "offsets of group %q", name) {
				continue
			}
			if at := positions(pairs, theirs[name].Fetched, ours[name].Fetched, copies.Fetched); len(at) > 0 {
				list = append(list, group{name, hasMembers(from[name]), hasMembers(to[name]), at})
			}
		}
	}
	return list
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

func positions(pairs map[string][]*pair, from, to, copies kadm.OffsetResponses) (list []position) {
	for topic, offsets := range from {
		for _, p := range pairs[topic] {
			theirs, committed := offsets[p.from.partition]
			ours, known := to.Lookup(topic, p.from.partition)
			if !known {
				ours.At = -1
			}
			last, wasCopied := copies.Lookup(topic, p.from.partition)
			if committed && theirs.At >= 0 {
				list = append(list, position{p, theirs.Offset, ours.Offset, wasCopied && last.At == ours.At})
			}
		}
	}
	return list
}

// wanted is the offset for the target: none beyond the copy's end, where a consumer would
// be told to begin anew.
func (p *position) wanted() kadm.Offset {
	o := p.from
	if o.TopicID = p.pair.to.id; o.At > p.pair.to.end {
		o.At, o.LeaderEpoch = p.pair.to.end, -1
	}
	return o
}

// isDue tells whether the offset in the target must change. It goes back only if it is known to be a copy:
// any other is of a group that has moved already, and read on.
func (p *position) isDue() bool {
	want := p.wanted().At
	return p.to.At < want || p.to.At > want && p.copied
}

// followGroups commits the source's offsets in the target.
func (m *mirror) followGroups(ctx context.Context, s *survey, groups []group) {
	for _, g := range groups {
		var due, copies kadm.Offsets
		for _, p := range g.positions {
			switch want := p.wanted(); {
			case p.isDue():
				due.Add(want)
				copies.Add(want)
			case p.to.At > want.At:
				m.say.once("group %q is further ahead in the target, and stays there", g.name)
			case !p.copied:
				copies.Add(want)
			}
		}

		if g.inTarget && len(due) > 0 {
			m.say.once("group %q has members in the target: its offsets are left to them", g.name)
		}
		if g.inTarget || len(copies) == 0 {
			continue
		}

		var err error
		if len(due) > 0 {
			err = m.target.CommitAllOffsets(ctx, g.name, due)
		}
		if err == nil {
			err = m.target.CommitAllOffsets(ctx, copiesPrefix+g.name, copies)
		}
		s.add(err, "committing for group %q in the target", g.name)
	}
}
