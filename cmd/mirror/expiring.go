package mirror

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"sort"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"thermocline/wal/batch"
)

// Kafka deletes whole segments, so it keeps records beyond retention.ms and retention.bytes. This cluster
// may delete batch by batch, and begins with that right after the cut-over.

// noLimit is a retention that keeps everything.
const noLimit = -1

// lookupsAtOnce bounds the look-ups by time in a request. Each may read the store, and all share one deadline.
const lookupsAtOnce = 100

// limit returns retention.ms or retention.bytes, if the topic deletes by it.
func (c config) limit(name string) int64 {
	n, err := strconv.ParseInt(c.value(name), 10, 64)
	if err != nil || n < 0 || !strings.Contains(c.value("cleanup.policy"), "delete") {
		return noLimit
	}
	return n
}

// checkRetention notes the groups that have yet to read records which go right after the cut-over.
func (m *mirror) checkRetention(ctx context.Context, s *survey, groups []group) {
	readers := map[*pair]map[string]int64{}
	shareGroups := m.shareGroups(ctx, s)
	for _, g := range slices.Concat(groups, shareGroups) {
		for _, p := range slices.Concat(g.positions, g.onlyHere) {
			if readers[p.pair] == nil {
				readers[p.pair] = map[string]int64{}
			}
			readers[p.pair][g.name] = p.next()
		}
	}

	kept, err := m.target.firstKept(ctx, slices.Collect(maps.Keys(readers)))
	if s.add(err, "the expired records in the target") {
		return
	}

	var checks errgroup.Group
	checks.SetLimit(stepsAtOnce)
	for p, positions := range readers {
		checks.Go(func() error {
			passed := m.checkPositions(ctx, s, p, positions, kept[p]) // That offset is 0 if nothing expires.

			// These go on at the log's start.
			for _, g := range shareGroups {
				delete(passed, g.name)
			}

			m.checkStayInRange(ctx, s, p, passed, kept[p])
			return nil
		})
	}
	_ = checks.Wait() // The survey has their errors.
}

const unreadRemedies = "let it catch up, raise %s in the source, delete a group that nobody uses, or add --accept-loss"

// checkPositions notes the groups for which retention can delete a record here that they have yet to read in the source.
// first is the first record that has not expired. Backlogs can be long, so they are not read once for each group.
// It returns the positions of the other groups.
func (m *mirror) checkPositions(ctx context.Context, s *survey, p *pair, positions map[string]int64, first kadm.ListedOffset) map[string]int64 {
	offsets := slices.Compact(slices.Sorted(maps.Values(positions)))
	byAge, bySize := m.checkAges(ctx, p, offsets, first), m.checkSizes(ctx, p, offsets)

	passed := map[string]int64{}
	for _, name := range slices.Sorted(maps.Keys(positions)) {
		if next := positions[name]; !s.add(cmp.Or(byAge[next], bySize[next]), "group %q in %v", name, p) {
			passed[name] = next
		}
	}
	return passed
}

// checkAges returns what retention.ms means for the groups at some ascending offsets.
func (m *mirror) checkAges(ctx context.Context, p *pair, offsets []int64, first kadm.ListedOffset) map[int64]error {
	failures := map[int64]error{}
	var expired []int64
	var err error
	reached := int64(-1)

	for _, next := range offsets {
		if next > reached || err != nil { // A search also holds for the groups that it has passed.
			expired, reached, err = m.expiredFrom(ctx, p, next, first)
		}

		if failures[next] = err; len(expired) > 0 {
			failures[next] = stuck(fmt.Sprintf("it has yet to read the offsets %d to %d, which are older than retention.ms and can be deleted after the cut-over: "+unreadRemedies,
				expired[0], max(slices.Max(expired), first.Offset-1), "retention.ms"))
		}
	}
	return failures
}

// expiredFrom returns the first records from next on that the source has, and that retention.ms can delete here.
// reached is the offset at which the search has ended.
func (m *mirror) expiredFrom(ctx context.Context, p *pair, next int64, first kadm.ListedOffset) (expired []int64, reached int64, _ error) {
	// An expired record is safe only behind one that is sure to stay. retention.bytes may take any that the group has read.
	shielded := first.Offset <= next && p.stopsRetention(first.Timestamp) && p.retentionBytes == noLimit
	if p.retentionMillis == noLimit || shielded {
		return nil, next, nil
	}

	undatedToo := sync.OnceValues(func() (bool, error) { return m.target.followsExpired(ctx, p, next, first) })
	return p.findExpired(ctx, m.source.glance(&p.from, next, p.to.end), undatedToo)
}

