package wal

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path"

	"thermocline/wal/vfs"
)

// An outline is a log file once more, without payloads and padding (doc.go). Peers
// have the payloads; what this replica has stored, promised and voted only its own
// headers say, so they are kept twice, far apart.
//
// Rules: a group gets into the outline only after its fdatasync has returned, so what
// an outline has was not torn. Nothing rests on an outline that lacks something: it is
// not synced, and a failure to write it is no failure of the log.
const (
	outlinePrefix = "outline-"
	outlineSuffix = ".idx"
)

func outlineName(use uint64) string {
	return fmt.Sprintf("%s%016x%s", outlinePrefix, use, outlineSuffix)
}

// outlineWriter appends to an outline. Its zero value drops what it gets.
type outlineWriter struct {
	file  vfs.File
	size  int64
	piece [1][]byte
}

// open goes on at the end of a file, if that can be had.
func (w *outlineWriter) open(file vfs.File, err error) {
	if err != nil {
		return
	}
	w.file = file
	if w.size, err = file.Size(); err != nil {
		w.close()
	}
}

// add appends headers. What could not be written the next start makes up for.
func (w *outlineWriter) add(heads []byte) {
	if w.file == nil || len(heads) == 0 {
		return
	}
	w.piece[0] = heads
	if n, err := w.file.WriteAtv(w.piece[:], w.size); err == nil {
		w.size += int64(n)
	}
	w.piece[0] = nil
}

func (w *outlineWriter) close() {
	if w.file != nil {
		_ = w.file.Close() // as add
		w.file = nil
	}
}

// outline is what can be read of one: only headers whose checksums hold.
type outline struct {
	groups map[int64]*outlined // by offset in the log file
}

// outlined is one group of an outline.
type outlined struct {
	header groupHeader
	raw    []byte   // the header's bytes
	heads  [][]byte // of its first records, or all: header and descriptor
}

// readOutline returns the bytes of a file's outline, as far as they can be read.
func readOutline(disk vfs.FS, dir string, use uint64) []byte {
	file, err := disk.Open(path.Join(dir, outlineName(use)))
	if err != nil {
		return nil
	}
	defer file.Close()
	size, err := file.Size()
	if err != nil {
		return nil
	}
	b := make([]byte, min(size, maxFileBytes))
	n, _ := file.ReadAt(b, 0)
	return b[:n]
}

// parseOutline finds the groups in b, also behind damage. Of two in one place the later
// one counts: a start writes over the last group of the life before.
func parseOutline(b []byte, use uint64, start Position) *outline {
	o := &outline{groups: map[int64]*outlined{}}
	magic := le.AppendUint32(nil, groupMagic)
	for {
		at := bytes.Index(b, magic)
		if at < 0 || len(b)-at < groupHeaderLen {
			return o
		}
		b = b[at:]
		h, _, found := decodeGroupHeader(b, use, Position(le.Uint64(b[16:])))
		if found != "" {
			b = b[len(magic):]
			continue
		}
		g := &outlined{header: h, raw: b[:groupHeaderLen]}
		o.groups[int64(h.pos-start)] = g
		b = b[groupHeaderLen:]
		for pos := h.pos + groupHeaderLen; len(g.heads) < int(h.records) && soundHead(b, use, pos); {
			r := decodeHead(b)
			g.heads = append(g.heads, b[:r.headSize()])
			b, pos = b[r.headSize():], pos+Position(r.size())
		}
	}
}

// group is the outline's copy of the group with that header at off, or nil.
func (o *outline) group(off int64, h groupHeader) *outlined {
	if g := o.groups[off]; g != nil && g.header == h {
		return g
	}
	return nil
}

// has tells whether all of that group is in the outline.
func (o *outline) has(off int64, h groupHeader) bool {
	g := o.group(off, h)
	return g != nil && len(g.heads) == int(h.records)
}

// head is header and descriptor of the record at off, or nil.
func (o *outline) head(off int64) []byte {
	at := off / blockSize * blockSize
	for at > 0 && o.groups[at] == nil {
		at -= blockSize
	}
	if g := o.groups[at]; g != nil {
		at += groupHeaderLen
		for _, head := range g.heads {
			if at == off {
				return head
			}
			r := decodeHead(head)
			at += r.size()
		}
	}
	return nil
}

// appendOutline adds the headers of a good group to b.
func appendOutline(b, group []byte) []byte {
	b = append(b, group[:groupHeaderLen]...)
	for rest := group[groupHeaderLen:]; len(rest) > 0; {
		r := decodeHead(rest)
		b, rest = append(b, rest[:r.headSize()]...), rest[r.size():]
	}
	return b
}

// removeIfThere removes a file that need not exist.
func removeIfThere(disk vfs.FS, name string) error {
	if err := disk.Remove(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
