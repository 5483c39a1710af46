package partition

import (
	"fmt"

	"thermocline/tiering/format"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// Apply implements shard.StateMachine.
func (s *Set) Apply(e shard.Applied, emit func(item int, result any, err error)) error {
	if e.Kind != shard.KindItems {
		return fmt.Errorf("apply entry %d: kind %d has no items: %w", e.Index, e.Kind, ErrCorrupt)
	}
	if e.Index <= s.applied.index {
		return fmt.Errorf("apply entry: expected an index above %d, found %d: %w", s.applied.index, e.Index, ErrCorrupt)
	}
	s.outcomes = s.outcomes[:0]
	var err error
	s.locked(func() { err = s.applyEntry(&e) })
	s.watch.wake(&s.changes)
	if err != nil {
		return fmt.Errorf("apply entry %d: %w", e.Index, err)
	}
	for i, o := range s.outcomes {
		emit(i, o.result, o.err)
	}
	return nil
}

func (s *stateMachine) applyEntry(e *shard.Applied) error {
	a := &s.applied
	a.index, a.term = e.Index, e.Term
	a.clock.pass(e.TimeUnixMilli)
	a.expiry.expire(&a.parts, a.clock.now)
	for pos := 0; pos < len(e.Payload); {
		it, next, err := nextItem(e.Payload, pos)
		if err != nil {
			return err
		}
		pr, mine := s.proposed.pop(e.Term, it)
		o := outcome{err: ErrMoving}
		if a.closed != 0 && it.kind.refusedWhenClosed() {
			o.err = ErrClosed
		} else if !a.frozen(&it) {
			switch it.kind {
			case itemProduce:
				o, err = s.applyProduce(e, it, pr.result)
			case itemMarker:
				o, err = s.applyMarker(e, it)
			case itemCopy:
				o, err = s.applyCopy(e, it)
			default:
				o, err = s.applyCommand(e, it)
			}
		}
		if mine && o.err != nil && pr.written() && pr.part.runPending > 0 {
			pr.part.runBad = true
		}
		if err != nil {
			return fmt.Errorf("item at %d: %w", pos, err)
		}
		if o.err != nil {
			s.counts.Refused++
		}
		s.outcomes = append(s.outcomes, o)
		pos = next
	}
	return nil
}

// applyProduce appends a batch, or says why not. boxed is the result that
// Prepare made, to be used again if it came true.
func (s *stateMachine) applyProduce(e *shard.Applied, it item, boxed any) (o outcome, err error) {
	b, err := itemBatch(it.body)
	if err != nil {
		return o, err
	}
	p := s.applied.parts.byRef[it.ref]
	if p == nil {
		return outcome{err: fmt.Errorf("partition %d: %w", it.ref, ErrUnknownPartition)}, nil
	}
	if b.ProducerID() >= 0 {
		if base, err := p.checkProducer(b); err != nil {
			return outcome{err: err}, nil
		} else if base >= 0 {
			s.counts.Duplicates++
			return outcome{result: p.state.produced(base, e.Term)}, nil
		}
	}
	r := p.state.produced(p.state.logEnd, e.Term)
	if err := s.let(r.checkStamp(b)); err != nil {
		return outcome{err: err}, nil
	}
	s.appendBatch(e, p, b, r.Epoch, uint32(it.pos), b.MaxTimestamp())
	if b.ProducerID() >= 0 {
		delete(s.proposed.dropped, producerKey{it.ref, b.ProducerID()})
		s.applied.expiry.remember(s.applied.parts.gen, p, b, r.BaseOffset, s.applied.clock.now)
	}
	if was, ok := boxed.(ProduceResult); ok && was == r {
		return outcome{result: boxed}, nil
	}
	return outcome{result: r}, nil
}

// checkStamp checks that a batch was made for the end of the log, by the leader that
// proposed it.
func (r *ProduceResult) checkStamp(b batch.Batch) error {
	if b.BaseOffset() == r.BaseOffset && b.LeaderEpoch() == r.Epoch {
		return nil
	}
	return fmt.Errorf("batch: expected offset %d epoch %d, found %d epoch %d: %w",
		r.BaseOffset, r.Epoch, b.BaseOffset(), b.LeaderEpoch(), ErrNotNextOffset)
}

// applyMarker ends a transaction, or says that it was over.
func (s *stateMachine) applyMarker(e *shard.Applied, it item) (o outcome, err error) {
	b, err := itemBatch(it.body)
	if err != nil {
		return o, err
	}
	m, err := ReadMarker(b)
	if err != nil {
		return o, err
	}
	a := &s.applied
	a.clock.wall = false
	p := a.parts.byRef[it.ref]
	if p == nil {
		return outcome{err: fmt.Errorf("partition %d: %w", it.ref, ErrUnknownPartition)}, nil
	}
	at := p.progress(p.producer(m.ProducerID))
	if ended, err := at.end(&m); err != nil || !ended {
		return outcome{EndResult{Offset: -1}, err}, nil
	}
	r := p.state.produced(p.state.logEnd, e.Term)
	if err := s.let(r.checkStamp(b)); err != nil {
		return outcome{err: err}, nil
	}
	// A marker has no time: it would be found by those who look for records.
	s.appendBatch(e, p, b, r.Epoch, uint32(it.pos), -1)
	a.end(p, &at, &m, r.BaseOffset)
	return outcome{result: EndResult{Offset: r.BaseOffset}}, nil
}

// appendBatch puts a checked batch at the end of p's log.
func (s *stateMachine) appendBatch(e *shard.Applied, p *part, b batch.Batch, epoch int32, pos uint32, maxTime int64) {
	a := &s.applied
	st := p.own(a.parts.gen)
	base := st.logEnd
	st.append(TailRef{
		Index: e.Index, Term: e.Term, Pos: pos, Len: uint32(len(b)),
		First: base, Last: base + int64(b.LastOffsetDelta()), MaxTimestamp: maxTime, Epoch: epoch,
	})
	if p.hotAt < 0 {
		a.parts.setHot(p)
	}
	a.tails.add(e.Index, e.TimeUnixMilli, int64(len(b)))
	s.bound.note(e.Index, p, st.logEnd, &s.changes)
	s.counts.Batches++
	s.counts.Bytes += int64(len(b))
	p.written += int64(len(b))
}

// applyCommand applies every item but Produce.
func (s *stateMachine) applyCommand(e *shard.Applied, it item) (o outcome, err error) {
	cmd, err := decodeCommand(it)
	if err != nil {
		return o, err
	}
	a := &s.applied
	if it.recent() {
		a.clock.wall = false
	}
	if o.err = checkCommand(cmd); o.err != nil {
		return o, nil
	}
	switch c := cmd.(type) {
	case *CreatePartition:
		var p *part
		if p, o.err = a.parts.create(c); o.err == nil {
			s.changes.touch(p)
		}
	case *SetConfig:
		o.err = a.parts.setConfig(c)
	case *DeletePartition, *DeleteRecords, *BeginTransaction, *ShareWrite:
		p := a.parts.byRef[it.ref]
		if p == nil {
			return outcome{err: fmt.Errorf("partition %d: %w", it.ref, ErrUnknownPartition)}, nil
		}
		switch c := cmd.(type) {
		case *DeleteRecords:
			o.result, o.err = s.applyDeleteRecords(p, c.Offset)
		case *BeginTransaction:
			o.err = a.begin(p, c)
		case *ShareWrite:
			o.result, o.err = s.applyShare(p, c, ShareEpoch{e.Index, uint32(it.pos)})
		default:
			s.applyDelete(p)
		}
	case *AllocateProducerIDs:
		o.result, o.err = result(a.ids.take(c.Count))
	case *SetProducerExpiry:
		a.expiry.set(int64(c.Milli))
	case *Close:
		a.closed = c.Token
	case *TierSegment:
		o.result, o.err = s.applyTier(&c.Row)
	case *CommitRun:
		if o.err = s.let(a.store.checkRun(c)); o.err == nil {
			o.err = a.store.commitRun(c, e.Index, a.clock.now)
		}
	case moveCommand:
		a.noteMove()
		o.result, o.err = c.apply(s)
	case *Collected:
		a.store.garbage.collect(c.UpTo, c.Spared)
	case *DropSegments:
		o.err = a.store.dropSegments(c.IDs, e.Index, a.clock.now)
	case *MoveLogStarts:
		o.result = s.applyLogStarts(c)
	case *MarkCleaned:
		o.result = a.parts.applyCleaned(c)
	case *CoordinatorWrite:
		if o.err = s.let(c.follows(a.slots.byNumber[c.Slot].number)); o.err == nil {
			o.result, o.err = result(a.slots.write(c))
			s.counts.CoordinatorWrites++
		}
	}
	return o, nil
}

// result boxes a result, if there is one.
func result[T any](v T, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	return v, nil
}

// applyDelete ends a partition. What it has in the store is dead from here on: its
// number is never used again, also if a topic of the same name is made anew.
func (s *stateMachine) applyDelete(p *part) {
	s.applied.remove(p)
	s.changes.touch(p)
}

func (a *applied) remove(p *part) {
	a.tails.release(&p.state.tail, p.state.tail.rows)
	a.tails.settle()
	a.expiry.drop(p)
	a.parts.drop(p)
}

// applyDeleteRecords moves the log start. The leader proposed an offset that
// was acknowledged, so a follower's HW may follow it.
func (s *stateMachine) applyDeleteRecords(p *part, offset int64) (any, error) {
	if offset < 0 || offset > p.state.logEnd {
		return nil, fmt.Errorf("delete records: expected at most %d, found %d: %w", p.state.logEnd, offset, ErrOffsetOutOfRange)
	}
	s.moveLogStart(p, offset)
	s.applied.tails.settle()
	return p.state.logStart, nil
}

// moveLogStart moves p's log start up; it never goes back. The entries are to be
// settled afterwards.
func (s *stateMachine) moveLogStart(p *part, offset int64) {
	if offset <= p.state.logStart {
		return
	}
	st := p.own(s.applied.parts.gen)
	st.logStart = offset
	for len(st.loans) > 0 && st.loans[0].End <= offset {
		st.loans = st.loans[1:]
	}
	s.applied.dropRows(p, st.tail.findOffset(offset))
	st.raiseTieredEnd(offset)
	p.forgetAbandoned(s.applied.parts.gen)
	p.raiseHW(offset)
	s.changes.touch(p)
}

// dropRows drops the first n rows of p's tail.
func (a *applied) dropRows(p *part, n int) {
	if n == 0 {
		return
	}
	st := p.own(a.parts.gen)
	a.tails.release(&st.tail, n)
	st.dropRows(n)
	p.forgetEnded(a.parts.gen, st.tailStart())
	a.parts.setHot(p)
}

// applyTier commits a segment: its rows leave the tails. This is the one entry
// whose work follows the number of partitions with a tail; it comes once per
// segment, not once per batch.
func (s *stateMachine) applyTier(r *format.SegmentRow) (any, error) {
	a := &s.applied
	if err := s.let(a.store.checkSegment(r, a.index-1)); err != nil {
		return nil, err
	}
	id, err := a.store.addSegment(r)
	if err != nil {
		return nil, err
	}
	for i := len(a.parts.hot) - 1; i >= 0; i-- { // from the end: dropRows moves the last one here
		p := a.parts.hot[i]
		if n := p.state.tail.findIndexAfter(r.LastIndex); n > 0 {
			a.tierRows(p, n, &s.changes)
		}
	}
	a.tails.settle()
	return id, nil
}

// tierRows moves p's tiered end behind its first n rows, and drops them.
func (a *applied) tierRows(p *part, n int, c *changes) {
	before := p.state.tail.bytes
	end := p.state.tail.at(n-1).Last + 1
	a.dropRows(p, n)
	p.state.cold.bytes += before - p.state.tail.bytes
	p.state.raiseTieredEnd(end)
	// Only acknowledged entries are sealed: a follower's HW may follow.
	if p.raiseHW(end) {
		c.touch(p)
	}
}