// checkSizes is checkAges for retention.bytes. If a group's next batch stays, so do those of the groups ahead of it.
func (m *mirror) checkSizes(ctx context.Context, p *pair, offsets []int64) map[int64]error {
	if p.retentionBytes == noLimit {
		return nil
	}

	var failure error
	stays := func(i int) bool {
		var beyond bool
		b, err := m.source.nextUnread(ctx, &p.from, offsets[i], p.to.end)
		if b != nil {
			beyond, err = m.target.exceedsSize(ctx, p, b)
		}
		failure = cmp.Or(failure, err)
		return !beyond
	}

	var lost []int64
	if !stays(0) {
		lost = offsets[:1+sort.Search(len(offsets)-1, func(i int) bool { return stays(1 + i) })]
	}

	failures := map[int64]error{}
	for _, next := range offsets {
		failures[next] = failure // A backlog that could not be read has vouched for nobody.
	}

	for _, next := range lost {
		offset := next
		if b, _ := m.source.nextUnread(ctx, &p.from, next, p.to.end); b != nil { // It only makes the message exact.
			offset = max(next, b.BaseOffset())
		}
		failures[next] = stuck(fmt.Sprintf("it has yet to read offset %d, which lies beyond retention.bytes and is deleted after the cut-over: "+unreadRemedies,
			offset, "retention.bytes"))
	}
	return failures
}

// glance returns a cursor of which the first batch is mostly enough.
func (c *cluster) glance(l *log, offset, end int64) cursor {
	return cursor{c, read{log: l, offset: offset, firstOnly: true}, end}
}

// nextUnread returns the first batch of which a consumer at next gets anything; nil if there is none before end.
func (c *cluster) nextUnread(ctx context.Context, l *log, next, end int64) (batch.Batch, error) {
	unread := c.glance(l, next, end)
	return unread.find(ctx, func(b batch.Batch) bool { return hasRecordsFrom(b, next) })
}

// stopsRetention tells whether retention.ms is sure to stop at a batch of that time. Compaction may remove any batch.
// One without a timestamp, or from the future, may age from its upload.
func (p *pair) stopsRetention(timestamp int64) bool {
	dated := timestamp >= 0 && timestamp <= time.Now().Add(time.Minute).UnixMilli()
	return dated && !p.compacted && !p.hasExpired(timestamp)
}

func (p *pair) hasExpired(timestamp int64) bool {
	return timestamp >= 0 && timestamp < time.Now().UnixMilli()-p.retentionMillis
}

// followsExpired tells whether the copy has records with a timestamp before next, and the last of them has expired.
// A batch without one is as old as the newest beside it in the store, so it may go with those.
func (c *cluster) followsExpired(ctx context.Context, p *pair, next int64, first kadm.ListedOffset) (bool, error) {
	if first.Offset <= next {
		// Compaction may remove the young ones, so an expired one before them counts too.
		if expired, err := c.nearestHasExpired(ctx, p, first.Offset, next); expired || err != nil || !p.compacted {
			return expired, err
		}
	}

	resp, err := firstKeptRequest([]*pair{p}, p.retentionMillis).RequestWith(ctx, c.raw) // It asks for the time 0.
	if err != nil {
		return false, err
	}
	oldest, err := p.listedIn(resp)
	return oldest.Offset < min(next, first.Offset), err
}

// nearestHasExpired is followsExpired behind a young record that is not sure to stay. If the batch at next
// has no timestamp, it reads the copy from that record on, for the last batch that has one.
func (c *cluster) nearestHasExpired(ctx context.Context, p *pair, young, next int64) (expired bool, _ error) {
	b, err := c.nextUnread(ctx, &p.to, next, p.to.end)
	if b == nil || b.MaxTimestamp() >= 0 {
		return false, err
	}

	before := cursor{c, read{log: &p.to, offset: young}, next}
	_, err = before.find(ctx, func(b batch.Batch) bool {
		if !b.IsControl() && b.MaxTimestamp() >= 0 {
			expired = p.hasExpired(b.MaxTimestamp())
		}
		return false
	})
	return expired, err
}

// findExpired returns the offsets of expired records in the first batch that has any, unless retention stops before it.
// It goes by records, since compaction may take the younger ones out of a batch.
// undatedToo tells whether batches without a timestamp go as well. It is asked only for those, since it reads the copy.
func (p *pair) findExpired(ctx context.Context, unread cursor, undatedToo func() (bool, error)) (expired []int64, reached int64, _ error) {
	next := unread.read.offset

	for len(expired) == 0 {
		b, err := unread.find(ctx, func(b batch.Batch) bool { return hasRecordsFrom(b, next) })
		if b == nil {
			return nil, math.MaxInt64, err
		}
		if p.stopsRetention(b.MaxTimestamp()) {
			return nil, b.BaseOffset(), nil
		}

		var allGo bool
		if b.MaxTimestamp() < 0 {
			if allGo, err = undatedToo(); err != nil {
				return nil, next, err
			}
		}

		err = batch.Iterate(b, func(r batch.Record) bool {
			goes := allGo || p.hasExpired(r.Timestamp)
			if offset := b.BaseOffset() + int64(r.OffsetDelta); offset >= next && goes {
				expired = append(expired, offset)
			}
			return true
		})
		if err != nil {
			return nil, next, err
		}
	}
	return expired, expired[0], nil
}

