package wal

import (
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
)

// Log is a broker's write-ahead log. It is synchronous and deterministic: it
// starts no goroutine and reads no clock of its own. One owner calls Commit,
// Idle, Maintain, Mend and Close (Writer is that owner in a broker); ReadPayload,
// Damaged, Usage, OldestLive, End, Stats and Err may run beside them.
//
// The owner alone changes state; mu is held for writing while it does, and for
// reading by everyone else. The owner reads without it.
type Log struct {
	o    Options
	lock io.Closer

	mu sync.RWMutex
	shardTable
	fileTable
	writing
	emptying emptying
	damages  damages
	volume   volume
	changer  *changer // nil without a Writer: then changes of file are made on the spot

	end      Position // synced end of the last group
	unclosed bool     // nothing names the synced end yet
	outruns  bool     // it is faster than Options.FillPerSecond: zeroes would only take the disk from it

	failed atomic.Pointer[error]
	closed bool
	stats  stats
}

// Err returns why the log is out of service, or nil.
func (l *Log) Err() error {
	if p := l.failed.Load(); p != nil {
		return *p
	}
	return nil
}

// fail takes the log out of service for good: after a failed write or fdatasync
// nobody knows what the disk holds, and a second try may report success for
// pages that the kernel has dropped.
func (l *Log) fail(what string, err error) error {
	err = fmt.Errorf("%w: %s: %w%s", ErrFailed, what, err, remedy(err))
	l.failed.CompareAndSwap(nil, &err)
	return l.Err()
}

// Commit makes the appends durable, in order, and calls each one's Done exactly
// once. It writes one group with one fdatasync unless the group must be split: at
// the end of a file, or before an append that depends on an earlier one of its
// shard in more than the log's end. A returned error is the first that an append
// got; it matches ErrFailed when the log is out of service.
func (l *Log) Commit(appends []*Append) error {
	var first error
	for len(appends) > 0 {
		n, err := l.commitSome(appends)
		if err != nil && first == nil {
			first = err
		}
		appends = appends[n:]
	}
	return first
}

// commitSome commits a group from the front of appends, or refuses the first
// append, and returns how many appends were answered.
func (l *Log) commitSome(appends []*Append) (int, error) {
	if err := l.usable(); err != nil {
		answer(appends, err)
		return len(appends), err
	}
	n, room, err := l.fill(appends)
	if n == 0 && err == nil {
		// The first append does not fit into the active file.
		if err = l.makeRoom(room, hasData(appends[0])); err == nil {
			return 0, nil
		}
	}
	if n == 0 {
		if a := appends[0]; errors.Is(err, ErrFull) && !a.Staged {
			l.Refuse(a.Shard, a.Generation)
		}
		answer(appends[:1], err)
		return 1, err
	}
	err = nil
	if len(l.batch) > 0 {
		err = l.writeBatch()
	}
	l.endBatch()
	return n, err
}

func (l *Log) usable() error {
	if l.closed {
		return ErrClosed
	}
	return l.Err()
}

func answer(appends []*Append, err error) {
	for _, a := range appends {
		if a.Done != nil {
			a.Done(err)
		}
	}
}

// fill takes appends from the front into the batch as long as they can share a
// group, and returns how many it took or answered. When it is none, err says why
// the first was refused, or room what it needs.
func (l *Log) fill(appends []*Append) (n int, room int64, err error) {
	l.planned = plan{live: l.liveBytes()}
	l.batch = l.batch[:0]
	available := int64(0)
	if l.active != nil {
		available = l.active.room() - groupOverhead
	}
	for _, s := range l.lazy {
		l.planned.size += s.hardSize()
		l.planned.meta += s.hardSize()
	}
	for i, a := range appends {
		s := l.shard(a.Shard)
		barrier := a.Snapshot != nil || a.Staged || a.Remove
		if s.inGroup && (barrier || s.barrier) {
			return i, 0, nil
		}
		if !s.inGroup {
			s.plannedLast, s.plannedHard = s.lastIndex(), s.hard
		}
		if len(l.batch) > 0 && l.planned.size+s.hardSize() > available {
			return i, 0, nil // no room even for a hard state that rides along
		}
		if err := s.checkGeneration(a); err != nil {
			return i, 0, err
		}
		if !s.inGroup && l.takeLazily(s, a) {
			continue
		}
		p, err := l.check(s, a)
		if err != nil {
			return i, 0, err
		}
		if p.size == 0 && !s.inGroup { // no record; a staged one drops what a stream has brought
			if a.Staged {
				l.dropStaged(s)
			}
			answer(appends[i:i+1], nil)
			continue
		}
		if l.planned.size+p.size > available {
			return i, l.planned.size + p.size + groupOverhead, nil
		}
		l.planned.size += p.size
		l.planned.meta += p.meta
		l.planned.data += p.data
		l.take(s, a, barrier)
	}
	return len(appends), 0, nil
}

