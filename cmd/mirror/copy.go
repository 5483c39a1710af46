package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/errgroup"

	"thermocline/ingest/mirrored"
	"thermocline/wal/batch"
	"thermocline/wal/sleep"
)

const (
	// stepsAtOnce bounds the fetches that are in memory, each twice.
	stepsAtOnce = 16
	// lanePartitions bounds the partitions of one request.
	lanePartitions = 500
	// lastsAtOnce bounds the copies whose last batches one request asks for.
	lastsAtOnce = 32
	// idle is the pause of a lane that has found nothing new.
	idle = 100 * time.Millisecond
)

// lastBatch is what is known of the batch with which a copy ends.
type lastBatch struct {
	end   int64 // the rest holds while the copy ends here
	epoch int32
	// copied: it is the source's, with the epoch that it has there.
	copied bool
	// sourceEpoch is that of the source's leader, in the round that has left this to the next.
	sourceEpoch int32
}

// place names a partition of the target.
type place struct {
	topic     kadm.TopicID
	partition int32
}

func (p *pair) place() place { return place{p.to.id, p.to.partition} }

// copyRecords copies until a time; unless follow is set, only up to the surveyed ends.
// Partitions with the same two leaders share a lane: one fetch, then one append.
func (m *mirror) copyRecords(ctx context.Context, s *survey, until time.Time, follow bool) {
	m.warnOfExpired(s.pairs)

	// New records wait for one round at most, since the source may drop their tombstones.
	m.backlogsTurn = m.favorsBacklog && !m.backlogsTurn
	if m.backlogsTurn {
		m.owed.postponeNewRecords(s.pairs)
	}

	routes := map[[2]int32][]*pair{}
	for _, p := range m.waits.inTurn(s.pairs) {
		if p.postponed {
			continue
		}

		route := [2]int32{p.from.leader, p.to.leader}
		routes[route] = append(routes[route], p)
	}
	turns := make(chan struct{}, stepsAtOnce)
	var lanes sync.WaitGroup
	for _, all := range routes {
		for pairs := range slices.Chunk(all, lanePartitions) {
			l := &lane{mirror: m, troubles: &s.troubles, pairs: pairs, turns: turns, most: mirrored.MaxBatches}
			lanes.Go(func() { l.run(ctx, until, follow) })
		}
	}
	lanes.Wait()

	m.waits = m.waits.after(s.pairs)
	for _, p := range s.pairs {
		p.last.sourceEpoch = p.from.epoch
		m.last[p.place()] = p.last
	}
}

// recallLast hands pairs what the round before has known. It forgets that of other partitions, and of those
// with a new leader in the source, whose logs may have gone back.
func (m *mirror) recallLast(pairs []*pair) {
	for _, p := range pairs {
		if last := m.last[p.place()]; last.sourceEpoch == p.from.epoch {
			p.last = last
		}
	}
	clear(m.last)
}

// lane owns its pairs for one round. One that has trouble rests until the next survey.
type lane struct {
	*mirror
	troubles *troubles
	pairs    []*pair
	turns    chan struct{}
	// most batches go into a request: fewer once the target has found that they
	// decompress to too much.
	most int
}

// run makes one step at least: that is when the source is asked whether its log is still
// the one that was copied.
func (l *lane) run(ctx context.Context, until time.Time, follow bool) {
	for {
		l.turns <- struct{}{}
		most := l.most
		received, bytes := l.step(ctx)
		<-l.turns
		if !follow {
			l.pairs = slices.DeleteFunc(l.pairs, func(p *pair) bool { return p.to.end >= p.from.end })
		}
		wait := l.meter.copied(received, bytes)
		if bytes == 0 && len(l.pairs) > 0 {
			wait = idle
		}
		if !sleep.For(ctx, wait) || len(l.pairs) == 0 || time.Now().After(until) && l.most == most {
			return
		}
	}
}

