package mirror

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
)

// No offset is copied for a topic that is open here. But after a cut-over that was stopped midway, its consumers may
// have gone back to the source. That cut-over has left its notes, which tell whose offsets here are still copies.

// checkMovedGroups notes the groups whose offsets in such topics have changed only in the source.
func (m *mirror) checkMovedGroups(ctx context.Context, s *survey) {
	if len(s.moved) == 0 {
		return
	}

	listed, err := m.target.ListGroups(ctx)
	if s.add(err, "the target's groups") {
		return
	}

	var noted []string
	for _, holder := range listed.Groups() {
		if name, isNote := strings.CutPrefix(holder, copiesPrefix); isNote && m.Groups.matches(name) {
			noted = append(noted, name)
		}
	}

	for some := range slices.Chunk(noted, namesAtOnce) {
		inTarget := slices.Clone(some)
		for _, name := range some {
			inTarget = append(inTarget, copiesPrefix+name)
		}
		theirs, ours := m.source.FetchManyOffsets(ctx, some...), m.target.FetchManyOffsets(ctx, inTarget...)

		for _, name := range some {
			copies := ours[copiesPrefix+name]
			err := cmp.Or(fetchError(theirs[name]), fetchError(ours[name]), fetchError(copies))

			// The check of the mirrors' groups says what follows from a lacking right.
			if !isDenied(err) && !s.add(err, "offsets of group %q", name) {
				s.checkMovedGroup(name, theirs[name].Fetched, ours[name].Fetched, copies.Fetched)
			}
		}
	}
}

func (s *survey) checkMovedGroup(group string, from, to, copies kadm.OffsetResponses) {
	const text = "it was cut over before, and the group has gone from offset %d to %d in the source since. Once its consumers have stopped there, " +
		"run `thermocline group reset-offsets %s --topic %s:%d --to-offset %[2]d` here. If it has moved, or is to stay there, leave it out (--groups)"

	for _, t := range s.moved {
		for n, ours := range to[t.name] {
			theirs, kept := from.Lookup(t.name, n)
			if kept && theirs.At >= 0 && theirs.At != ours.At && isCopy(ours.Offset, copies) {
				s.add(stuck(fmt.Sprintf(text, ours.At, theirs.At, shellWords([]string{group}), t.name, n)), "group %q in %s/%d", group, t.name, n)
			}
		}
	}
}
