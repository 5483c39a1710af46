package mirror

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"thermocline/metadata/settings"
	"thermocline/wal/batch"
)

// movedPair is a partition that has been cut over. to.end is the first that is left of the target's own records.
type movedPair struct {
	from, to        log
	lastCopiedEpoch int32
	// absent tells that the source has got the partition since.
	absent bool
	// unproven tells that only its timestamp speaks for the source's last batch having been copied.
	unproven bool
}

// checkMoved notes what the source has got for topics that are open here, as after a cut-over that was stopped midway.
func (m *mirror) checkMoved(ctx context.Context, s *survey) {
	var readers errgroup.Group
	readers.SetLimit(stepsAtOnce)

	var checked []*movedPair
	for some := range slices.Chunk(s.moved, namesAtOnce) {
		for _, p := range m.measureMoved(ctx, s, some) {
			if p.from.start >= p.from.end {
				continue
			}

			checked = append(checked, p)
			readers.Go(func() error {
				s.add(p.check(ctx, m.source, m.target), "%s/%d", p.from.topic, p.from.partition)
				return nil
			})
		}
	}
	_ = readers.Wait() // The survey has their errors.

	for _, p := range checked {
		if p.unproven {
			m.say.once("warning: %s was cut over before, and no copied record is left to compare with where it ends in the source: see that nobody has written to it there since", p.from.topic)
		}
	}
	for _, t := range s.moved {
		if there, here := len(t.from.Partitions), len(t.to.Partitions); there > here {
			m.say.once("warning: %s was cut over before, and has %d partitions in the source now, and %d here", t.name, there, here)
		}
	}
}

func (m *mirror) measureMoved(ctx context.Context, s *survey, topics []*topic) (pairs []*movedPair) {
	var request kadm.OffsetForLeaderEpochRequest
	for _, t := range topics {
		for _, p := range t.to.Partitions {
			request.Add(t.name, p.Partition, t.toConfig.lastCopiedEpoch())
		}
	}

	copied, copiedErr := m.target.OffsetForLeaderEpoch(ctx, request)
	kept, keptErr := m.target.ListStartOffsets(ctx, names(topics)...)
	starts, startsErr := m.source.ListStartOffsets(ctx, names(topics)...)
	ends, endsErr := m.source.ListEndOffsets(ctx, names(topics)...)
	if s.add(cmp.Or(copiedErr, keptErr, startsErr, endsErr, kept.Error(), starts.Error(), ends.Error()), "the topics that were cut over before") {
		return nil
	}

	for _, t := range topics {
		for n, end := range ends[t.name] {
			here, listed := copied[t.name][n]
			if _, asked := request[t.name][n]; asked && !listed {
				here.Err = errUnanswered
			}
			if s.add(here.Err, "%s/%d", t.name, n) {
				continue
			}

			p := &movedPair{from: logOf(&t.from, n), to: copyOf(&t.to, n), lastCopiedEpoch: t.toConfig.lastCopiedEpoch(), absent: !listed}
			p.from.start, p.from.end = starts[t.name][n].Offset, end.Offset
			p.to.start, p.to.end = kept[t.name][n].Offset, here.EndOffset
			pairs = append(pairs, p)
		}
	}
	return pairs
}

// check fails if the source has records that were not copied.
func (p *movedPair) check(ctx context.Context, source, target *cluster) error {
	const remedy = "publish those records here, and then delete them in the source or leave the topic out (--exclude)"

	anew, err := p.isMadeAnew(ctx, source, target)
	displaced := int64(-1)
	if err == nil && !anew {
		displaced, err = p.findDisplaced(ctx, source, target)
	}

	switch {
	case err != nil:
		return fmt.Errorf("it was cut over before, and cannot be compared (--exclude leaves it out): %w", err)
	case anew:
		return stuck(fmt.Sprintf("it was cut over before, and the source has another log now, with the offsets %d to %d, as when a producer makes the topic anew: %s",
			p.from.start, p.from.end-1, remedy))
	case displaced >= 0:
		return stuck(fmt.Sprintf("it was cut over before, and the source has a record or a commit at offset %d, where the cut-over has aborted a transaction here. "+
			"So only the source has that record, or that transaction's: %s", displaced, remedy))
	case p.from.end > p.to.end:
		var restored string
		if p.to.end == 0 { // Records that are published again have this cluster's leader epochs, so none counts as copied.
			restored = "If it was restored here with `restore --topic`, it may have them after all: leave it out (--exclude). "
		}
		return stuck(fmt.Sprintf("it was cut over before, and only the source has the offsets %d to %d. %sIf nobody has written here, %s. Else %s",
			max(p.to.end, p.from.start), p.from.end-1, restored, startAnew, remedy))
	}

	switch late, err := p.endsLate(ctx, source, target); {
	case err != nil:
		return fmt.Errorf("it was cut over before, and cannot be compared (--exclude leaves it out): %w", err)
	case late:
		return stuck(fmt.Sprintf("it was cut over before, and only the source has offset %d, which is dated after the cut-over. "+
			"If its producer has dated it ahead, it was copied and has been removed here: leave the topic out (--exclude). "+
			"Else find the records that were written there since, %s", p.from.end-1, remedy))
	}
	return nil
}

