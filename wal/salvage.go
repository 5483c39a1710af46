package wal

import (
	"errors"
	"fmt"
	"io"
	"syscall"
)

// salvage is what a scanner has made of damage. Headers are put right, from their
// checksum or from the outline; payloads cannot be, and are named.
type salvage struct {
	load    func() []byte // the outline's bytes
	outline *outline      // nil until it is needed
	// righted are the offsets of headers that the file has wrong, lost those of records
	// whose payload it has wrong.
	righted, lost map[int64]bool
	// unanchored: neither the file's header nor, since, a group's was found in the file
	// itself. If it ends so, nothing tells what else it held.
	unanchored bool
	// readErr is the disk's error for the block at unreadable, the last of those that
	// it does not give; they are read as zeroes.
	readErr    error
	unreadable int64
}

// correctMax bounds the bytes in which one wrong bit is looked for. Up to 655 bytes
// CRC32C has a Hamming distance of 6 (Koopman, DSN 2002): two, three or four wrong bits
// are never taken for one.
const correctMax = 512

// correctBit tries whether one flipped bit in b is all that keeps it from being sound,
// and if so puts it right.
func correctBit(b []byte, sound func() bool) bool {
	for i := range 8 * min(len(b), correctMax) {
		b[i/8] ^= 1 << (i % 8)
		if sound() {
			return true
		}
		b[i/8] ^= 1 << (i % 8)
	}
	return false
}

// correctHeader is correctBit for a file's or group's header, which ends with its checksum.
func correctHeader(b []byte) bool {
	n := len(b) - 4
	return correctBit(b, func() bool { return checksum(b[:n]) == le.Uint32(b[n:]) })
}

// correctHead is correctBit for the record header and descriptor at the start of b.
func correctHead(b []byte, use uint64, pos Position) bool {
	b = b[:min(len(b), correctMax)]
	return correctBit(b, func() bool { return soundHead(b, use, pos) })
}

// unreadable tells the error of a read whose bytes the disk has lost.
func unreadable(err error) bool { return errors.Is(err, syscall.EIO) || errors.Is(err, io.EOF) }

// readBlocks fills the scanner's buffer block by block, after a read of all of it has
// failed: a bad sector costs its block.
func (s *scanner) readBlocks() error {
	for off, end := s.at, s.at+int64(len(s.buf)); off < end; {
		b := s.buf[off-s.at : min(roundUp(off+1), end)-s.at]
		if n, err := s.file.ReadAt(b, off); n < len(b) {
			err = fmt.Errorf("wal: read of %s at %d: %w", s.name, off, err)
			if !errors.Is(err, syscall.EIO) {
				return err
			}
			clear(b)
			s.readErr, s.unreadable = err, max(s.unreadable, off)
		}
		off += int64(len(b))
	}
	return nil
}

// padded is a copy of n bytes at off, with zeroes for what the file lacks.
func (s *scanner) padded(off int64, n int) ([]byte, error) {
	have, err := s.window(off, n)
	b := make([]byte, n)
	copy(b, have)
	return b, err
}

func (s *scanner) outlined() *outline {
	if s.outline == nil {
		s.outline = parseOutline(s.load(), s.use, s.start)
	}
	return s.outline
}

// rightFileHeader returns what the damaged file header b was, if that can be known.
func (s *scanner) rightFileHeader(b []byte) (fileHeader, bool) {
	if !correctHeader(b) {
		copy(b, s.load())
		s.unanchored = true
	}
	h, _, found := decodeFileHeader(b)
	s.righted[0] = true
	return h, found == ""
}

// rightHeader returns the group header at off with its bytes, put right if need be; else
// what is wrong with it.
func (s *scanner) rightHeader(off int64) (groupHeader, []byte, *damage, error) {
	h, d, err := s.header(off)
	if err != nil || d != nil && d.expected == versionExpected {
		return h, nil, d, err
	}
	b, err := s.padded(off, groupHeaderLen)
	if err != nil || d == nil {
		return h, b, nil, err
	}
	if !correctHeader(b) {
		if g := s.outlined().groups[off]; g != nil {
			b = g.raw
		}
	}
	h, _, found := decodeGroupHeader(b, s.use, s.start+Position(off))
	if found != "" || off+int64(h.length) > s.head.length {
		return h, nil, d, nil
	}
	return h, b, nil, nil
}

// salvaged is group for who can do without payloads: it returns a damaged group too, if
// all its headers can be known and it cannot be a torn one. synced says that a later
// file proves so. What was wrong is noted in righted and lost.
func (s *scanner) salvaged(off int64, synced bool) (groupHeader, []byte, *damage, error) {
	h, b, d, err := s.group(off)
	if d == nil || d.header {
		s.unanchored = false
	}
	if d == nil || err != nil {
		return h, b, d, err
	}
	h, raw, unknown, err := s.rightHeader(off)
	if unknown != nil || err != nil {
		return h, nil, d, err
	}
	if b, err = s.padded(off, int(h.length)); err != nil {
		return h, nil, nil, err
	}
	copy(b, raw)
	copied := s.outlined().group(off, h)
	d.outlined = copied != nil
	righted, lost, ok := s.rightRecords(b, off, h, copied)
	if ok && len(lost) > 0 && !synced && copied == nil {
		_, _, ok, err = s.findHeader(off, blockSize)
	}
	if !ok || err != nil {
		return h, nil, d, err
	}
	if !d.header {
		righted = append(righted, off)
	}
	for _, at := range righted {
		s.righted[at] = true
	}
	for _, at := range lost {
		s.lost[at] = true
	}
	return h, b, nil, nil
}

// rightRecords puts the record headers in group b right; ok is false if one cannot be.
func (s *scanner) rightRecords(b []byte, off int64, h groupHeader, copied *outlined) (righted, lost []int64, ok bool) {
	b, off = b[groupHeaderLen:], off+groupHeaderLen
	for i := range int(h.records) {
		if pos := s.start + Position(off); !soundHead(b, s.use, pos) {
			if copied != nil && i < len(copied.heads) {
				copy(b, copied.heads[i])
			}
			if !soundHead(b, s.use, pos) && !correctHead(b, s.use, pos) {
				return nil, nil, false
			}
			righted = append(righted, off)
		}
		r := decodeHead(b)
		if r.size() > int64(len(b)) {
			return nil, nil, false
		}
		if !r.carries(b[r.headSize():r.size()]) {
			lost = append(lost, off)
		}
		b, off = b[r.size():], off+r.size()
	}
	return righted, lost, len(b) == 0
}

// records is eachRecord for a salvaged group: those without their payload say so.
func (s *scanner) records(group []byte, off int64, each func(r *record, payload []byte, off int64) error) error {
	return eachRecord(group, off, func(r *record, payload []byte, at int64) error {
		if s.lost[at] {
			r.flags |= flagDamaged
		}
		return each(r, payload, at)
	})
}