// takeLazily answers an append that needs no sync and has none to wait for: what
// it says is written with the next group.
func (l *Log) takeLazily(s *shardState, a *Append) bool {
	if !a.NoSync || len(a.Entries) > 0 || a.Snapshot != nil || a.Staged || a.Remove {
		return false
	}
	if h := a.Hard; h != nil {
		if h.Term != s.hard.Term || h.Vote != s.hard.Vote || h.Commit > s.lastIndex() {
			return false
		}
		if h.Commit > s.hard.Commit {
			l.mu.Lock()
			s.hard.Commit = h.Commit
			l.mu.Unlock()
			if !s.lazyHard {
				s.lazyHard = true
				l.lazy = append(l.lazy, s)
				l.planned.size += s.hardSize()
				l.planned.meta += s.hardSize()
			}
		}
	}
	if a.Done != nil {
		a.Done(nil)
	}
	return true
}

// shard returns a shard's state, made if need be.
func (l *Log) shard(id ShardID) *shardState {
	if s := l.shards[id]; s != nil {
		return s
	}
	s := newShardState(id, false)
	l.mu.Lock()
	l.addShard(s)
	l.mu.Unlock()
	return s
}

// writeBatch writes the batch as one group and answers its appends.
func (l *Log) writeBatch() error {
	l.begin(l.planned.meta)
	l.addLazy()
	for _, a := range l.batch {
		l.g.encode(l.shards[a.Shard], a)
	}
	l.stats.appends.Add(int64(len(l.batch)))
	l.stats.taken.Add(l.planned.size)
	err := l.write(0)
	answer(l.batch, err)
	return err
}

// endBatch forgets the batch and the marks it left.
func (l *Log) endBatch() {
	for i, a := range l.batch {
		if s := l.shards[a.Shard]; s != nil {
			s.inGroup, s.barrier = false, false
		}
		l.batch[i] = nil
	}
	l.batch = l.batch[:0]
}

// begin starts a group in the active file.
func (l *Log) begin(meta int64) {
	use, start := l.checkBase(l.active)
	l.g.begin(l.active, use, start, meta)
	l.tellFiles()
}

// write puts the group on the disk, and takes its records into the state once
// they are durable: a reader never finds an entry that may not be there.
func (l *Log) write(flags uint8) error {
	defer l.g.release()
	l.g.finish(flags, l.end)
	f := l.g.file
	total := roundUp(l.g.off+l.g.size) - l.g.off
	if l.g.off+total > f.length {
		return l.fail("group", fmt.Errorf("expected to end within %d bytes of %s, found %d", f.length, f.name, l.g.off+total))
	}
	total, err := l.put(f, total)
	if err != nil {
		return err
	}
	if err := l.sync(f); err != nil {
		return l.fail("fdatasync of "+f.name, err)
	}
	f.outline.add(l.g.heads) // before anybody is answered: a killed process has outlined all that it acked
	l.mu.Lock()
	defer l.mu.Unlock()
	l.end = l.g.start + Position(l.g.off+l.g.size)
	f.off = l.nextOffset(l.g.off + l.g.size)
	f.size = max(f.size, l.g.off+total)
	l.unclosed = flags&groupClosing == 0
	l.stats.groups.Add(1)
	l.stats.bytes.Add(total)
	if l.g.lazy {
		for _, s := range l.lazy {
			s.lazyHard = false
		}
		l.lazy = l.lazy[:0]
	}
	for i := range l.g.records {
		p := &l.g.records[i]
		l.damages.noteRecord(&p.rec, f, p.off)
		if p.rec.kind == kindFiles {
			l.told = fileSet{oldest: p.rec.index, next: p.rec.term}
		} else if p.rec.kind == kindRemove {
			p.shard.remove()
			l.dropShard(p.shard)
			l.lazy = slices.DeleteFunc(l.lazy, func(s *shardState) bool { return s == p.shard })
		} else if err := p.shard.apply(&p.rec, f, p.off); err != nil {
			return l.fail("state", fmt.Errorf("shard %d: expected %w", p.shard.id, err))
		}
	}
	return nil
}

// put writes the group's pieces, total bytes, with zeroes behind them if the file is
// to grow by more, and returns how many bytes lie there. A volume that has no room
// for the zeroes has none of the log's to spare, which is no failure.
func (l *Log) put(f *logFile, total int64) (int64, error) {
	group := len(l.g.pieces)
	want := total
	if !l.volume.full.Load() && !l.outruns {
		want += l.g.grow(f, total)
	}
	n, err := f.file.WriteAtv(l.g.pieces, l.g.off)
	for errors.Is(err, syscall.ENOSPC) && int64(n) < total && (l.giveSpace() || l.volume.exhausted()) {
		// The file system refused to take the bytes; nothing that it took is lost.
		want = total
		n, err = f.file.WriteAtv(l.g.pieces[:group], l.g.off)
	}
	switch {
	case errors.Is(err, syscall.ENOSPC) && int64(n) >= total:
		return int64(n) / blockSize * blockSize, nil
	case err == nil && int64(n) != want:
		err = io.ErrShortWrite
	}
	if err != nil {
		return 0, l.fail(fmt.Sprintf("write of %s at %d: expected %d bytes, found %d", f.name, l.g.off, want, n), err)
	}
	return want, nil
}

