package partition

import (
	"errors"
	"fmt"

	"thermocline/tiering/format"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// Size bounds the bytes that Prepare appends for cmd.
func (s *stateMachine) Size(cmd any) int {
	if c, ok := cmd.(*Produce); ok {
		return itemHeaderLen + len(c.Batch)
	}
	if c, ok := cmd.(*Copy); ok {
		return itemHeaderLen + len(c.Batch)
	}
	if c, ok := cmd.(*CoordinatorWrite); ok {
		return coordinatorSize(c)
	}
	if _, ok := cmd.(*EndTransaction); ok {
		return itemHeaderLen + markerSize
	}
	body, _, err := appendCommand(nil, cmd)
	if err != nil {
		return 0
	}
	// DeleteRecords may grow when -1 becomes an offset.
	return itemHeaderLen + len(body) + 10
}

// Prepare implements shard.StateMachine.
func (s *stateMachine) Prepare(cmd any, term, ticket uint64, nowUnixMilli int64, payload []byte) ([]byte, shard.Prepared) {
	s.proposed.begin(term, nowUnixMilli)
	if s.refusesAsClosed(cmd) {
		return payload, shard.Prepared{Err: ErrClosed}
	}
	if c, ok := cmd.(*Produce); ok {
		return s.prepareProduce(c, term, ticket, payload)
	}
	if err := errors.Join(s.opt.checkVersion(cmd), checkCommand(cmd)); err != nil {
		return payload, shard.Prepared{Err: err}
	}
	switch c := cmd.(type) {
	case *Copy:
		return s.proposed.copyBatch(&s.applied, c, ticket, payload)
	case *BeginTransaction:
		return s.proposed.beginTransaction(&s.applied, c, ticket, payload)
	case *EndTransaction:
		return s.proposed.endTransaction(&s.applied, c, ticket, payload)
	}
	p, ref, prep := s.prepareCommand(&cmd)
	if prep.Err != nil {
		return payload, prep
	}
	start := len(payload)
	// The kind is known only after the body; the header is corrected then.
	out := beginItem(payload, 0, versionOf(cmd), ref)
	out, kind, err := appendCommand(out, cmd)
	if err != nil {
		return payload, shard.Prepared{Err: err}
	}
	out[start+4] = byte(kind)
	pr := proposal{ticket: ticket, kind: kind, part: p, producer: producerKey{id: -1}}
	if c, ok := cmd.(*CoordinatorWrite); ok {
		pr.slot, pr.base = c.Slot, int64(c.After)
	}
	s.proposed.pushCommand(&pr)
	return endItem(out, start), prep
}

// prepareCommand checks a command against the applied state. Two that exclude
// each other may be in flight together: then apply refuses the second.
func (s *stateMachine) prepareCommand(cmd *any) (p *part, ref format.PartitionRef, prep shard.Prepared) {
	a := &s.applied
	switch c := (*cmd).(type) {
	case *CreatePartition:
		prep.Err = a.parts.absent(c)
	case *DeletePartition:
		p, prep.Err = a.parts.find(c.Key)
	case *ShareWrite:
		p, prep.Err = a.parts.find(c.Key)
	case *DeleteRecords:
		if p, prep.Err = a.parts.find(c.Key); prep.Err == nil {
			var offset int64
			offset, prep.Err = p.deleteUpTo(c.Offset)
			*cmd = &DeleteRecords{Key: c.Key, Offset: offset}
		}
	case *SetConfig:
		if a.parts.topics[c.Topic] == nil {
			prep.Err = fmt.Errorf("config of topic %x: %w", c.Topic, ErrUnknownPartition)
		}
	case *TierSegment:
		prep.Err = s.let(a.store.checkSegment(&c.Row, a.index))
	case *CommitRun:
		prep.Err = s.let(a.store.checkRun(c))
	case *Freeze:
		prep.Err = s.proposed.freeze(&a.parts, c.Keys)
	case *MoveLogStarts:
		prep.Err = a.parts.prepareLogStarts(c)
	case *CoordinatorWrite:
		prep.Result = c.After + 1
		if prep.Err = s.let(c.follows(s.proposed.number(c.Slot, a.slots.byNumber[c.Slot].number))); prep.Err == nil {
			prep.Err = a.slots.full(c)
		}
	}
	if p != nil {
		ref = p.state.ref
	}
	return p, ref, prep
}

// deleteUpTo turns DeleteRecords' offset into a log start that is acknowledged:
// apply cannot see the high watermark.
func (p *part) deleteUpTo(offset int64) (int64, error) {
	switch {
	case offset == -1:
		return p.hw, nil
	case offset > p.hw:
		return 0, fmt.Errorf("delete records: expected at most %d, found %d: %w", p.hw, offset, ErrOffsetOutOfRange)
	}
	return offset, nil
}

func (s *stateMachine) prepareProduce(c *Produce, term, ticket uint64, payload []byte) ([]byte, shard.Prepared) {
	p, err := s.applied.parts.writable(c.Key)
	if err != nil {
		return payload, shard.Prepared{Err: err}
	}
	pr := proposal{ticket: ticket, kind: itemProduce, part: p, producer: producerKey{p.state.ref, -1}}
	var run runningProducer
	if b := c.Batch; b.ProducerID() >= 0 && !b.IsControl() {
		pr.producer.id, pr.epoch = b.ProducerID(), b.ProducerEpoch()
		pr.first, pr.last = b.BaseSequence(), b.LastSequence()
		if prep, base, done := s.proposed.checkBatch(p, &pr, &run, c); done {
			if prep.Err == nil && b.IsTransactional() {
				c.Unconfirmed = true
			}
			if prep.Final {
				prep.Result = p.state.produced(base, s.applied.term)
				c.repeatsAt(s.applied.appendTimeOf(p, base, pr.producer.id))
			}
			return payload, prep
		}
		if err := s.applied.admit(p, &run.progress, s.proposed.now); err != nil {
			s.proposed.drop(&pr)
			return payload, shard.Prepared{Err: err}
		}
	}
	pr.base = p.next()
	result := p.state.produced(pr.base, term)
	pr.result = result
	payload = appendBatch(payload, itemProduce, p.state.ref, c.Batch, pr.base, result.Epoch)
	if c.Batch.TimestampType() == batch.LogAppendTime {
		pr.appendTime = p.orderAppendTime(payload[len(payload)-len(c.Batch):], s.proposed.now)
		c.Info.MaxTimestamp = pr.appendTime
	}
	s.proposed.pushBatch(&pr, &run, pr.base+int64(c.Batch.LastOffsetDelta())+1)
	return payload, shard.Prepared{Result: pr.result}
}

// writable returns the partition that is to get a batch.
func (t *table) writable(k Key) (*part, error) {
	p, err := t.find(k)
	if err == nil && p.runPending > 0 && p.runBad {
		return nil, fmt.Errorf("batches before it failed: %w", ErrNotNextOffset)
	}
	return p, err
}

// next is the offset behind everything that is in flight.
func (p *part) next() int64 {
	if p.runPending > 0 {
		return p.runEnd
	}
	return p.state.logEnd
}

// appendBatch appends an item that is a batch, and stamps that.
func appendBatch(payload []byte, kind itemKind, ref format.PartitionRef, b batch.Batch, base int64, epoch int32) []byte {
	start := len(payload)
	payload = beginItem(payload, kind, 1, ref)
	payload = endItem(append(payload, b...), start)
	batch.Batch(payload[start+itemHeaderLen:]).Stamp(base, epoch)
	return payload
}

// produced is the answer for a batch at base, under a leader of term.
func (st *state) produced(base int64, term uint64) ProduceResult {
	return ProduceResult{BaseOffset: base, LogStart: st.logStart, Epoch: st.leaderEpoch(term)}
}

// ResetProposed implements shard.StateMachine.
func (s *stateMachine) ResetProposed() { s.proposed.reset() }
