package partition

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/wal/shard"
)

const (
	imageMagic = "TCPI"
	// imageVersion is the newest that is read. An image is written in the lowest
	// version that holds it.
	imageVersion = 9
)

// image is a frozen Set. It holds the states themselves: the Set copies a
// state before it changes it again.
type image struct {
	index, term uint64
	clock       clock
	ids         producerIDs
	nextRef     format.PartitionRef
	store       directory
	states      []frozen // by number
	entries     []entryMark
	slots       []frozenSlot
	moves       moves
	expiry      int64 // of producers, in ms
	size        int
	// transactional: as applied has it.
	transactional bool
	closed        uint64
}

type frozen struct {
	state *state
	topic *topicState
}

// Image implements shard.StateMachine. It copies two pointers per partition and
// 24 bytes per untiered entry, and nothing else: 3 ms for 20,000 partitions on a
// busy machine (BenchmarkImage).
// The shard's goroutine pays the rest one partition at a time, with the first
// change of each.
func (s *Set) Image() shard.Image { return s.applied.freeze() }

func (a *applied) freeze() *image {
	return &image{
		index: a.index, term: a.term, clock: a.clock, ids: a.ids, nextRef: a.parts.nextRef, store: a.store,
		states: a.parts.freeze(), entries: a.tails.freeze(), slots: a.slots.freeze(), size: a.sizeEstimate(),
		transactional: a.transactional, moves: a.moves, expiry: a.expiry.after, closed: a.closed,
	}
}

// sizeEstimate is near the size of the encoded image, in O(1) of partitions.
func (a *applied) sizeEstimate() int {
	m := a.store.manifest
	return 64 + 48*len(a.parts.byRef) + 64*len(a.parts.topics) + 24*int(a.tails.rows) + 80*int(a.expiry.count) + 8*a.tails.marks.len() +
		128*len(m.Segments) + 128*len(m.Runs) + 12*len(m.Fence.Blocks) + 32*a.store.garbage.names + int(a.slots.bytes+a.parts.shareBytes)
}

// Index implements shard.Image.
func (im *image) Index() uint64 { return im.index }

// SizeEstimate implements shard.Image.
func (im *image) SizeEstimate() int { return im.size }

// imageWriter buffers pieces of an image and sums what it writes.
type imageWriter struct {
	w   *bufio.Writer
	b   []byte
	crc uint32
	err error
}

// flush writes the pending piece; the encoder calls it after each element.
func (w *imageWriter) flush() {
	if w.err != nil {
		return
	}
	w.crc = crc32.Update(w.crc, castagnoli, w.b)
	_, w.err = w.w.Write(w.b)
	w.b = w.b[:0]
}

func (w *imageWriter) uvarint(v uint64) { w.b = binary.AppendUvarint(w.b, v) }
func (w *imageWriter) varint(v int64)   { w.b = binary.AppendVarint(w.b, v) }

// Encode implements shard.Image; the package comment draws the format. Equal
// states give equal bytes: everything is in order of some key.
func (im *image) Encode(out io.Writer) error {
	w := &imageWriter{w: bufio.NewWriterSize(out, min(im.size, 64<<10))}
	w.b = append(w.b, imageMagic...)
	version := im.version()
	w.b = append(w.b, version, 0, 0, 0)
	w.uvarint(uint64(im.ids.shard))
	w.uvarint(im.index)
	w.uvarint(im.term)
	w.uvarint(uint64(im.nextRef))
	w.uvarint(uint64(im.store.nextSegment))
	w.uvarint(uint64(im.store.nextRun))
	w.varint(im.ids.next)
	w.flush()
	encodeManifest(w, im.store.manifest)
	withShares := version > 7
	if version > 6 {
		version = im.bodyVersion()
		w.uvarint(uint64(im.expiry))
		w.uvarint(uint64(version))
	}
	encodeStates(w, version, im.states, encodeTopics(w, im.states))
	encodeEntries(w, im.entries)
	if version > 1 {
		encodeSlots(w, version, im.slots)
	}
	if version > 2 {
		w.varint(im.clock.now)
		w.varint(im.clock.entry)
		w.flush()
	}
	if version > 3 {
		encodeGarbage(w, im.store.garbage.list)
		encodeCold(w, im.states)
	}
	if version > 5 {
		im.moves.encode(w)
	}
	if withShares {
		encodeShares(w, im.states)
	}
	if im.closed != 0 {
		w.uvarint(im.closed)
		w.flush()
	}
	w.b = binary.LittleEndian.AppendUint32(w.b, w.crc)
	w.flush()
	if w.err == nil {
		w.err = w.w.Flush()
	}
	if w.err != nil {
		return fmt.Errorf("encode partition image at index %d: %w", im.index, w.err)
	}
	return nil
}