// Idle is to be called when nothing was committed for a while, 100 ms at most:
// it writes the closing record that names the synced end, so that damage below
// it can be told from a torn tail. It does nothing when the end is named already.
func (l *Log) Idle() error {
	if err := l.usable(); err != nil {
		return err
	}
	if !l.unclosed {
		return nil
	}
	need := int64(groupOverhead)
	for _, s := range l.lazy {
		need += s.hardSize()
	}
	if l.active == nil || l.active.room() < need {
		if err := l.makeRoom(need, false); err != nil {
			return err
		}
	}
	l.begin(need)
	l.addLazy()
	return l.write(groupClosing)
}

// RemoveShard drops a shard and everything the log holds of it.
func (l *Log) RemoveShard(id ShardID) error {
	return l.Commit([]*Append{{Shard: id, Remove: true}})
}

// ReadPayload returns the payload of an entry, in the first bytes of a buffer
// that get lends (get must return at least n bytes). Trimmed entries stay
// readable until their file is recycled; then it is ErrTrimmed. The bytes are
// checked against the entry's CRC32C: what is wrong or unreadable is a
// *CorruptionError, and from then on among the Damaged; the buffer has what was read.
// It may be called from any goroutine.
func (l *Log) ReadPayload(id ShardID, index, term uint64, get func(n int) []byte) ([]byte, error) {
	var buf []byte
	var last *logFile
	for {
		at, err := l.find(id, index, term)
		if err != nil {
			return nil, err
		}
		if at.file == last {
			// It still leads to a file that went while it was read: trimmed.
			return nil, fmt.Errorf("shard %d, index %d: %w", id, index, ErrTrimmed)
		}
		last = at.file
		if buf == nil {
			buf = get(int(at.payLen))[:at.payLen]
		}
		if at.payLen == 0 {
			return buf, nil
		}
		off := int64(at.off) + recordHeaderLen + int64(at.descLen)
		n, err := at.file.file.ReadAt(buf, off)
		if at.file.gone.Load() {
			continue
		}
		var found string
		switch {
		case n == len(buf) && checksum(buf) == at.payCRC:
			return buf, nil
		case n == len(buf):
			found = fmt.Sprintf("%08x", checksum(buf))
		case unreadable(err):
			found = err.Error()
		default:
			return nil, fmt.Errorf("wal: read of shard %d, index %d in %s at %d: %w", id, index, at.file.name, off, err)
		}
		l.damages.note(id, index, term, at.file, int64(at.off))
		return nil, &CorruptionError{
			File: path.Join(l.dir, at.file.name), Offset: off,
			Expected: fmt.Sprintf("for shard %d, index %d payload checksum %08x", id, index, at.payCRC), Found: found,
		}
	}
}

// find returns a copy of an entry's slot.
func (l *Log) find(id ShardID, index, term uint64) (slot, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	s := l.shards[id]
	if s == nil {
		return slot{}, fmt.Errorf("shard %d, index %d: %w", id, index, ErrNotFound)
	}
	at := s.log.get(index)
	if at == nil {
		at = s.staged.get(index)
	}
	switch {
	case at == nil && index <= s.ptr.Trimmed:
		return slot{}, fmt.Errorf("shard %d, index %d: expected above %d: %w", id, index, s.ptr.Trimmed, ErrTrimmed)
	case at == nil:
		return slot{}, fmt.Errorf("shard %d, index %d: %w", id, index, ErrNotFound)
	case at.term != term:
		return slot{}, fmt.Errorf("shard %d, index %d: expected term %d, found %d: %w", id, index, term, at.term, ErrNotFound)
	}
	return *at, nil
}

// Close writes the closing record, closes the files and gives up the lock. The
// log accepts nothing afterwards.
func (l *Log) Close() error {
	if l.closed {
		return nil
	}
	err := l.changer.wait()
	if l.Err() == nil {
		err = l.Idle()
	}
	l.closed = true
	return errors.Join(err, l.closeFiles())
}

func (l *Log) closeFiles() error {
	var errs []error
	for _, f := range l.files {
		errs = append(errs, f.close())
	}
	if l.next != nil {
		errs = append(errs, l.next.close())
	}
	if l.lock != nil {
		errs = append(errs, l.lock.Close())
	}
	return errors.Join(errs...)
}