// endsLate tells that the source's last batch is not here, and is dated after the cut-over.
//
// Offsets alone do not show it. Say the copy ends at 100, and compaction or retention has removed this cluster's
// own records 100 to 198. The copy then seems to end at 199, and the source's new offsets 100 to 106 pass for copied ones.
func (p *movedPair) endsLate(ctx context.Context, source, target *cluster) (bool, error) {
	if p.from.end > p.to.start {
		if ours, err := target.lastBefore(ctx, &p.to, p.from.end); ours != nil || err != nil {
			return false, err
		}
	}

	theirs, err := source.lastBefore(ctx, &p.from, p.from.end)
	if err != nil {
		return false, err
	}
	ended, err := target.cutOverAt(ctx, p.to.topic)
	if err != nil {
		return false, err
	}

	late := theirs != nil && ended > 0 && theirs.MaxTimestamp() > ended
	p.unproven = !late
	return late, nil
}

// lastBefore returns the batch that has the offset before end, or nil if compaction has removed it.
func (c *cluster) lastBefore(ctx context.Context, l *log, end int64) (batch.Batch, error) {
	at := cursor{c, read{log: l, offset: end - 1, firstOnly: true}, end}
	return at.find(ctx, func(b batch.Batch) bool { return !b.IsGap() })
}

// cutOverAt returns when a topic was opened, in Unix ms. It is 0 if brokers of 0.3.0 have done that.
func (c *cluster) cutOverAt(ctx context.Context, topic string) (int64, error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: []string{settings.MirrorEnded}},
	}
	resp, err := req.RequestWith(ctx, c.raw)
	if err != nil {
		return 0, err
	}

	for _, r := range resp.Resources {
		if len(r.Configs) == 1 && r.Configs[0].Value != nil {
			return strconv.ParseInt(*r.Configs[0].Value, 10, 64)
		}
		err = refusedWith(r.ErrorCode, r.ErrorMessage)
	}
	return 0, err
}

// isMadeAnew tells that the source's log ends before a record that was copied, or has another one where the copy ends.
// It goes by records, since the cut-over has deleted the origin's id.
func (p *movedPair) isMadeAnew(ctx context.Context, source, target *cluster) (bool, error) {
	// A forced cut-over writes markers that the source never had.
	beyond := cursor{target, read{log: &p.to, offset: max(p.from.end, p.to.start)}, p.to.end}
	b, err := beyond.find(ctx, func(b batch.Batch) bool { return !b.IsControl() })
	if err != nil {
		return false, err
	}
	if b != nil && b.LeaderEpoch() <= p.lastCopiedEpoch {
		return true, nil
	}

	const offsetsTried = 8
	end := min(p.from.end, p.to.end)

	for offset := end - 1; offset >= max(p.from.start, p.to.start, end-offsetsTried); offset-- {
		ours, err := target.recordAt(ctx, &p.to, offset)
		if err != nil {
			return false, err
		}
		if ours == "" || isMarker(ours) {
			continue
		}

		theirs, err := source.recordAt(ctx, &p.from, offset)
		return theirs != "" && theirs != ours, err
	}
	return false, nil
}

// findDisplaced returns the first offset at which the source has a record or a commit, and the copy one of the abort
// markers that a cut-over has put at its end. It returns -1 if there is none.
func (p *movedPair) findDisplaced(ctx context.Context, source, target *cluster) (first int64, _ error) {
	first = -1

	for offset := min(p.from.end, p.to.end) - 1; offset >= max(p.from.start, p.to.start); offset-- {
		ours, err := target.recordAt(ctx, &p.to, offset)
		if err != nil || ours != otherMarker {
			return first, err
		}

		theirs, err := source.recordAt(ctx, &p.from, offset)
		if err != nil {
			return first, err
		}
		if theirs != "" && theirs != otherMarker {
			first = offset
		}
	}
	return first, nil
}

// These are the texts of markers. One that compaction has emptied has no text.
const (
	commitMarker = "commit"
	otherMarker  = "marker"
)

func isMarker(text string) bool { return text == commitMarker || text == otherMarker }

// recordAt returns a text by which to compare a record. It is empty where compaction has left nothing.
func (c *cluster) recordAt(ctx context.Context, l *log, offset int64) (text string, _ error) {
	at := cursor{c, read{log: l, offset: offset}, offset + 1}
	b, err := at.next(ctx)
	if b == nil {
		return "", err
	}
	if commit, ends := b.EndsTransaction(); commit && ends {
		return commitMarker, nil
	}
	if b.IsControl() {
		return otherMarker, nil
	}
	return recordText(b, offset)
}

// recordText is empty if the batch has no record at the offset.
func recordText(b batch.Batch, offset int64) (text string, err error) {
	err = batch.Iterate(b, func(r batch.Record) bool {
		if b.BaseOffset()+int64(r.OffsetDelta) == offset {
			text = fmt.Sprintf("%d %x %x", r.Timestamp, sha256.Sum256(r.Key), sha256.Sum256(r.Value))
		}
		return text == ""
	})
	return text, err
}
