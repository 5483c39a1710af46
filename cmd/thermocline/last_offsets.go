package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"thermocline/cmd/cli"
	"thermocline/cmd/internal/skip"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
	"thermocline/wal/sleep"
)

const (
	// probesPerFetch is how many partitions one request asks for, and probeResponseBytes bounds its response.
	probesPerFetch     = 256
	probeResponseBytes = 16 << 20
	// A probe needs only one batch, so it begins with firstProbeBytes. It grows up to maxProbeBytes while batches do not fit.
	firstProbeBytes = 4 << 10
	maxProbeBytes   = 1 << 20
)

// errSkipsUnknown comes with offsets that are right unless their partitions have skipped some.
var errSkipsUnknown = errors.New("the object store may be slow or down. If offsets were skipped after a loss, -N would count them")

// errSkipsNeedRead comes with the refusal of a probe. What helps depends on the command.
var errSkipsNeedRead = errors.New("it may have skipped offsets after a loss, and finding those needs Read on it")

// searches are those for the last offsets of a topic's partitions, by partition.
type searches map[int32]*skip.Search

// lastOffsetsOf finds where the last count offsets of each partition in ends begin, without those that were skipped after a loss.
//
// A skip may have any length, so every partition is probed that may have one, and has more than count offsets.
func lastOffsetsOf(ctx context.Context, cl *kgo.Client, topic string, count int64, starts, ends kadm.ListedOffsets) (map[int32]int64, error) {
	all := searches{}
	for id, end := range ends[topic] {
		all[id] = skip.NewSearch(starts[topic][id].Offset, end.Offset, count, end.LeaderEpoch)
		if neverRestored(end) {
			all[id].Take(nil)
		}
	}

	err := all.run(ctx, cl, topic)
	if errors.Is(err, errSkipsNeedRead) {
		err = fmt.Errorf("%w. offset:N needs no such search", err)
	}
	if err != nil {
		return nil, fmt.Errorf("looking for the last %d offsets of %s: %w", count, cli.Shown(topic), err)
	}

	first := map[int32]int64{}
	for id, search := range all {
		first[id] = search.Offset()
	}
	if open := all.open(); len(open) > 0 {
		return first, fmt.Errorf("no records have come from %s of %s, such as partition %d: %w",
			counted(int64(len(open)), "partition"), cli.Shown(topic), open[0], errSkipsUnknown)
	}
	return first, nil
}

// hasUnskippedOffsets tells whether a topic may have records. After a loss, even an empty partition ends beyond its start.
func hasUnskippedOffsets(ctx context.Context, cl *kgo.Client, topic string, starts, ends kadm.ListedOffsets) (bool, error) {
	all := searches{}
	for id, end := range ends[topic] {
		start := starts[topic][id].Offset
		if end.Offset > start && neverRestored(end) {
			return true, nil
		}

		// A search stops at its start, whether that has a record or not. So it gets one offset more.
		all[id] = skip.NewSearch(start-1, end.Offset, 1, end.LeaderEpoch)
	}

	if err := all.run(ctx, cl, topic); err != nil {
		return false, err
	}

	for id, search := range all {
		if search.Offset() >= starts[topic][id].Offset {
			return true, nil
		}
	}
	return false, nil
}

// neverRestored tells a partition that cannot have skipped offsets. Each restore, recovery and promotion
// raises the leader epoch by a leap, and a mirror's epochs are above those of its source.
func neverRestored(end kadm.ListedOffset) bool {
	return end.LeaderEpoch >= 0 && uint64(end.LeaderEpoch) < shard.FirstTerm(1)
}

// open lists the partitions whose searches are not over.
func (s searches) open() []int32 {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s)), s.over)
}

func (s searches) over(partition int32) bool {
	_, more := s[partition].Wants()
	return !more
}

// run probes the partitions, and tries again while leaders are changing.
func (s searches) run(ctx context.Context, cl *kgo.Client, topic string) error {
	progressed := time.Now()
	for open := s.open(); len(open) > 0; open = s.open() {
		err := s.probeLeaders(ctx, cl, topic, open)
		if slices.ContainsFunc(open, s.over) {
			progressed = time.Now()
		}

		if err == nil || !leaderMoving(err) || time.Since(progressed) > leaderTimeout || !sleep.For(ctx, troublePause) {
			return err
		}
	}
	return nil
}

// probeLeaders asks all leaders side by side.
func (s searches) probeLeaders(ctx context.Context, cl *kgo.Client, topic string, partitions []int32) error {
	t, err := lookUpLeaders(ctx, cl, topic)
	if err != nil {
		return err
	}

	byLeader := map[int32][]int32{}
	for _, id := range partitions {
		leader, ok := t.leaders[id]
		if !ok {
			return fmt.Errorf("partition %d: %w", id, cli.Refused(kerr.LeaderNotAvailable, ""))
		}
		byLeader[leader] = append(byLeader[leader], id)
	}

	var g errgroup.Group
	for _, led := range byLeader {
		g.Go(func() error { return s.probe(ctx, t, led) })
	}
	return g.Wait()
}

// probe asks one leader until the searches of its partitions are over, or until it sends nothing for any of them.
func (s searches) probe(ctx context.Context, t *topicLeaders, queue []int32) error {
	maxBytes := int32(firstProbeBytes)
	for len(queue) > 0 {
		asked := queue[:min(len(queue), probesPerFetch)]
		var wanted []kmsg.FetchRequestTopicPartition
		for _, id := range asked {
			offset, _ := s[id].Wants()
			wanted = append(wanted, fetchFrom(id, offset, maxBytes))
		}

		got, err := t.fetch(ctx, probeResponseBytes, wanted...)
		if err != nil {
			return err
		}
		answered, err := s.take(got)
		if err != nil || answered == 0 {
			return err
		}

		if answered < len(asked) {
			maxBytes = max(maxBytes, min(2*largestFirstBatch(got), maxProbeBytes))
		}
		queue = append(queue[len(asked):], slices.DeleteFunc(asked, s.over)...)
	}
	return nil
}

// largestFirstBatch tells how large a probe must be. That partitions have got nothing does not, since the reason may be a quota.
func largestFirstBatch(got []kmsg.FetchResponseTopicPartition) (bytes int32) {
	for _, p := range got {
		if b, _, err := batch.Next(p.RecordBatches); err == nil {
			bytes = max(bytes, int32(len(b)))
		}
	}
	return bytes
}

// take hands a response to the searches, and counts those that it has something for.
func (s searches) take(got []kmsg.FetchResponseTopicPartition) (answered int, _ error) {
	for _, p := range got {
		search, asked := s[p.Partition]
		err := kerr.ErrorForCode(p.ErrorCode)

		// Nothing more can be learned if the log has gone beyond the offset.
		final := errors.Is(err, kerr.OffsetOutOfRange)

		switch {
		case errors.Is(err, kerr.TopicAuthorizationFailed):
			return answered, fmt.Errorf("%w: %w", errSkipsNeedRead, cli.Refused(err, ""))
		case asked && (final || len(p.RecordBatches) > 0):
			search.Take(p.RecordBatches)
			answered++
		case err != nil && !errors.Is(err, kerr.KafkaStorageError):
			return answered, fmt.Errorf("partition %d: %w", p.Partition, cli.Refused(err, ""))
		}
	}
	return answered, nil
}
