package wal

import (
	"errors"
	"fmt"
	"io"
	"syscall"

	"thermocline/wal/vfs"
)

// readAhead is how much of a file the scanner reads at once: groups are mostly
// smaller, and a disk is at its full speed with it.
const readAhead = 1 << 20

// damage says what does not hold at an offset.
type damage struct {
	off             int64
	expected, found string
	// header: the group's header is good, its records are not.
	header bool
	// outlined: the outline has the group, so it was synced.
	outlined bool
}

// scanner reads the groups of one file in order. It is what recovery, Scan and
// the tests see a file through; it changes nothing.
type scanner struct {
	name string
	file vfs.File
	size int64
	head fileHeader
	// synced is where the last group before this file ends; named is false as long
	// as the file has no group to say so.
	synced Position
	named  bool
	use    uint64   // what the checksums cover: head's, but for a planted bug
	start  Position // likewise

	buf []byte
	at  int64 // file offset of buf

	salvage
}

// openScanner reads the header of a file of the log in dir; there is no damage when it
// is good, or was put right.
func openScanner(fs vfs.FS, dir string, file vfs.File, name string) (*scanner, *damage, error) {
	size, err := file.Size()
	if err != nil {
		return nil, nil, err
	}
	s := &scanner{name: name, file: file, size: size}
	use, _ := parseName(name, livePrefix)
	s.salvage = salvage{load: func() []byte { return readOutline(fs, dir, use) }, righted: map[int64]bool{}, lost: map[int64]bool{}}
	b, err := s.padded(0, fileHeaderLen)
	if err != nil {
		return nil, nil, err
	}
	h, expected, found := decodeFileHeader(b)
	ok := found == ""
	if !ok && expected != versionExpected {
		h, ok = s.rightFileHeader(b)
	}
	if !ok {
		return s, &damage{expected: expected, found: found}, nil
	}
	if use != h.use {
		return s, &damage{expected: fmt.Sprintf("use number %d", use), found: fmt.Sprint(h.use)}, nil
	}
	s.head, s.use, s.start = h, h.use, h.start
	return s, nil, nil
}

// begin finds out where the groups before this file end.
func (s *scanner) begin() (*damage, error) {
	if s.head.version == 1 {
		s.synced, s.named = s.head.synced, true
		return nil, nil
	}
	first, _, d, err := s.rightHeader(blockSize)
	if err != nil || d == nil {
		s.synced, s.named = first.synced, err == nil
		return nil, err
	}
	if d.expected == versionExpected {
		return d, nil
	}
	at, _, ok, err := s.findHeader(blockSize, blockSize)
	if !ok || err != nil {
		return nil, err
	}
	d.expected = fmt.Sprintf("%s below the synced end that the group at %d names", d.expected, at)
	return d, nil
}

// window returns n bytes at off, fewer at the end of the file. They are valid
// until the next call.
func (s *scanner) window(off int64, n int) ([]byte, error) {
	if n = int(max(0, min(int64(n), s.size-off))); n == 0 {
		return nil, nil
	}
	if in := off - s.at; in >= 0 && in+int64(n) <= int64(len(s.buf)) {
		return s.buf[in : in+int64(n)], nil
	}
	want := int(min(int64(max(n, readAhead)), s.size-off))
	if cap(s.buf) < want {
		s.buf = make([]byte, want)
	}
	s.buf, s.at = s.buf[:want], off
	got, err := s.file.ReadAt(s.buf, off)
	if got < want && errors.Is(err, syscall.EIO) {
		if err = s.readBlocks(); err == nil {
			got = want
		}
	}
	if got < want {
		s.buf = s.buf[:0]
		if err == nil || errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return nil, fmt.Errorf("wal: read of %s at %d: expected %d bytes, found %d: %w", s.name, off, want, got, err)
	}
	return s.buf[:n], nil
}

// header reads the group header at off.
func (s *scanner) header(off int64) (groupHeader, *damage, error) {
	if off+groupHeaderLen > s.head.length {
		return groupHeader{}, &damage{off: off, expected: "a group", found: "the end of the file"}, nil
	}
	b, err := s.window(off, groupHeaderLen)
	if err != nil {
		return groupHeader{}, nil, err
	}
	if len(b) < groupHeaderLen {
		return groupHeader{}, &damage{off: off, expected: "a group header", found: fmt.Sprintf("%d bytes", len(b))}, nil
	}
	h, expected, found := decodeGroupHeader(b, s.use, s.start+Position(off))
	if found == "" && off+int64(h.length) > s.head.length {
		expected, found = fmt.Sprintf("a group within %d bytes", s.head.length), fmt.Sprintf("length %d", h.length)
	}
	if found != "" {
		return h, &damage{off: off, expected: expected, found: found}, nil
	}
	return h, nil, nil
}

// group reads the group at off. Its bytes are valid until the next call.
func (s *scanner) group(off int64) (groupHeader, []byte, *damage, error) {
	h, d, err := s.header(off)
	if d != nil || err != nil {
		return h, nil, d, err
	}
	b, err := s.window(off, int(h.length))
	if err != nil {
		return h, nil, nil, err
	}
	if len(b) < int(h.length) {
		return h, nil, &damage{off: off, expected: fmt.Sprintf("%d bytes", h.length), found: fmt.Sprintf("%d", len(b)), header: true}, nil
	}
	return h, b, s.check(b, off, h), nil
}

// eachRecord hands out the records of a good group that stands at off, with the
// offset of each. They alias b.
func eachRecord(b []byte, off int64, each func(r *record, payload []byte, off int64) error) error {
	for in := int64(groupHeaderLen); in < int64(len(b)); {
		r, payload := splitRecord(b[in:])
		if err := each(&r, payload, off+in); err != nil {
			return err
		}
		in += r.size()
	}
	return nil
}

// check sees that the records of the group b are good and fill it.
func (s *scanner) check(b []byte, off int64, h groupHeader) *damage {
	in := int64(groupHeaderLen)
	for range h.records {
		r, _, expected, found := decodeRecord(b[in:], s.use, s.start+Position(off+in))
		if found != "" {
			return &damage{off: off + in, expected: expected, found: found, header: true}
		}
		in += r.size()
	}
	if in != int64(h.length) {
		return &damage{off: off + in, expected: fmt.Sprintf("the group to end at %d", off+int64(h.length)), found: fmt.Sprint(off + in), header: true}
	}
	return nil
}

// findHeader looks for a group header in the blocks behind off: proof that what
// is at off was synced before it.
func (s *scanner) findHeader(off, align int64) (at int64, h groupHeader, ok bool, err error) {
	for at = (off/align + 1) * align; at+groupHeaderLen <= min(s.size, s.head.length); at += align {
		b, err := s.window(at, groupHeaderLen)
		if err != nil {
			return 0, h, false, err
		}
		if le.Uint32(b) != groupMagic {
			continue
		}
		h, _, found := decodeGroupHeader(b, s.use, s.start+Position(at))
		if found == "" {
			return at, h, true, nil
		}
	}
	return 0, h, false, nil
}