// version is the lowest that holds the image: so an older binary can read what holds
// nothing new.
func (im *image) version() byte {
	if im.closed != 0 {
		return 9
	}
	if slices.ContainsFunc(im.states, hasShares) {
		return 8
	}
	if im.expiry != ProducerExpiryMilli {
		return 7
	}
	return im.bodyVersion()
}

// bodyVersion is the lowest that holds the topics and all behind them. A state from before
// version 3 has no clock until a recent item comes.
func (im *image) bodyVersion() byte {
	switch {
	case im.moves.used:
		return 6
	case im.transactional:
		return 5
	case im.store.recent(), slices.ContainsFunc(im.states, func(f frozen) bool { return f.state.cold.trimmed() }):
		return 4
	case !im.clock.wall:
		return 3
	case len(im.slots) > 0:
		return 2
	}
	return 1
}

func encodeManifest(w *imageWriter, m *format.Manifest) {
	b := format.AppendManifest(nil, m)
	w.uvarint(uint64(len(b)))
	w.b = append(w.b, b...)
	w.flush()
}

// encodeTopics writes the topics by id, and returns their numbers.
func encodeTopics(w *imageWriter, states []frozen) map[metadata.TopicID]uint64 {
	numbers := make(map[metadata.TopicID]uint64)
	var list []*topicState
	for _, f := range states {
		if _, seen := numbers[f.topic.id]; !seen {
			numbers[f.topic.id] = 0
			list = append(list, f.topic)
		}
	}
	slices.SortFunc(list, func(a, b *topicState) int { return slices.Compare(a.id[:], b.id[:]) })
	w.uvarint(uint64(len(list)))
	for i, t := range list {
		numbers[t.id] = uint64(i)
		w.b = append(w.b, t.id[:]...)
		w.varint(t.revision)
		w.b = appendConfig(appendString(w.b, t.name), t.config)
		w.flush()
	}
	return numbers
}

// encodeStates writes the partitions by number.
func encodeStates(w *imageWriter, version byte, states []frozen, topics map[metadata.TopicID]uint64) {
	w.uvarint(uint64(len(states)))
	for _, f := range states {
		st := f.state
		w.uvarint(uint64(st.ref))
		w.uvarint(topics[f.topic.id])
		w.varint(int64(st.key.Partition))
		w.varint(int64(st.epochBase))
		w.varint(st.logStart)
		w.varint(st.tieredEnd)
		w.varint(st.logEnd)
		w.varint(st.cold.bytes)
		w.uvarint(uint64(len(st.epochs)))
		for _, e := range st.epochs {
			w.varint(int64(e.epoch))
			w.varint(e.first)
		}
		if version > 5 {
			st.encodeMoves(w)
		}
		w.flush()
		encodeProducers(w, &st.producers)
		st.transactions.encode(w, version)
		encodeTail(w, &st.tail)
	}
}

// What a producer's count of batches has beside it from version 5 on.
const (
	producerCount         = 0x07
	producerFree          = 0x08 // any sequence may come next
	producerTransactional = 0x10 // the number and coordinator epoch of its newest transaction follow
)

func (p *producer) flags() uint8 {
	f := p.count
	if p.free {
		f |= producerFree
	}
	if p.number > 0 {
		f |= producerTransactional
	}
	return f
}

func encodeProducers(w *imageWriter, t *producers) {
	list := make([]*producer, t.count)
	for i := range list {
		list[i] = t.at(i)
	}
	slices.SortFunc(list, func(a, b *producer) int { return cmp.Compare(a.id, b.id) })
	w.uvarint(uint64(len(list)))
	for _, p := range list {
		w.varint(p.id)
		w.varint(p.lastTime)
		w.varint(int64(p.epoch))
		w.b = append(w.b, p.flags())
		if p.number > 0 {
			w.uvarint(p.number)
			w.varint(int64(p.coordinatorEpoch))
		}
		for _, b := range p.batches[:p.count] {
			w.varint(int64(b.first))
			w.varint(int64(b.last))
			w.varint(b.base)
		}
		w.flush()
	}
}

// encodeTail writes the rows, each as its difference from the one before.
func encodeTail(w *imageWriter, t *tail) {
	w.uvarint(uint64(t.rows))
	var last TailRef
	for i := 0; i < t.rows; i++ {
		r := t.at(i)
		if i == 0 {
			w.varint(r.First)
		}
		w.uvarint(r.Index - last.Index)
		w.uvarint(r.Term - last.Term)
		w.uvarint(uint64(r.Pos))
		w.uvarint(uint64(r.Len))
		w.uvarint(uint64(r.Last - r.First))
		w.varint(r.MaxTimestamp - last.MaxTimestamp)
		w.varint(int64(r.Epoch) - int64(last.Epoch))
		w.flush()
		last = *r
	}
	w.flush()
}
