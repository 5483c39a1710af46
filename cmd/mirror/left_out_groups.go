package mirror

import (
	"context"
	"maps"
	"slices"
	"strings"
)

// nameLeftOutGroups warns of the groups that read mirrored topics, and that --groups does not choose.
// A pattern such as billing* looks as if it chose billing-eu, and no offset is copied after a cut-over.
func (m *mirror) nameLeftOutGroups(ctx context.Context, s *survey) {
	const mostNames = 10

	flags := "--groups " + shellWord(m.Groups.text)
	if except := m.Groups.except; except != nil && except.text != "" {
		flags += " --exclude-groups " + shellWord(except.text)
	} else if m.Groups.text == ".*" {
		return
	}

	listed, err := m.source.ListGroups(ctx)
	if err != nil {
		m.say.once("warning: the groups that --groups leaves out cannot all be listed: %v", err)
	}
	others := slices.DeleteFunc(listed.Groups(), func(name string) bool { return m.Groups.matches(name) || strings.HasPrefix(name, copiesPrefix) })

	readers, unknown := m.source.groupsThatRead(ctx, others, s.pairsByTopic())
	if names := slices.Sorted(maps.Keys(unknown)); len(names) > 0 {
		m.say.once("warning: %s leaves out %s whose offsets cannot be read, such as %q: %v",
			flags, count(len(names), "group"), names[:min(len(names), mostNames)], unknown[names[0]])
	}

	if slices.Sort(readers); len(readers) > 0 {
		m.say.once("warning: %s leaves out %s with offsets in these topics, such as %q. A group that has not moved yet gets no offset after the cut-over",
			flags, count(len(readers), "group"), readers[:min(len(readers), mostNames)])
	}
}

// groupsThatRead returns those of some groups that have offsets in the partitions, and why that is unknown of others.
// A group that the user may not describe is taken for another application's.
func (c *cluster) groupsThatRead(ctx context.Context, groups []string, pairs map[string][]*pair) (readers []string, unknown map[string]error) {
	unknown = map[string]error{}

	for some := range slices.Chunk(groups, namesAtOnce) {
		for name, offsets := range c.FetchManyOffsets(ctx, some...) {
			err := fetchError(offsets)

			switch {
			case len(positions(pairs, offsets.Fetched, nil, nil)) > 0:
				readers = append(readers, name)
			case err != nil && !isDenied(err):
				unknown[name] = err
			}
		}
	}
	return readers, unknown
}
