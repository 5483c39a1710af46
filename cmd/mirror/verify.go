package mirror

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"thermocline/cmd/cli"
	"thermocline/wal/batch"
	"thermocline/wal/sleep"
)

// cursor reads a log's batches in order, up to end.
type cursor struct {
	cluster *cluster
	read    read
	end     int64
}

// peek returns the next batch; nil at the end. An answer may be empty while a broker
// fetches from its object store.
func (c *cursor) peek(ctx context.Context) (batch.Batch, error) {
	r := &c.read
	for began := time.Now(); len(r.batches) == 0 && r.offset < c.end; {
		r.lastEpoch = -1
		if c.cluster.fetch(ctx, r); r.err != nil {
			return nil, r.err
		}
		if r.exact && len(r.batches) > 0 {
			if r.batches[0], r.err = withoutRecordsBefore(r.batches[0], r.offset); r.err != nil {
				return nil, r.err
			}
		}

		r.firstOnly = false // Who wants a second batch may want many.
		if len(r.batches) == 0 && (!sleep.For(ctx, idle) || time.Since(began) > longestRound) {
			return nil, fmt.Errorf("nothing comes from offset %d on", r.offset)
		}
	}
	if len(r.batches) == 0 || r.batches[0].BaseOffset() >= c.end {
		return nil, nil
	}
	return r.batches[0], nil
}

// withoutRecordsBefore cuts a batch in which a log begins. Kafka keeps such a batch whole, and erasure here does not.
func withoutRecordsBefore(b batch.Batch, start int64) (batch.Batch, error) {
	if b.BaseOffset() >= start || b.Count() == 0 {
		return b, nil
	}
	return batch.Retain(b, batch.KeepHorizon, func(r batch.Record) bool { return b.BaseOffset()+int64(r.OffsetDelta) >= start })
}

// find returns the next batch that is wanted, and passes it; nil at the end.
func (c *cursor) find(ctx context.Context, wanted func(batch.Batch) bool) (batch.Batch, error) {
	for {
		b, err := c.peek(ctx)
		if b == nil {
			return nil, err
		}
		if c.read.offset, c.read.batches = b.LastOffset()+1, c.read.batches[1:]; wanted(b) {
			return b, nil
		}
	}
}

// next finds the next batch that has records.
func (c *cursor) next(ctx context.Context) (batch.Batch, error) {
	return c.find(ctx, func(b batch.Batch) bool { return b.Count() > 0 })
}

// compare reads a partition from both clusters, as far as it has been copied. Of a
// compacted one the target may have more: what the source has cleaned away since, but for deleted keys.
// So may the source, if another of its replicas leads now.
func (m *mirror) compare(ctx context.Context, p *pair) error {
	start := max(p.from.start, p.to.start)
	source := cursor{m.source, read{log: &p.from, offset: start, exact: true}, p.to.end}
	target := cursor{m.target, read{log: &p.to, offset: start, exact: true}, p.to.end}
	deleted, extra := newDeletedKeys(), newUncleaned()

	// The epochs of the copy's last two batches.
	var before, latest int32 = -1, -1
	hasRecords := func(b batch.Batch) bool {
		before, latest = latest, b.LeaderEpoch()
		if before < 0 && b.BaseOffset() > 0 { // The batch before it is gone.
			before = latest
		}
		return b.Count() > 0
	}

	ours, err := target.find(ctx, hasRecords)
	for err == nil {
		theirs, failed := source.next(ctx)
		if failed != nil {
			return fmt.Errorf("reading the source: %w", failed)
		}

		for ; ours != nil && (theirs == nil || ours.LastOffset() < theirs.BaseOffset()); ours, err = target.find(ctx, hasRecords) {
			if !p.compacted {
				return stuck(fmt.Sprintf("only the target has records at offset %d: %s", ours.BaseOffset(), startAnew))
			}
			extra.noteInTarget(ours)
			if err := deleted.add(ours, nil); err != nil {
				return err
			}
		}

		var differs error
		switch {
		case err != nil:
		case theirs == nil:
			if err := deleted.check(ctx, &target, &source); err != nil {
				return err
			}
			return extra.check(ctx, &cursor{m.source, read{log: &p.from, offset: p.to.end}, p.to.end}, &cursor{m.target, read{log: &p.to, offset: start, exact: true}, p.to.end})
		case p.compacted && (ours == nil || theirs.LastOffset() < ours.BaseOffset()):
			differs = extra.add(theirs, nil)
		case ours == nil || !sameBatch(raised(theirs, before), ours, p.compacted):
			differs = differsAt(theirs.BaseOffset())
		default:
			differs = errors.Join(deleted.add(ours, theirs), extra.add(theirs, ours))
			ours, err = target.find(ctx, hasRecords)
		}
		if differs != nil {
			return differs
		}

		if wait := m.meter.compare(len(theirs)); wait > 0 {
			sleep.For(ctx, wait)
		}
	}
	return fmt.Errorf("reading the target: %w", err)
}

