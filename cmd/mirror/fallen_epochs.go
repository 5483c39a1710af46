package mirror

import (
	"cmp"
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kadm"

	"thermocline/wal/batch"
)

// The leader epochs of a source's log fall where its files were put under new metadata, as after the loss of
// ZooKeeper. Kafka then forgets the higher ones. The target's cannot fall, so the later batches get the highest so far.
// Neither cluster can then answer for all epochs of the other.

// fetchWithoutEpoch repeats a read that the source has refused for the epoch of the copy's last batch.
// The refusal stands unless the source has that very batch.
func (l *lane) fetchWithoutEpoch(ctx context.Context, p *pair, r *read) {
	if r.lastEpoch < 0 || !errors.Is(r.err, errDiverged) && !errors.Is(r.err, errTrimmed) {
		return
	}

	again := read{log: r.log, offset: r.offset, lastEpoch: -1}
	if l.source.fetch(ctx, &again); again.err != nil {
		if errors.Is(again.err, errOldFormat) { // With that format Kafka forgets a log's epochs.
			r.err = again.err
		}
		return
	}

	// This comes second, so that a truncation in between shows.
	last := read{log: r.log, offset: p.to.end - 1, lastEpoch: -1, firstOnly: true}
	l.source.fetch(ctx, &last)
	ours, err := l.target.readLast(ctx, p)
	if err != nil || len(last.batches) == 0 {
		return
	}

	start := max(p.from.start, p.to.start)
	theirs, theirErr := withoutRecordsBefore(last.batches[0], start)
	ours, ourErr := withoutRecordsBefore(ours, start)

	if theirErr == nil && ourErr == nil && sameBatch(raised(theirs, ours.LeaderEpoch()), ours, false) {
		*r, p.last.copied = again, false
	}
}

// raised gives a batch of the source the epoch that its copy has behind a batch of the given one.
func raised(b batch.Batch, before int32) batch.Batch {
	b.Stamp(b.BaseOffset(), max(b.LeaderEpoch(), before))
	return b
}

// findFallenEpochs notes the offsets whose epoch ends before them only in the target.
// A consumer would take that for a truncation, and go back to that end (KIP-320).
func (m *mirror) findFallenEpochs(ctx context.Context, groups []group) error {
	var doubtful []*position
	for _, g := range groups {
		for i, p := range g.positions {
			isLatest := p.pair.last.end == p.pair.to.end && p.from.LeaderEpoch >= p.pair.last.epoch
			if p.from.LeaderEpoch >= 0 && p.from.At <= p.pair.to.end && !isLatest {
				doubtful = append(doubtful, &g.positions[i])
			}
		}
	}

	here, err := m.target.beyondTheirEpochs(ctx, doubtful)
	if err != nil {
		return err
	}
	there, err := m.source.beyondTheirEpochs(ctx, here)
	if err != nil {
		return err
	}

	for _, p := range here {
		p.epochFell = true
	}
	for _, p := range there { // The source has lost records, and a consumer must hear of it.
		p.epochFell = false
	}
	return nil
}

// beyondTheirEpochs returns the positions whose offset in the source lies beyond the end of its epoch in this cluster.
func (c *cluster) beyondTheirEpochs(ctx context.Context, positions []*position) (beyond []*position, _ error) {
	for len(positions) > 0 {
		epochs := map[*pair]int32{} // A request has one for each partition.
		for _, p := range positions {
			epochs[p.pair] = p.from.LeaderEpoch
		}

		var req kadm.OffsetForLeaderEpochRequest
		for p, epoch := range epochs {
			req.Add(p.from.topic, p.from.partition, epoch)
		}
		ends, err := c.OffsetForLeaderEpoch(ctx, req)

		var unasked []*position
		for _, p := range positions {
			switch end, answered := ends[p.pair.from.topic][p.pair.from.partition]; {
			case !answered || end.Err != nil:
				return nil, cmp.Or(end.Err, err, errUnanswered)
			case p.from.LeaderEpoch != epochs[p.pair]:
				unasked = append(unasked, p)
			case end.EndOffset < p.from.At:
				beyond = append(beyond, p)
			}
		}
		positions = unasked
	}
	return beyond, nil
}
