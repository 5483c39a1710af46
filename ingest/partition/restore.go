package partition

import (
	"fmt"
	"io"
	"math"

	"thermocline/metadata"
	"thermocline/tiering/format"
)

// Restore implements shard.StateMachine. r holds exactly one encoded image. On
// an error the state is as before.
func (s *Set) Restore(r io.Reader) error {
	next := newApplied(s.opt.Shard)
	next.expiry.most = s.applied.expiry.most
	if err := next.decode(newStreamDecoder(r)); err != nil {
		return fmt.Errorf("restore partition image: %w", err)
	}
	s.proposed.reset()
	s.locked(func() { s.take(next) })
	s.watch.wake(&s.changes)
	return nil
}

// take replaces the replicated state. The acknowledgement bound stays.
func (s *Set) take(next applied) {
	for _, p := range s.applied.parts.list {
		p.gone = true
	}
	for _, p := range next.parts.list {
		p.hw = p.state.hwAt(s.bound.index)
		if old := s.applied.parts.byRef[p.state.ref]; old != nil {
			p.hw = min(max(p.hw, old.hw), p.state.logEnd)
		}
	}
	s.applied = next
	s.restored++
	s.changes.all = true
	s.bound.rebuild(next.parts.hot)
}

// decodeHead reads an image up to its manifest.
func (a *applied) decodeHead(d *decoder) (version byte, err error) {
	head := d.bytes(8)
	switch {
	case d.err != nil:
		return 0, d.err
	case string(head[:4]) != imageMagic:
		return 0, fmt.Errorf("magic: expected %q, found %q: %w", imageMagic, head[:4], ErrCorrupt)
	case head[4] > imageVersion:
		return 0, fmt.Errorf("image version: expected at most %d, found %d: %w", imageVersion, head[4], ErrNewerVersion)
	case head[4] == 0 || head[5]|head[6]|head[7] != 0:
		return 0, fmt.Errorf("image version: expected 1 to %d, found % x: %w", imageVersion, head[4:8], ErrCorrupt)
	}
	version = head[4] // head is valid until the next read
	if n := d.u32("shard"); d.err == nil && n != a.ids.shard {
		d.fail("shard: expected %d, found %d", a.ids.shard, n)
	}
	a.index, a.term = d.uvarint(), d.uvarint()
	a.parts.nextRef = format.PartitionRef(d.u32("next partition"))
	a.store.nextSegment = format.SegmentID(d.u32("next segment"))
	a.store.nextRun = d.u32("next run")
	if a.ids.next = d.varint(); a.ids.next < 0 || a.ids.next > 1<<producerIDBits {
		d.fail("next producer id %d", a.ids.next)
	}
	a.store.decodeManifest(d, a.ids.shard, a.index)
	return version, d.err
}

// decode fills the state of a new shard.
func (a *applied) decode(d *decoder) error {
	version, err := a.decodeHead(d)
	if err != nil {
		return err
	}
	withShares, closed := version > 7, version > 8
	if version > 6 {
		a.expiry.after, version = int64(d.u32("producer expiry")), byte(d.upTo(6, "version of the body"))
		if a.expiry.after == 0 || version < 3 {
			d.fail("producer expiry %d, body of version %d", a.expiry.after, version)
		}
	}
	a.transactional, a.moves.used = version > 4, version > 5
	a.decodeStates(d, a.parts.decodeTopics(d))
	a.tails.decode(d, a.index, a.parts.hot)
	if version > 1 {
		a.slots.decode(d, version)
	}
	if a.clock = (clock{wall: true}); version > 2 {
		a.clock = clock{now: d.varint(), entry: d.varint()}
	}
	if version > 3 {
		a.store.garbage.decode(d, a.index)
		a.parts.decodeCold(d)
	}
	if version > 5 {
		a.moves.decode(d)
	}
	if withShares {
		a.parts.decodeShares(d)
	}
	if closed {
		if a.closed = d.uvarint(); a.closed == 0 {
			d.fail("version 9 of a shard that is not closed")
		}
	}
	if d.err != nil {
		return d.err
	}
	d.sum()
	sum := d.crc
	if found := d.fixed32(); d.err == nil && found != sum {
		d.fail("crc: expected %08x, found %08x", sum, found)
	}
	d.fill(1)
	return d.end()
}

func (t *table) decodeTopics(d *decoder) []*topic {
	var list []*topic
	for n := d.u32("topics"); n > 0 && d.err == nil; n-- {
		ts := &topicState{}
		copy(ts.id[:], d.bytes(len(metadata.TopicID{})))
		ts.revision = d.varint()
		ts.name = d.string(maxName, "topic name")
		ts.config = d.config()
		if t.topics[ts.id] != nil {
			d.fail("topic %x twice", ts.id)
			return nil
		}
		list = append(list, t.addTopic(ts))
	}
	return list
}

