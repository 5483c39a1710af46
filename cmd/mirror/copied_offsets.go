package mirror

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
)

// A group may be further ahead in the target for two reasons. It has moved there and read on, or it was set
// back in the source after its offset was copied. To tell them apart in any process, each copied offset is
// committed for a second group too. An offset that equals that one's is a copy, and follows the source back.

// copiesPrefix begins the name of that second group.
const copiesPrefix = "__thermocline_mirror."

// announce returns what the second group has while old is being replaced by next. Both count as copies then,
// so the mirror may be stopped between any two commits.
func announce(next, old kadm.Offset) kadm.Offset {
	next.Metadata = replacing(old)
	return next
}

func replacing(old kadm.Offset) string { return fmt.Sprint(copiesPrefix, "replaces.", old.At) }

// isCopy tells whether a mirror has committed an offset of the target.
func isCopy(o kadm.Offset, copies kadm.OffsetResponses) bool {
	noted, ok := copies.Lookup(o.Topic, o.Partition)
	return ok && (noted.At == o.At || noted.Metadata == replacing(o))
}

// commitCopies commits what is due for a group, between an announcement and the note of its copies.
func (c *cluster) commitCopies(ctx context.Context, group string, announced, due, copies kadm.Offsets) error {
	if len(due) > 0 {
		if err := c.CommitAllOffsets(ctx, copiesPrefix+group, announced); err != nil {
			return err
		}
		if err := c.CommitAllOffsets(ctx, group, due); err != nil {
			return err
		}
	}
	return c.CommitAllOffsets(ctx, copiesPrefix+group, copies)
}

// goneGroups returns the chosen groups that were copied, and have left the source since.
func (c *choice) goneGroups(from, to kadm.ListedGroups) (gone []string) {
	for _, holder := range to.Groups() {
		name, isHolder := strings.CutPrefix(holder, copiesPrefix)
		_, inSource := from[name]
		_, inTarget := to[name]

		if isHolder && c.Groups.matches(name) && !inSource && inTarget {
			gone = append(gone, name)
		}
	}
	return gone
}

// staleCopies returns the partitions in which a group has a copied offset, and none in the source. A group that has
// read on in any partition has moved, and has none.
func staleCopies(pairs map[string][]*pair, from, to, copies kadm.OffsetResponses) (stale []*pair) {
	for topic, offsets := range to {
		for _, p := range pairs[topic] {
			ours, committed := offsets[p.to.partition]
			if !committed || ours.At < 0 {
				continue
			}
			if !isCopy(ours.Offset, copies) {
				return nil
			}

			if theirs, kept := from.Lookup(topic, p.from.partition); !kept || theirs.At < 0 {
				stale = append(stale, p)
			}
		}
	}
	return stale
}

// checkStale notes those offsets. They are not deleted unasked: nothing tells a group that is to begin anew
// from one that has moved here, has not read since, and was cleaned up in the source.
func (s *survey) checkStale(groups []group) {
	for _, g := range groups {
		for _, p := range g.stale {
			s.add(stuck("its offset is gone in the source, where it would begin anew: delete it in the target too (thermocline group delete-offsets, "+
				"or group delete), or leave the group out (--groups) if it has moved"), "group %q in %v", g.name, p)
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