// step copies what one fetch brings. It returns the bytes that it has received, and those that it has copied.
func (l *lane) step(ctx context.Context) (received, bytes int) {
	pairs := l.findLasts(ctx)
	if l.pairs = nil; len(pairs) == 0 {
		return 0, 0
	}
	reads := make([]*read, len(pairs))
	for i, p := range pairs {
		reads[i] = p.nextRead()
	}
	l.source.fetch(ctx, reads...)
	var writes []*write
	var written, passedOver []*pair
	room := l.most
	for i, p := range pairs {
		l.fetchWithoutEpoch(ctx, p, reads[i])
		received += reads[i].received

		toAbort, err := l.findForgotten(ctx, p, reads[i])
		if l.troubles.add(err, "%v in the source", p) {
			p.last = lastBatch{} // The source may come back with another log.
			continue
		}

		if n := len(reads[i].batches); n > 0 && l.troubles.add(p.checkEpoch(reads[i].batches[n-1].LeaderEpoch()), "%v in the source", p) {
			continue
		}

		// Compaction may have removed values since the survey. Their keys' newer ones lie below the present end.
		if l.favorsBacklog && p.compacted && reads[i].hasGaps() {
			p.from.end = max(p.from.end, reads[i].hw)
		}

		records, err := p.last.follow(reads[i], &room, toAbort)
		switch {
		case l.troubles.add(err, "%v in the source", p):
		case len(records) == 0 && reads[i].hw > reads[i].offset:
			passedOver = append(passedOver, p)
		case len(records) == 0:
			l.pairs = append(l.pairs, p)
		default:
			writes, written = append(writes, &write{log: &p.to, records: records}), append(written, p)
		}
	}

	// A broker sends a batch that is larger than a fetch only for the first partition that has records.
	l.pairs = append(passedOver, l.pairs...)

	if len(writes) > 0 {
		l.target.append(ctx, writes)
	}
	sent := l.most - room
	overtaken := l.target.overtakenEnds(ctx, writes)
	for i, p := range written { // behind the others: the first of a fetch may take all of it
		if writes[i].err != nil {
			p.last = lastBatch{} // It was not written, so findLast must read the copy's own.
		}

		if errors.Is(writes[i].err, kerr.MessageTooLarge) && sent > 1 {
			l.most, l.pairs = sent/2, append(l.pairs, p)
		} else if end, found := overtaken[writes[i]]; found {
			p.to.end, p.grew, l.pairs = end, true, append(l.pairs, p)
		} else if !l.troubles.add(ifMalformed(writes[i].err), "%v in the target", p) {
			p.to.end, p.grew, l.pairs = p.last.end, true, append(l.pairs, p)
			p.copiedBytes += len(writes[i].records)
			bytes += len(writes[i].records)
		}
	}
	return received, bytes
}

// hasGaps tells that some offsets up to the end of the last batch have no record.
func (r *read) hasGaps() bool {
	next := r.offset
	for _, b := range r.batches {
		if b.BaseOffset() > next || int64(b.Count()) <= b.LastOffset()-b.BaseOffset() {
			return true
		}
		next = b.LastOffset() + 1
	}
	return false
}

// ifMalformed says what to do about a batch that is refused although its checksum was right. Kafka stores some that break its format.
func ifMalformed(err error) error {
	if !errors.Is(err, kerr.CorruptMessage) {
		return err
	}
	return stuck(fmt.Sprintf("%v. The source has stored a malformed batch: delete the records up to that batch's end there once all groups have read them. "+
		"Or publish them to a new topic, and leave this one out (--exclude)", err))
}

