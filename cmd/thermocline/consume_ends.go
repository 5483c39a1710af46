package main

import (
	"context"
	"fmt"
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
	admin   *kadm.Client
	// The next look is due after a pause without records.
	pause time.Duration
	due   time.Time
	// passed has, for each partition, offsets that have nothing for the reader.
	passed map[partitionOf]span
	// looked tells that a look has been made since the ends of the logs were asked for.
	looked bool
}

// emptyEnds returns nil unless the reader needs it.
func (o *consumeOptions) emptyEnds(client *kgo.Client) *emptyEnds {
	if !o.untilEnd {
		return nil
	}

	leaders := newLeaderFetcher(client)
	leaders.committed = o.isolation == readCommitted
	return &emptyEnds{leaders: leaders, admin: kadm.NewClient(client), pause: topicLook, due: time.Now().Add(topicLook), passed: map[partitionOf]span{}}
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
	e.looked = true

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

// shortened fails if a partition's log now ends before the reader's end, which would then never come. It
// asks once after each look, and leaves what gets no response to the next time.
func (e *emptyEnds) shortened(ctx context.Context, unread func() map[partitionOf]span) error {
	if e == nil || !e.looked {
		return nil
	}
	e.looked = false

	ctx, cancel := context.WithTimeout(ctx, topicLook)
	defer cancel()

	ends := map[string]map[int32]kadm.ListedOffset{}
	for id, rest := range unread() {
		if _, asked := ends[id.topic]; !asked {
			listed, _ := e.admin.ListEndOffsets(ctx, id.topic)
			ends[id.topic] = listed[id.topic]
		}

		if now, ok := ends[id.topic][id.partition]; ok && now.Err == nil && now.Offset < rest.end {
			return fmt.Errorf("topic %s, partition %d: expected records up to offset %d, found that the log now ends at %d, as after a restore. Not everything was read: run the command again",
				cli.Shown(id.topic), id.partition, rest.end, now.Offset)
		}
	}
	return nil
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
func (p *consumePlan) passEmptyEnds(ctx context.Context, topic string, logStarts map[partitionOf]int64) error {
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
	return p.emptyEnds.shortened(ctx, unread)
}

// passEmptyEnds notes the member's partitions that have nothing left for it, and has their ends committed.
func (g *groupReader) passEmptyEnds(ctx context.Context) error {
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
	return g.emptyEnds.shortened(ctx, unread)
}
