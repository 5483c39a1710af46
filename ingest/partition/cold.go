package partition

import (
	"encoding/binary"
	"fmt"

	"thermocline/tiering/format"
)

// MaxMoves bounds the partitions of one MoveLogStarts or MarkCleaned, so that no
// entry stops the shard for long.
const MaxMoves = 4096

// cold is what a partition has in the store. Apply cannot look into the store: it adds
// up what segments bring, and takes off what commands say has gone, each once.
type cold struct {
	bytes int64
	// from is the log start as of which bytes counts. DeleteRecords leaves it behind;
	// a move of the log start that names bytes brings it up.
	from int64
	// cleanedTo is how far compaction has come; cleanBytes of bytes lie below.
	cleanedTo, cleanBytes int64
}

// trimmed tells whether what only images of version 4 hold was ever set.
func (c *cold) trimmed() bool { return c.from != 0 || c.cleanedTo != 0 }

// move takes off what lies below a new log start: the oldest bytes, which are clean.
// all: the store has nothing above it. A segment that was committed since the proposer
// looked may count with what it has below the log start, until the next move.
func (c *cold) move(m *LogStart, all bool) {
	c.from = m.Offset
	if c.bytes = max(c.bytes-m.Freed, 0); all {
		c.bytes = 0
	}
	c.cleanBytes = min(max(c.cleanBytes-max(m.Freed, 0), 0), c.bytes)
}

func (c *cold) clean(m *Cleaned) {
	c.bytes = max(c.bytes-m.Freed, 0)
	c.cleanedTo, c.cleanBytes = m.UpTo, min(max(m.Bytes, 0), c.bytes)
}

// prepareLogStarts checks that no log start passes its high watermark: apply cannot see that.
func (t *table) prepareLogStarts(c *MoveLogStarts) error {
	starts := c.Starts
	for i := range starts {
		if p := t.byRef[starts[i].Ref]; p != nil && c.Owned && p.state.standing >= given {
			return fmt.Errorf("log start of partition %d: %w", starts[i].Ref, ErrMoving)
		}
		if p := t.byRef[starts[i].Ref]; p != nil && starts[i].Offset > p.hw {
			return fmt.Errorf("log start of partition %d: expected at most %d, found %d: %w", starts[i].Ref, p.hw, starts[i].Offset, ErrOffsetOutOfRange)
		}
	}
	return nil
}

func (s *stateMachine) applyLogStarts(c *MoveLogStarts) (moved int) {
	for i := range c.Starts {
		m := &c.Starts[i]
		p := s.applied.parts.byRef[m.Ref]
		if p == nil || p.state.standing.frozen() || m.Offset < p.state.logStart || m.Offset > p.state.logEnd || m.Offset <= p.state.cold.from {
			continue
		}
		all := m.Offset >= p.state.tieredEnd
		s.moveLogStart(p, m.Offset)
		p.own(s.applied.parts.gen).cold.move(m, all)
		moved++
	}
	s.applied.tails.settle()
	return moved
}

// mayBeCleanTo: what is lent is compacted by what its borrower has written since, too.
func (st *state) mayBeCleanTo(offset int64) bool {
	return offset <= st.tieredEnd || st.standing == departed
}

func (t *table) applyCleaned(c *MarkCleaned) (marked int) {
	for i := range c.Partitions {
		m := &c.Partitions[i]
		if p := t.byRef[m.Ref]; p != nil && m.UpTo > p.state.cold.cleanedTo && p.state.mayBeCleanTo(m.UpTo) {
			p.own(t.gen).cold.clean(m)
			marked++
		}
	}
	return marked
}

func appendLogStarts(b []byte, list []LogStart) []byte {
	b = binary.AppendUvarint(b, uint64(len(list)))
	last := format.PartitionRef(0)
	for _, m := range list {
		b = binary.AppendUvarint(b, uint64(m.Ref-last))
		b = binary.AppendVarint(b, m.Offset)
		b = binary.AppendVarint(b, m.Freed)
		last = m.Ref
	}
	return b
}

func (d *decoder) logStarts() []LogStart {
	n := d.upTo(MaxMoves, "log starts")
	list := make([]LogStart, 0, min(n, maxPrealloc))
	for last := uint32(0); n > 0 && d.err == nil; n-- {
		last = d.above(last, "partition number")
		list = append(list, LogStart{format.PartitionRef(last), d.varint(), d.varint()})
	}
	return list
}

func appendCleaned(b []byte, list []Cleaned) []byte {
	b = binary.AppendUvarint(b, uint64(len(list)))
	last := format.PartitionRef(0)
	for _, m := range list {
		b = binary.AppendUvarint(b, uint64(m.Ref-last))
		b = binary.AppendVarint(b, m.UpTo)
		b = binary.AppendVarint(b, m.Bytes)
		b = binary.AppendVarint(b, m.Freed)
		last = m.Ref
	}
	return b
}

func (d *decoder) cleaned() []Cleaned {
	n := d.upTo(MaxMoves, "cleaned partitions")
	list := make([]Cleaned, 0, min(n, maxPrealloc))
	for last := uint32(0); n > 0 && d.err == nil; n-- {
		last = d.above(last, "partition number")
		list = append(list, Cleaned{format.PartitionRef(last), d.varint(), d.varint(), d.varint()})
	}
	return list
}

// encodeCold writes what MoveLogStarts and MarkCleaned have left in partitions.
func encodeCold(w *imageWriter, states []frozen) {
	n := 0
	for _, f := range states {
		if f.state.cold.trimmed() {
			n++
		}
	}
	w.uvarint(uint64(n))
	last := format.PartitionRef(0)
	for _, f := range states {
		if c := &f.state.cold; c.trimmed() {
			w.uvarint(uint64(f.state.ref - last))
			w.varint(c.from)
			w.varint(c.cleanedTo)
			w.varint(c.cleanBytes)
			w.flush()
			last = f.state.ref
		}
	}
	w.flush()
}

func (t *table) decodeCold(d *decoder) {
	last := uint32(0)
	for n := d.u32("trimmed partitions"); n > 0 && d.err == nil; n-- {
		last = d.above(last, "partition number")
		p := t.byRef[format.PartitionRef(last)]
		if p == nil {
			d.fail("trimmed partition %d is not there", last)
			return
		}
		c := &p.state.cold
		c.from, c.cleanedTo, c.cleanBytes = d.varint(), d.varint(), d.varint()
		if !c.trimmed() || c.from < 0 || c.from > p.state.logStart || c.cleanedTo < 0 || !p.state.mayBeCleanTo(c.cleanedTo) || c.cleanBytes < 0 || c.cleanBytes > c.bytes {
			d.fail("partition %d: cold from %d, clean to %d, %d bytes", last, c.from, c.cleanedTo, c.cleanBytes)
		}
	}
}