// hasRecordsFrom tells whether a consumer that is at offset gets anything of b.
func hasRecordsFrom(b batch.Batch, offset int64) (has bool) {
	if b.IsControl() {
		return false
	}
	err := batch.Iterate(b, func(r batch.Record) bool {
		has = b.BaseOffset()+int64(r.OffsetDelta) >= offset
		return !has
	})
	return has || err != nil // It gets a damaged batch too.
}

// checkSizeOfKeys fails if retention.bytes deletes more of a compacted partition here than it may in the source.
// The copy is larger: it also has what the source has compacted away since, and empty batches in the gaps.
func (m *mirror) checkSizeOfKeys(ctx context.Context, p *pair) error {
	if p.retentionBytes == noLimit {
		return nil
	}

	source := cursor{m.source, read{log: &p.from, offset: p.from.start}, p.to.end}
	following, err := source.size(ctx, math.MaxInt64, 0)
	if err != nil {
		return err
	}

	source.read = read{log: &p.from, offset: p.from.start}
	firstKept, err := source.find(ctx, func(b batch.Batch) bool {
		following -= int64(len(b))
		return following < p.retentionBytes && hasRecordsFrom(b, p.from.start)
	})
	if firstKept == nil {
		return err
	}

	beyond, err := m.target.exceedsSize(ctx, p, firstKept)
	if beyond {
		return stuck(fmt.Sprintf("retention.bytes would delete keys that the source keeps, from offset %d on, since the copy is larger until it is compacted: "+
			"raise retention.bytes in the source, and lower it here some time after the cut-over", firstKept.BaseOffset()))
	}
	return err
}

// exceedsSize tells whether what follows b in the target is enough for retention.bytes, so that b may go.
func (c *cluster) exceedsSize(ctx context.Context, p *pair, b batch.Batch) (bool, error) {
	rest := cursor{c, read{log: &p.to, offset: b.LastOffset() + 1}, p.to.end}
	bytes, err := rest.size(ctx, p.retentionBytes, batch.HeaderLen)
	return err == nil && bytes >= p.retentionBytes, err
}

// size sums up the batches that are left, until there are enough. Each gap between them counts as perGap bytes.
func (c *cursor) size(ctx context.Context, enough, perGap int64) (bytes int64, err error) {
	next := c.read.offset
	_, err = c.find(ctx, func(b batch.Batch) bool {
		if b.BaseOffset() > next {
			bytes += perGap
		}
		bytes += int64(len(b))
		next = b.LastOffset() + 1
		return bytes >= enough
	})
	return bytes, err
}

// firstKept returns the first record that has not expired, for the copies that delete by time.
func (c *cluster) firstKept(ctx context.Context, pairs []*pair) (map[*pair]kadm.ListedOffset, error) {
	now := time.Now().UnixMilli()
	pairs = slices.DeleteFunc(pairs, func(p *pair) bool { return p.retentionMillis == noLimit || p.retentionMillis >= now })

	kept := map[*pair]kadm.ListedOffset{}
	for some := range slices.Chunk(pairs, lookupsAtOnce) {
		resp, err := firstKeptRequest(some, now).RequestWith(ctx, c.raw)
		if err != nil {
			return nil, err
		}

		for _, p := range some {
			if kept[p], err = p.listedIn(resp); err != nil {
				return nil, fmt.Errorf("%v: %w", p, err)
			}
		}
	}
	return kept, nil
}

func firstKeptRequest(pairs []*pair, now int64) *kmsg.ListOffsetsRequest {
	return listOffsetsRequest(pairs, func(p *pair) int64 { return now - p.retentionMillis })
}

// listOffsetsRequest suits either cluster, since a pair has the same name and number in both.
func listOffsetsRequest(pairs []*pair, timestampOf func(*pair) int64) *kmsg.ListOffsetsRequest {
	byTopic := map[string][]kmsg.ListOffsetsRequestTopicPartition{}
	for _, p := range pairs {
		asked := kmsg.NewListOffsetsRequestTopicPartition()
		asked.Partition, asked.Timestamp = p.to.partition, timestampOf(p)
		byTopic[p.to.topic] = append(byTopic[p.to.topic], asked)
	}

	req := kmsg.NewPtrListOffsetsRequest()
	for topic, partitions := range byTopic {
		req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: topic, Partitions: partitions})
	}
	return req
}

// listedIn returns what a cluster has found by time. If it has no such record, that is the copy's end.
func (p *pair) listedIn(resp *kmsg.ListOffsetsResponse) (kadm.ListedOffset, error) {
	for _, t := range resp.Topics {
		for _, found := range t.Partitions {
			if t.Topic != p.to.topic || found.Partition != p.to.partition {
				continue
			}
			if found.Offset < 0 {
				found.Offset = p.to.end
			}
			return kadm.ListedOffset{Offset: found.Offset, Timestamp: found.Timestamp}, kerr.ErrorForCode(found.ErrorCode)
		}
	}
	return kadm.ListedOffset{}, errUnanswered
}
