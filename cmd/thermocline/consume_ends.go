package main

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/cmd/cli"
)

// maxEndsPause bounds how long a reader may wait at an empty end.
const maxEndsPause = time.Minute

// emptyEnds finds the partitions whose unread offsets have nothing for the reader. Compaction leaves such offsets,
// and so does a restore, which aborts transactions without a marker. The client does not tell that it has passed them.
type emptyEnds struct {
	leaders *leaderFetcher
	// The next look is due after a pause without records.
	pause time.Duration
	due   time.Time
	// passed has, for each partition, offsets that have nothing for the reader.
	passed map[partitionOf]span
}

// emptyEnds returns nil unless the reader needs it.
func (o *consumeOptions) emptyEnds(client *kgo.Client) *emptyEnds {
	if !o.untilEnd {
		return nil
	}

	leaders := newLeaderFetcher(client)
	leaders.committed = o.isolation == readCommitted
	return &emptyEnds{leaders: leaders, pause: topicLook, due: time.Now().Add(topicLook), passed: map[partitionOf]span{}}
}

// noteRecords puts the next look off while records come that lie before their partition's end. Newer ones may come for ever.
func (e *emptyEnds) noteRecords(fetches kgo.Fetches, end func(partitionOf) int64) {
	if e == nil {
		return
	}

	fetches.EachPartition(func(got kgo.FetchTopicPartition) {
		if len(got.Records) > 0 && got.Records[0].Offset < end(partitionOf{got.Topic, got.Partition}) {
			e.putOff()
		}
	})
}

func (e *emptyEnds) putOff() { e.due = time.Now().Add(e.pause) }

// among returns the partitions whose unread offsets are all empty. It looks only after a while without records.
func (e *emptyEnds) among(ctx context.Context, unread func() map[partitionOf]span) (ended []partitionOf) {
	if e == nil || time.Now().Before(e.due) {
		return nil
	}
	defer e.putOff()

	ctx, cancel := context.WithTimeout(ctx, topicLook)
	defer cancel()

	for id, rest := range unread() {
		passed := e.passed[id]
		if rest.start < passed.start || rest.start >= passed.end {
			passed = span{start: rest.start, end: rest.start}
		}

		began := passed.end
		for before := int64(-1); passed.end > before && passed.end < rest.end; {
			before, passed.end = passed.end, e.behindEmpty(ctx, id, passed.end)
		}
		e.passed[id] = passed

		switch {
		case passed.end >= rest.end:
			ended = append(ended, id)
		case passed.end == began && ctx.Err() == nil:
			// Records are left, and only slow to come. Each look would fetch them again, and use up a quota.
			e.pause = min(2*e.pause, maxEndsPause)
			return ended
		}
	}
	return ended
}

// behindEmpty returns the first offset from one on that may have something for the reader, as far as one fetch tells. After
// an error that is the offset itself: the client meets the same error, and tells of it.
func (e *emptyEnds) behindEmpty(ctx context.Context, id partitionOf, offset int64) int64 {
	got, err := e.leaders.fetchPartition(ctx, id.topic, fetchFrom(id.partition, offset, maxProbeBytes))
	if err != nil {
		return offset
	}
	return firstVisible(got, offset)
}

// firstVisible returns the offset of the first record or marker that the client would hand on, or that behind the response.
func firstVisible(got *kmsg.FetchResponseTopicPartition, offset int64) int64 {
	opts := kgo.ProcessFetchPartitionOpts{KeepControlRecords: true, Offset: offset, IsolationLevel: kgo.ReadCommitted()}
	read, next := kgo.ProcessFetchPartition(opts, got, kgo.DefaultDecompressor(), nil)

	switch {
	case read.Err != nil:
		return offset
	case len(read.Records) > 0:
		return read.Records[0].Offset
	}
	return max(next, offset)
}

// passEmptyEnds ends the spans of a topic that have nothing left for the reader.
func (p *consumePlan) passEmptyEnds(ctx context.Context, topic string, logStarts map[partitionOf]int64) {
	unread := func() map[partitionOf]span {
		all := map[partitionOf]span{}
		for number, s := range p.spans {
			if id := (partitionOf{topic, number}); s.start < s.end {
				all[id] = span{start: max(s.start, logStarts[id]), end: s.end}
			}
		}
		return all
	}

	for _, id := range p.emptyEnds.among(ctx, unread) {
		s := p.spans[id.partition]
		p.warn.deleted(id, s.start, min(logStarts[id], s.end))
		s.start = s.end
		p.left--
	}
}