// findLasts returns the pairs that can go on. Their last batches may all be in the target's store. A broker reads
// those of one request side by side, and a connection's requests one after the other.
func (l *lane) findLasts(ctx context.Context) []*pair {
	failed := map[*pair]bool{}
	unknown := slices.DeleteFunc(slices.Clone(l.pairs), func(p *pair) bool { return p.last.end == p.to.end })

	for len(unknown) > 0 {
		reads := make([]*read, min(len(unknown), lastsAtOnce))
		for i := range reads {
			to := &unknown[i].to
			reads[i] = &read{log: to, offset: max(to.end-1, to.start), lastEpoch: -1}
		}
		l.target.fetch(ctx, reads...)

		// Each is compared with the source, which may be far away.
		var again []*pair
		var comparisons errgroup.Group
		comparisons.SetLimit(stepsAtOnce)

		goesOn := make([]bool, len(reads))
		for i, r := range reads {
			if p := unknown[i]; i > 0 && r.err == nil && len(r.batches) == 0 && r.offset < r.end { // The first is waited for.
				again = append(again, p)
			} else {
				comparisons.Go(func() error {
					goesOn[i] = l.findLast(ctx, p, r.batches...)
					return nil
				})
			}
		}
		_ = comparisons.Wait() // The lane's troubles have their errors.

		for i, p := range unknown[:len(reads)] {
			failed[p] = !goesOn[i]
		}
		unknown = append(again, unknown[len(reads):]...)
	}
	return slices.DeleteFunc(l.pairs, func(p *pair) bool { return failed[p] })
}

// findLast reads the batch with which the copy ends, unless that is known or fetched. It tells whether the copy can go on from there.
func (l *lane) findLast(ctx context.Context, p *pair, fetched ...batch.Batch) bool {
	if p.last.end == p.to.end {
		return true
	}
	if p.to.start == p.to.end {
		p.last = lastBatch{end: p.to.end}
		return true
	}

	b, err := l.target.readLast(ctx, p, fetched...)
	if l.troubles.add(err, "%v in the target", p) || l.troubles.add(l.source.checkContinues(ctx, p, b), "%v in the source", p) {
		return false
	}
	p.last = lastBatch{end: p.to.end, epoch: b.LeaderEpoch(), copied: !b.IsGap()}
	return true
}

func (c *cluster) readLast(ctx context.Context, p *pair, fetched ...batch.Batch) (batch.Batch, error) {
	last := cursor{cluster: c, read: read{log: &p.to, offset: p.to.end - 1, batches: fetched}, end: p.to.end}
	b, err := last.peek(ctx)
	if b == nil {
		return nil, cmp.Or(err, errors.New("another mirror has made progress"))
	}
	if p.isCutOversMarker(b) {
		return nil, errCutOverStopped
	}
	return b, nil
}

func (p *pair) nextRead() *read {
	r := &read{log: &p.from, offset: max(p.to.end, p.from.start), lastEpoch: -1}
	if p.last.copied && p.to.end > p.from.start {
		r.lastEpoch = p.last.epoch
	}
	return r
}

// follow returns what continues the copy with the batches of r, as far as there is room
// for batches, and moves on to the last of them. The first gap takes the markers of toAbort.
func (last *lastBatch) follow(r *read, room *int, toAbort forgotten) (records []byte, err error) {
	add := func(b batch.Batch, copied bool) {
		records = append(records, b...)
		*last = lastBatch{end: b.LastOffset() + 1, epoch: b.LeaderEpoch(), copied: copied}
		*room--
	}
	// A gap has the epoch before it: a consumer who stands in it has that one or a later
	// one, and would be told of a truncation if his ended below his offset (KIP-320).
	fill := func(to int64) error {
		for last.end < to && *room > 0 {
			if err := toAbort.fitInto(to - last.end); err != nil {
				return err
			}

			if len(toAbort) == 0 {
				add(batch.Gap(last.end, to, last.epoch), false)
			} else {
				add(abortMarker(toAbort[0], last.end, last.epoch), false)
				toAbort = toAbort[1:]
			}
		}
		return nil
	}

	if r.hw == r.offset { // an empty log may start above 0
		err = fill(r.offset)
		return records, err
	}
	for _, b := range r.batches {
		if b.BaseOffset() < last.end {
			return nil, errDiverged
		}
		if err := fill(b.BaseOffset()); err != nil || *room == 0 {
			return records, err
		}

		b = toAbort.meet(b)
		stamped := b.LeaderEpoch() >= last.epoch
		if !stamped { // Some brokers write -1, and epochs may fall.
			b.Stamp(b.BaseOffset(), last.epoch)
		}
		add(b, stamped)
	}
	return records, nil
}
