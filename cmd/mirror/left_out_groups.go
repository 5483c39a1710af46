package mirror

import (
	"context"
	"slices"
	"strings"
)

// nameLeftOutGroups warns of the groups that read mirrored topics, and that --groups does not choose.
// A pattern such as billing* looks as if it chose billing-eu, and no offset is copied after a cut-over.
func (m *mirror) nameLeftOutGroups(ctx context.Context, s *survey) {
	const mostNames = 10
	if m.Groups.text == ".*" {
		return
	}

	listed, err := m.source.ListGroups(ctx)
	if err != nil {
		m.say.once("warning: the groups that --groups leaves out cannot all be listed: %v", err)
	}
	others := slices.DeleteFunc(listed.Groups(), func(name string) bool { return m.Groups.matches(name) || strings.HasPrefix(name, copiesPrefix) })

	var readers []string
	pairs := s.pairsByTopic()
	for some := range slices.Chunk(others, namesAtOnce) {
		for name, offsets := range m.source.FetchManyOffsets(ctx, some...) { // One that is refused is another application's.
			if len(positions(pairs, offsets.Fetched, nil, nil)) > 0 {
				readers = append(readers, name)
			}
		}
	}

	if slices.Sort(readers); len(readers) > 0 {
		m.say.once("warning: --groups %s leaves out %s with offsets in these topics, such as %q. A group that has not moved yet gets no offset after the cut-over",
			shellWords([]string{m.Groups.text}), count(len(readers), "group"), readers[:min(len(readers), mostNames)])
	}
}