// passEmptyEnds notes the member's partitions that have nothing left for it, and has their ends committed.
func (g *groupReader) passEmptyEnds(ctx context.Context) {
	positions := map[partitionOf]int64{}
	unread := func() map[partitionOf]span {
		g.mu.Lock()
		defer g.mu.Unlock()

		all := map[partitionOf]span{}
		for id, at := range g.position {
			// The client goes on at the log's start without telling, if the group's offset lies before that.
			start := max(at, g.starts[id], g.topics.logStarts[id])
			if at != unknownPosition && start < g.ends[id] {
				all[id], positions[id] = span{start: start, end: g.ends[id]}, at
			}
		}
		return all
	}

	for _, id := range g.emptyEnds.among(ctx, unread) {
		g.warn.deleted(id, positions[id], g.topics.logStarts[id])
		g.polled[id] = kgo.EpochOffset{Epoch: -1, Offset: g.ends[id]}
	}
}

// resetBeyondEnds has --from decide where the group's offset lies beyond the end of the log. The client would
// reset it only at its first fetch, and until then the partition would seem to be read to its end.
func (g *groupReader) resetBeyondEnds(ctx context.Context, offsets map[string]map[int32]kgo.Offset) error {
	var ends map[partitionOf]int64 // Other members may have read beyond those of the start.
	for topic, partitions := range offsets {
		for number, committed := range partitions {
			id, at := partitionOf{topic, number}, committed.EpochOffset().Offset
			if at <= g.ends[id] {
				continue
			}

			if ends == nil {
				listed, err := listOffsets(ctx, func() (kadm.ListedOffsets, error) { return g.adm.ListEndOffsets(ctx, g.topics.names()...) })
				if err != nil {
					return err
				}
				ends = byPartition(listed)
			}

			if end, known := ends[id]; known && at > end {
				g.warn("%s/%d: the group's offset %d lies beyond the end, %d: going on at %d", cli.Shown(topic), number, at, end, g.begin(id))
				partitions[number] = kgo.NewOffset().At(g.begin(id))
				g.noteWritten(id, g.begin(id))
			}
		}
	}
	return nil
}

// noteWritten has an offset committed although no record was read before it.
func (g *groupReader) noteWritten(id partitionOf, offset int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.written[id] = kgo.EpochOffset{Epoch: -1, Offset: offset}
}

// notifier tells the user of records that are missing, also with --quiet.
type notifier func(format string, args ...any)

// deleted names the offsets [from, end), if there are any.
func (n notifier) deleted(id partitionOf, from, end int64) {
	if from < end {
		n("%s/%d: offsets %d to %d were deleted before they could be read", cli.Shown(id.topic), id.partition, from, end-1)
	}
}

// overtaken names what a trim or retention has deleted between a partition's position and the records that were
// fetched. The client passes over that without telling. unread returns false for a partition that is not read.
func (n notifier) overtaken(fetches kgo.Fetches, unread func(partitionOf) (span, bool)) {
	fetches.EachPartition(func(got kgo.FetchTopicPartition) {
		id := partitionOf{got.Topic, got.Partition}
		rest, isRead := unread(id)
		if !isRead || len(got.Records) == 0 {
			return
		}

		end := min(got.LogStartOffset, got.Records[0].Offset)
		if rest.end >= 0 {
			end = min(end, rest.end)
		}
		n.deleted(id, rest.start, end)
	})
}

// unread returns what is left of a partition's span.
func (p *consumePlan) unread(id partitionOf) (span, bool) {
	s := p.spans[id.partition]
	if s == nil {
		return span{}, false
	}
	return span{start: max(s.start, s.skip), end: s.end}, true
}

// unread returns where the member goes on in a partition.
func (g *groupReader) unread(id partitionOf) (span, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()

	at, mine := g.position[id]
	return span{start: at, end: -1}, mine && at != unknownPosition
}
