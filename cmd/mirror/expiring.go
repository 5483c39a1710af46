package mirror

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

// checkRetention notes the groups that have yet to read records which go right after the cut-over. Kafka keeps a
// record beyond retention.ms until all of its segment has expired, and this cluster does not.
func (m *mirror) checkRetention(ctx context.Context, s *survey, groups []group) {
	kept := m.firstKept(ctx, s)

	for _, g := range groups {
		for _, p := range g.positions {
			first, expires := kept.Lookup(p.pair.to.topic, p.pair.to.partition)
			if !expires {
				continue
			}

			next := p.from.At
			if !p.copied { // It may have moved, and read on.
				next = max(next, p.to.At)
			}

			unread, err := m.firstRecord(ctx, p.pair, max(next, p.pair.from.start, p.pair.to.start), first.Offset)
			if err == nil && unread < first.Offset {
				err = stuck(fmt.Sprintf("it has yet to read the offsets %d to %d, which are older than retention.ms and are deleted after the cut-over: "+
					"let it catch up, raise retention.ms in the source, delete a group that nobody uses, or add --accept-loss", unread, first.Offset-1))
			}
			s.add(err, "group %q in %v", g.name, p.pair)
		}
	}
}

// firstRecord returns the first offset of the target in [from, to) that is no transaction's marker, or to.
func (m *mirror) firstRecord(ctx context.Context, p *pair, from, to int64) (int64, error) {
	c := cursor{m.target, read{log: &p.to, offset: from}, to}
	for {
		b, err := c.next(ctx)
		if b == nil {
			return to, err
		}
		if !b.IsControl() {
			return max(b.BaseOffset(), from), nil
		}
	}
}

// firstKept returns the first offset that has not expired, for the partitions of topics that delete by time.
func (m *mirror) firstKept(ctx context.Context, s *survey) kadm.ListedOffsets {
	byRetention := map[int64][]string{}
	for _, t := range s.mirrors {
		millis, err := strconv.ParseInt(t.fromConfig.value("retention.ms"), 10, 64)
		if err == nil && millis >= 0 && strings.Contains(t.fromConfig.value("cleanup.policy"), "delete") {
			byRetention[millis] = append(byRetention[millis], t.name)
		}
	}

	kept := kadm.ListedOffsets{}
	for millis, topics := range byRetention {
		oldest := time.Now().UnixMilli() - millis
		if oldest <= 0 {
			continue
		}

		listed, err := m.target.ListOffsetsAfterMilli(ctx, oldest, topics...)
		if !s.add(cmp.Or(err, listed.Error()), "the expired records in the target") {
			maps.Copy(kept, listed)
		}
	}
	return kept
}
