package wal

import (
	"cmp"
	"errors"
	"fmt"
	"syscall"
)

// emptying is the work on the oldest file: which of its records were live when
// it began. Each is looked at again when its turn comes.
// None of it is lost on the way: an original counts until its copy is durable, and
// the file goes only when nothing lives in it.
type emptying struct {
	log    *core
	shards *shardTable            // whose records are kept
	rotate func(need int64) error // the recycler's, for when copies have filled the active file

	file *logFile
	todo []liveRecord
	done bool   // nothing lives in it, and the log has said that it can do without
	buf  []byte // descriptors and payloads on their way from the old file to the new
	// outline is that of outlined, the last file in which a header was damaged.
	outline  *outline
	outlined *logFile
}

// liveRecord names one record to rewrite: an entry by index, or the shard's hard
// state and snapshot pointer.
type liveRecord struct {
	shard  *shardState
	staged bool
	index  uint64 // 0: hard state and pointer
}

// maxCopyBuf is the buffer size that is kept from one step to the next.
const maxCopyBuf = 2 * copyStep

// step rewrites up to max live bytes of f, and tells whether none are left.
func (e *emptying) step(f *logFile, max int64) (empty bool, err error) {
	if e.file != f {
		e.file, e.done = f, false
		e.todo = e.list(f, e.todo[:0])
	}
	if err := e.rewrite(f, max); err != nil {
		return false, err
	}
	if len(e.todo) == 0 && f.live > 0 {
		// Staged entries that were installed since the list was made are entries
		// of the shard's log now.
		e.todo = e.list(f, e.todo)
	}
	return len(e.todo) == 0, nil
}

// list finds the live records of f, shard by shard in the order of ids.
func (e *emptying) list(f *logFile, todo []liveRecord) []liveRecord {
	for _, s := range e.shards.order {
		if s.hardFile == f || s.ptrFile == f {
			todo = append(todo, liveRecord{shard: s})
		}
		if f.live == 0 {
			continue
		}
		for i := s.log.countTo(s.ptr.Trimmed); i < len(s.log.slots); i++ {
			if s.log.slots[i].file == f {
				todo = append(todo, liveRecord{shard: s, index: s.log.first + uint64(i)})
			}
		}
		for i := range s.staged.slots {
			if s.staged.slots[i].file == f {
				todo = append(todo, liveRecord{shard: s, index: s.staged.first + uint64(i), staged: true})
			}
		}
	}
	return todo
}

// entry returns the slot of a record that is still live in f, or nil.
func (r *liveRecord) entry(t *shardTable, f *logFile) *slot {
	if t.shards[r.shard.id] != r.shard {
		return nil // removed since
	}
	at := r.shard.staged.get(r.index)
	if !r.staged {
		at = r.shard.log.get(r.index)
		if r.index <= r.shard.ptr.Trimmed {
			return nil
		}
	}
	if at == nil || at.file != f {
		return nil
	}
	return at
}

// rewrite copies the next live records of f, up to max bytes or what the active
// file has room for, as one group.
func (e *emptying) rewrite(f *logFile, max int64) error {
	l := e.log
	n, size, need := e.pick(f, max)
	if n == 0 && need > 0 {
		if err := e.rotate(need); err != nil {
			return err
		}
		n, size, _ = e.pick(f, max)
	}
	if n == len(e.todo) {
		l.leaving = f.use // which the group of its last records may say
	}
	if size > 0 {
		if err := e.copyRecords(f, e.todo[:n], size); err != nil {
			return err
		}
	}
	todo := e.todo
	e.todo = append(todo[:0], todo[n:]...)
	return nil
}

// pick chooses how many of the records to do go into one group: their count and
// size. When not even the first fits, need is what it takes.
func (e *emptying) pick(f *logFile, max int64) (n int, size, need int64) {
	room := e.log.active.room() - groupOverhead
	for n < len(e.todo) {
		one := e.todo[n].size(e.shards, f)
		if size > 0 && size+one > max {
			break
		}
		if size+one > room {
			return n, size, groupOverhead + one
		}
		size += one
		n++
	}
	return n, size, 0
}

