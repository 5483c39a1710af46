package main

import (
	"context"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/cli"
)

// A reader's position may lie outside of the log: before its start after retention or a trim, or beyond its end.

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
