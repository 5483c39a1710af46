package mirror

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
)

// A group may be further ahead in the target for two reasons. It has moved there and read on, or it was set
// back in the source after its offset was copied. To tell them apart in any process, each copied offset is
// committed for a second group too. An offset that equals that one's is a copy, and follows the source back.

// copiesPrefix begins the name of that second group.
const copiesPrefix = "__thermocline_mirror."

// nameGone names the groups that were copied, and have left the source since. Their offsets stay: nothing
// tells a group that is to begin anew from one that has moved here, and was cleaned up there.
func (m *mirror) nameGone(from, to kadm.ListedGroups) {
	for _, holder := range to.Groups() {
		name, isHolder := strings.CutPrefix(holder, copiesPrefix)
		_, inSource := from[name]
		here, inTarget := to[name]

		if isHolder && m.Groups.matches(name) && !inSource && inTarget && !hasMembers(here) {
			m.say.once("warning: group %q is gone in the source, and keeps its offsets here: delete it here too if it is to begin anew", name)
		}
	}
}

// forgetCopies deletes those groups' offsets in topics that have been cut over, and the groups that have no others.
func (m *mirror) forgetCopies(ctx context.Context, topics []string) error {
	listed, err := m.target.ListGroups(ctx)
	if err != nil {
		return err
	}
	holders := slices.DeleteFunc(listed.Groups(), func(name string) bool { return !strings.HasPrefix(name, copiesPrefix) })
	topics = slices.Sorted(slices.Values(topics))

	for some := range slices.Chunk(holders, namesAtOnce) {
		var needless []string
		for name, r := range m.target.FetchManyOffsets(ctx, some...) {
			if err := fetchError(r); err != nil {
				return err
			}

			var over kadm.TopicsSet
			r.Fetched.Each(func(o kadm.OffsetResponse) {
				if _, released := slices.BinarySearch(topics, o.Topic); released {
					over.Add(o.Topic, o.Partition)
				}
			})

			if len(over) == len(r.Fetched) {
				needless = append(needless, name)
			} else if deleted, err := m.target.DeleteOffsets(ctx, name, over); cmp.Or(err, deleted.Error()) != nil {
				return cmp.Or(err, deleted.Error())
			}
		}

		deleted, err := m.target.DeleteGroups(ctx, needless...)
		if err := cmp.Or(err, deleted.Error()); err != nil {
			return err
		}
	}
	return nil
}