// size is what the record's copy takes: 0 when it is not live any more.
func (r *liveRecord) size(t *shardTable, f *logFile) int64 {
	if r.index > 0 {
		if at := r.entry(t, f); at != nil {
			return at.size()
		}
		return 0
	}
	if t.shards[r.shard.id] != r.shard {
		return 0
	}
	var n int64
	if r.shard.hardFile == f {
		n += r.shard.hardSize()
	}
	if r.shard.ptrFile == f {
		n += r.shard.ptrSize()
	}
	return n
}

// copyRecords writes one group of copies. Their originals stay what counts until
// it is durable.
func (e *emptying) copyRecords(f *logFile, todo []liveRecord, size int64) error {
	l := e.log
	if int64(cap(e.buf)) < size {
		e.buf = make([]byte, 0, size)
	}
	e.buf = e.buf[:0]
	l.begin(size)
	for i := range todo {
		r := &todo[i]
		if r.index == 0 {
			e.copyShard(r.shard, f)
		} else if at := r.entry(e.shards, f); at != nil {
			if err := e.copyEntry(r, at); err != nil {
				return l.fail("rewriting "+f.name, err)
			}
		}
	}
	err := l.write(0)
	l.stats.rewritten.Add(size)
	if cap(e.buf) > maxCopyBuf {
		e.buf = nil
	}
	return err
}

// copyShard copies a shard's hard state and pointer, from memory.
func (e *emptying) copyShard(s *shardState, f *logFile) {
	l := e.log
	if l.shards[s.id] != s {
		return
	}
	if s.hardFile == f {
		l.g.add(s, hardRecord(s.id, s.hard, flagCopy, l.g.body[:0]), nil)
	}
	if s.ptrFile == f {
		l.g.add(s, pointerRecord(s.id, &s.ptr, flagCopy, l.g.body[:0]), nil)
	}
}

// copyEntry copies one entry from its file, checked: damage is found here at the
// latest, and handed on as what it is.
func (e *emptying) copyEntry(r *liveRecord, at *slot) error {
	from := len(e.buf)
	e.buf = e.buf[:from+int(at.size())]
	rec, payload, err := e.read(at, e.buf[from:])
	if err != nil {
		return err
	}
	if rec.shard != r.shard.id || rec.index != r.index || rec.term != at.term {
		return e.log.damaged(at.file.name, &damage{
			off:      int64(at.off),
			expected: fmt.Sprintf("shard %d, index %d, term %d", r.shard.id, r.index, at.term),
			found:    fmt.Sprintf("shard %d, index %d, term %d", rec.shard, rec.index, rec.term),
		})
	}
	rec.flags = flagCopy
	if r.staged {
		rec.flags |= flagStaged
	}
	if !rec.carries(payload) {
		rec.flags |= flagDamaged
	}
	e.log.g.add(r.shard, rec, payload)
	return nil
}

// read reads an entry's record into b, which has its size. The header is checked, and
// put right if need be; the payload is whatever the file gives.
func (e *emptying) read(at *slot, b []byte) (record, []byte, error) {
	l, f, off := e.log, at.file, int64(at.off)
	n, err := f.file.ReadAt(b, off)
	if n < len(b) && errors.Is(err, syscall.EIO) {
		n, err = f.file.ReadAt(b, off) // the original is about to go: not for an error that passes
	}
	if n < len(b) && !unreadable(err) {
		return record{}, nil, fmt.Errorf("read of %s at %d: %w", f.name, off, err)
	}
	clear(b[n:])
	use, start := l.checkBase(f)
	if pos := start + Position(off); !soundHead(b, use, pos) {
		if e.outlined != f {
			e.outline, e.outlined = parseOutline(readOutline(l.fs, l.dir, f.use), use, start), f
		}
		copy(b, e.outline.head(off))
		if !soundHead(b, use, pos) && !correctHead(b, use, pos) {
			return record{}, nil, cmp.Or(err, l.damaged(f.name, &damage{off: off, expected: "a record header, here or in the outline", found: "none"}))
		}
		l.damages.righted.Add(1)
	}
	r := decodeHead(b)
	return r, b[r.headSize():], nil
}