// sameBatch tells whether ours is a copy of theirs. If it is compacted, each may lack records that the other has.
func sameBatch(theirs, ours batch.Batch, compacted bool) bool {
	if theirs.LeaderEpoch() < 0 { // see follow
		theirs.Stamp(theirs.BaseOffset(), ours.LeaderEpoch())
	}
	if same := bytes.Equal(theirs, ours); same || !compacted {
		return same
	}
	if theirs.BaseOffset() != ours.BaseOffset() || theirs.LeaderEpoch() != ours.LeaderEpoch() || theirs.ProducerID() != ours.ProducerID() {
		return false
	}

	digest := func(r batch.Record) [sha256.Size]byte {
		return sha256.Sum256(fmt.Appendf(nil, "%d %x %t %x %x", r.Timestamp, r.Key, r.Value == nil, sha256.Sum256(r.Value), r.Headers))
	}

	have, agree := map[int32][sha256.Size]byte{}, true
	err := errors.Join(
		batch.Iterate(ours, func(r batch.Record) bool { have[r.OffsetDelta] = digest(r); return true }),
		batch.Iterate(theirs, func(r batch.Record) bool {
			here, both := have[r.OffsetDelta]
			agree = !both || here == digest(r)
			return agree
		}),
	)
	return agree && err == nil
}

// verify compares all that is mirrored, and changes nothing.
func (m *mirror) verify(ctx context.Context) error {
	s := &survey{}
	if err := m.look(ctx, s); err != nil {
		return err
	}
	if len(s.moved) > 0 {
		m.say.line("not compared, since they have diverged after the cut-over: %s", count(len(s.moved), "topic"))
	}
	groups := m.groups(ctx, s)
	m.checkHiddenGroups(ctx, s, groups)
	pending := m.pending(ctx, s, groups)
	m.checkDefaults(ctx, s)
	if m.acceptLoss {
		s.checkAltered()
	} else {
		m.checkReaders(ctx, s, groups)
	}
	err := m.compareAll(ctx, s, s.pairs)
	switch {
	case err != nil:
		return err
	case len(s.first()) > 0:
		return errors.Join(s.first()...)
	case len(pending) > 0:
		return fmt.Errorf("the records that were copied are equal, but the target is behind:\n%w", errors.Join(pending...))
	case len(s.mirrors) == 0:
		return errors.New("nothing was compared: --verify is for before the cut-over")
	}
	for _, p := range s.pairs {
		if p.abandoned {
			m.say.line("%v: read_committed consumers stop at a transaction that a restore of the source has aborted, until the cut-over ends it here too", p)
		}
	}
	m.say.line("equal: %s, %s, %s", count(len(s.mirrors), "topic"), count(len(s.pairs), "partition"), count(len(groups), "group"))
	return nil
}

// compareAll notes in s where partitions differ. Its error is that of ctx.
func (m *mirror) compareAll(ctx context.Context, s *survey, pairs []*pair) error {
	before := m.meter.total()
	stop := cli.ReportProgress(m.say.out, func(bool) string { return fmt.Sprintf("%.1f MB compared", float64(m.meter.total()-before)/1e6) })
	defer stop()

	var readers errgroup.Group
	readers.SetLimit(stepsAtOnce)
	for _, p := range pairs {
		readers.Go(func() error {
			s.add(m.compareWhatIsLeft(ctx, p), "%v", p)
			return ctx.Err()
		})
	}
	return readers.Wait()
}

// compareWhatIsLeft begins again where the source's start has overtaken the comparison, as when Kafka Streams purges.
func (m *mirror) compareWhatIsLeft(ctx context.Context, p *pair) error {
	for {
		err := m.compare(ctx, p)
		if err == nil && p.compacted && !m.acceptLoss {
			err = m.checkSizeOfKeys(ctx, p)
		}
		if !errors.Is(err, errTrimmed) {
			return err
		}

		starts, listErr := m.source.ListStartOffsets(ctx, p.from.topic)
		start := starts[p.from.topic][p.from.partition]
		if start.Offset <= p.from.start {
			return errors.Join(err, listErr, start.Err)
		}
		p.from.start = start.Offset
	}
}

// pending lists some of what a round would copy.
func (m *mirror) pending(ctx context.Context, s *survey, groups []group) []error {
	var list troubles
	lacks := func(format string, args ...any) { list.add(errors.New("not copied yet"), format, args...) }
	for _, t := range s.missing {
		lacks("topic %s", t.name)
	}
	for _, t := range s.mirrors {
		if more := len(t.from.Partitions) - len(t.to.Partitions); more > 0 {
			lacks("%s of %s", count(more, "partition"), t.name)
		}
		changes, _ := t.settingsToCopy()
		for _, c := range changes {
			lacks("%s=%s of %s", c.Name, *c.Value, t.name)
		}
	}
	if m.schemas != nil {
		// No round mends a conflict, so the target is not merely behind then.
		if err := m.copySchemas(ctx, s, false); errors.Is(err, errSchemaMissing) && !lasts(err) {
			list.add(err, "schemas")
		} else {
			s.add(err, "schemas")
		}
	}
	from, to, err := m.rules(ctx, s)
	s.add(err, "ACLs")
	nameOwnRules(m, s, from, to)
	m.nameUncopiedRules(ctx, s)
	m.schemas.warnOfClosedSubjects(from, to)
	for _, r := range without(from, to) {
		lacks("the ACL %v", r)
	}
	m.compareQuotas(ctx, s, lacks)
	for _, p := range s.pairs {
		if p.to.end < p.from.end {
			lacks("offsets %d to %d of %v", p.to.end, p.from.end-1, p)
		}
		if p.to.start < min(p.from.start, p.to.end) {
			m.say.once("warning: %s still has records here that the source has deleted: the next round or the cut-over deletes them", p.from.topic)
		}
	}
	for _, g := range groups {
		for _, p := range g.positions {
			if p.isDue() {
				lacks("offset %d of group %q in %v", p.from.At, g.name, p.pair)
			} else if p.to.At > p.from.At {
				m.say.once("group %q is further ahead in the target", g.name)
			}
		}
	}
	return list.first()
}
