package index

import (
	"container/list"
	"context"
	"slices"
	"sort"
	"time"

	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// span is what one GET brings: pieces of one segment in its order, and the gaps between them.
type span struct {
	pieces []piece
	ends   []pieceEnd // of each piece; set when loaded
	buf    []byte
	memory *pooled       // has buf
	done   chan struct{} // closed when loaded or failed
	err    error
	charge int64
	ctx    context.Context // of the download
	cancel context.CancelFunc
	// local tells that all of buf has come from the local disk; set when loaded.
	local bool

	// Under the cache's mutex.
	to     uint32 // where it ends in the object. A slice's end moves back to its last whole batch.
	loaded bool
	refs   int
	unread int64                         // its part of dataCache.unread
	seen   []struct{ begun, whole bool } // of each piece
	fresh  int                           // pieces that nobody has begun to read
	left   int                           // pieces that nobody has read to the end
	list   *list.List
	elem   *list.Element
	since  time.Time
}

// pieceEnd is what a piece's bytes have told: the offset and the position after its last whole
// batch, and whether any belongs to a transaction.
type pieceEnd struct {
	next          int64
	position      uint32
	transactional bool
}

func newSpan(group []piece) *span {
	s := &span{pieces: group, to: group[len(group)-1].end(), done: make(chan struct{}), fresh: len(group), left: len(group)}
	s.charge = max(bufferBytes(int64(s.to-s.from())), chargeMin)
	return s
}

func (s *span) from() uint32 { return s.pieces[0].Position }

func (s *span) bytes(from, to uint32) []byte {
	return s.buf[from-s.from() : to-s.from() : to-s.from()]
}

// isOnly tells whether the span is that piece, and nothing else.
func (s *span) isOnly(x *piece) bool {
	return len(s.pieces) == 1 && s.from() == x.Position && s.pieces[0].Length == x.Length
}

// verified returns how many of its first bytes are whole batches with a right CRC. It checks the gaps, which verify does not.
func (s *span) verified() int {
	last := 0
	for last+1 < len(s.pieces) && soundBatches(s.bytes(s.pieces[last].end(), s.pieces[last+1].Position)) {
		last++
	}
	return int(s.ends[last].position - s.from())
}

func soundBatches(rest []byte) bool {
	for len(rest) > 0 {
		b, after, err := batch.Next(rest)
		if err != nil || b.CheckCRC() != nil {
			return false
		}
		rest = after
	}
	return true
}

// verify checks every batch of every piece. It does not yield, since other spans wait for its slot.
func (s *span) verify() error {
	s.ends = s.ends[:0]
	for i := range s.pieces {
		end, err := s.verifyPiece(s.pieces[i], s.local)
		if err != nil {
			return err
		}

		s.ends = append(s.ends, end)
	}
	return nil
}

// verifyPiece leaves the batches' CRCs out if another checksum has vouched for the bytes.
func (s *span) verifyPiece(x piece, vouched bool) (pieceEnd, error) {
	data := s.bytes(x.Position, x.end())
	if x.slice {
		data = wholeBatches(data)
		x.Length = uint32(len(data))
	}

	verifyExtent := format.VerifyExtent
	if vouched {
		verifyExtent = format.ScanExtent
	}

	next, transactional, err := verifyExtent(&x.Extent, x.epoch, data)
	return pieceEnd{next: next, position: x.end(), transactional: transactional}, err
}

// wholeBatches drops the batch that the end of b has cut. It may also be one whose length is damaged,
// which the read of the rest finds.
func wholeBatches(b []byte) []byte {
	rest := b
	for _, after, err := batch.Next(rest); err == nil; _, after, err = batch.Next(rest) {
		rest = after
	}
	return b[:len(b)-len(rest)]
}

// pin is a piece, or the beginning of one, held for reading.
type pin struct {
	s *span
	// n is its number among the span's pieces, or inGap.
	n        int
	first    int64
	position uint32
	end      pieceEnd
}

const inGap = -1

func (p pin) bytes() []byte { return p.s.bytes(p.position, p.end.position) }

// pinOf returns what a loaded span has of a piece that begins in it. That is nothing if the piece begins
// behind a slice's last whole batch. A piece in a gap is verified now.
func (s *span) pinOf(x *piece) (p pin, err error) {
	p = pin{s: s, first: x.FirstOffset, position: x.Position}
	p.n = sort.Search(len(s.pieces), func(i int) bool { return s.pieces[i].Position > x.Position }) - 1

	if x.Position < s.pieces[p.n].end() {
		p.end = s.ends[p.n]
		p.end.position = max(p.end.position, x.Position)
		return p, nil
	}

	p.n = inGap
	p.end, err = s.verifyPiece(*x, false)
	return p, err
}

// objectKey names the bytes of an object in the cache.
type objectKey struct {
	object    string
	fromStore bool
}

// spanIndex finds spans by position. An object's are in its order, and do not overlap.
type spanIndex map[objectKey][]*span

// between returns the positions in an object's list of the spans that have some of the bytes [from, to).
func (in spanIndex) between(key objectKey, from, to uint32) (lo, hi int) {
	spans := in[key]
	lo = sort.Search(len(spans), func(i int) bool { return spans[i].to > from })
	hi = sort.Search(len(spans), func(i int) bool { return spans[i].from() >= to })
	return lo, max(lo, hi)
}

// find returns the span in which a piece begins, or nil.
func (in spanIndex) find(x *piece) *span {
	if lo, hi := in.between(x.object(), x.Position, x.Position+1); lo < hi {
		return in[x.object()][lo]
	}
	return nil
}

// add puts a span in the place of those that it overlaps. They stay valid for whoever holds them.
func (in spanIndex) add(s *span) {
	key := s.pieces[0].object()
	lo, hi := in.between(key, s.from(), s.to)
	in[key] = slices.Replace(in[key], lo, hi, s)
}

func (in spanIndex) remove(s *span) {
	key := s.pieces[0].object()
	lo, hi := in.between(key, s.from(), s.to)
	if lo == hi || in[key][lo] != s {
		return
	}

	if in[key] = slices.Delete(in[key], lo, lo+1); len(in[key]) == 0 {
		delete(in, key)
	}
}

// loadingSince returns when the oldest GET of a span's object began that is still under way.
func (in spanIndex) loadingSince(s *span) time.Time {
	since := s.since
	for _, other := range in[s.pieces[0].object()] {
		if !other.loaded && other.err == nil && other.since.Before(since) {
			since = other.since
		}
	}
	return since
}