func (a *applied) decodeStates(d *decoder, topics []*topic) {
	last := format.PartitionRef(0)
	for n := d.u32("partitions"); n > 0 && d.err == nil; n-- {
		st := &state{gen: a.parts.gen, maxTime: -1, ref: format.PartitionRef(d.u32("partition number"))}
		if st.ref <= last || (a.parts.nextRef != 0 && st.ref >= a.parts.nextRef) {
			d.fail("partition %d after %d, next is %d", st.ref, last, a.parts.nextRef)
		}
		last = st.ref
		number := d.uvarint()
		if number >= uint64(len(topics)) {
			d.fail("topic: expected less than %d, found %d", len(topics), number)
			return
		}
		p := &part{topic: topics[number], state: st}
		st.key = Key{Topic: p.topic.cur.id, Partition: d.int32("partition")}
		if st.decode(d); a.moves.used {
			st.decodeMoves(d)
		}
		if a.parts.byKey[st.key] != nil {
			d.fail("partition %d comes twice", st.ref)
		}
		a.decodeProducers(d, p)
		a.decodeTransactions(d, p)
		st.decodeTail(d, a.index)
		if d.err != nil {
			return
		}
		a.parts.add(p)
	}
	for _, t := range topics {
		if t.parts == 0 {
			d.fail("topic %q has no partition", t.cur.name)
		}
	}
}

// decode reads offsets and epochs.
func (st *state) decode(d *decoder) {
	st.epochBase = d.int32("epoch base")
	st.logStart, st.tieredEnd, st.logEnd, st.cold.bytes = d.varint(), d.varint(), d.varint(), d.varint()
	if st.logStart < 0 || st.tieredEnd < st.logStart || st.logEnd < st.tieredEnd {
		d.fail("partition %d: offsets %d, %d, %d", st.ref, st.logStart, st.tieredEnd, st.logEnd)
	}
	for n := d.u32("epochs"); n > 0 && d.err == nil; n-- {
		e := epochStart{d.int32("epoch"), d.varint()}
		if k := len(st.epochs); k > 0 && (e.epoch <= st.epochs[k-1].epoch || e.first < st.epochs[k-1].first) {
			d.fail("epoch %d at %d after epoch %d at %d", e.epoch, e.first, st.epochs[k-1].epoch, st.epochs[k-1].first)
		}
		st.epochs = append(st.epochs, e)
	}
}

func (a *applied) decodeProducers(d *decoder, p *part) {
	first, last := true, int64(0)
	for n := d.u32("producers"); n > 0 && d.err == nil; n-- {
		pr := producer{id: d.varint(), lastTime: d.varint()}
		pr.epoch = d.int16("producer epoch")
		flags := d.u8()
		if pr.count, pr.free = flags&producerCount, flags&producerFree != 0; flags&producerTransactional != 0 {
			pr.number, pr.coordinatorEpoch = d.uvarint(), d.int32("coordinator epoch")
		}
		if pr.count > producerBatches || !first && pr.id <= last || flags != pr.flags() || flags > producerBatches && !a.transactional {
			d.fail("producer %d: epoch %d, batches %02x, after %d", pr.id, pr.epoch, flags, last)
			return
		}
		for i := range pr.batches[:pr.count] {
			pr.batches[i] = producerBatch{d.int32("sequence"), d.int32("sequence"), d.varint()}
		}
		if d.err != nil {
			return
		}
		first, last = false, pr.id
		own, _ := p.ownProducer(a.parts.gen, pr.id)
		*own = pr
		a.expiry.add(p, own)
	}
}

func (st *state) decodeTail(d *decoder, applied uint64) {
	n := d.u32("tail rows")
	if n == 0 {
		return
	}
	next := d.varint()
	if next < 0 || next > st.tieredEnd {
		d.fail("tail: expected to begin at %d or before, found %d", st.tieredEnd, next)
	}
	last := TailRef{}
	for ; n > 0 && d.err == nil; n-- {
		r := TailRef{Index: last.Index + d.uvarint(), Term: last.Term + d.uvarint()}
		r.Pos, r.Len = d.u32("position"), d.u32("length")
		r.First = next
		r.Last = next + int64(d.upTo(math.MaxInt32, "offset delta"))
		r.MaxTimestamp = last.MaxTimestamp + d.varint()
		r.Epoch = last.Epoch + d.int32("epoch")
		if r.Last < r.First || r.Last == math.MaxInt64 || r.Index < last.Index || r.Index > applied {
			d.fail("tail row at offset %d, index %d of %d", r.First, r.Index, applied)
			return
		}
		st.push(r)
		last, next = r, r.Last+1
	}
	if d.err == nil && next != st.logEnd {
		d.fail("tail: expected to end at %d, found %d", st.logEnd, next)
	}
}
