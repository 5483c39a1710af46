package wal

import (
	"bytes"
	"fmt"
	"path"
	"slices"
	"strings"

	"thermocline/wal/vfs"
)

// recovery is a log while Open reads it. Its rules:
//
//   - Files are read in the order of their use numbers, groups in the order of their
//     positions, and each record changes the state as it did when it was written.
//   - Nothing is written before all has been read and found whole.
//   - What is handed out is durable: last, the one group that may not be, is written
//     anew first.
type recovery struct {
	*core
	last       tail
	uses       []uint64   // of files
	scanners   []*scanner // beside files
	unused     []freeFile
	unoutlined map[*logFile]bool // whose outline lacks something
	recovered  map[ShardID]*RecoveredShard
}

func newRecovery(fs vfs.FS, dir string, o Options) *recovery {
	return &recovery{core: newCore(fs, dir, o), unoutlined: map[*logFile]bool{}}
}

// read reads the files in order, and among them those that are gone.
func (l *recovery) read(gone []uint64) error {
	live, free, err := listFiles(l.fs, l.dir)
	if err != nil {
		return err
	}
	l.unused, l.uses = free, append(live, gone...)
	slices.Sort(l.uses)
	for _, use := range l.uses {
		s, err := l.openFile(use)
		if err != nil {
			return err
		}
		l.nextUse = max(l.nextUse, use+1)
		l.nextStart = s.head.start + Position(s.head.length)
	}
	if err := l.checkOrder(l.scanners); err != nil {
		return err
	}
	for i, s := range l.scanners {
		f, next := l.files[i], nextNamed(l.scanners[i+1:])
		heads := s.load()
		s.outline = parseOutline(heads, s.use, s.start)
		l.unoutlined[f] = !bytes.HasPrefix(heads, s.head.block()[:fileHeaderLen])
		err := l.recoverFile(s, f, next)
		if err == nil && next == nil {
			err = l.checkEnd(s, f)
		}
		if err != nil {
			return err
		}
		s.outline = nil
	}
	return nil
}

// checkWhole sees that no file and no entry is missing, and notes what Open returns.
func (l *recovery) checkWhole() (err error) {
	if err := l.checkFiles(); err != nil {
		return err
	}
	l.recovered, err = l.handOver()
	return err
}

// checkEnd sees that the groups of a file whose end no later one names do not just seem
// to end: an outline may lack the last ones.
func (l *recovery) checkEnd(s *scanner, f *logFile) error {
	if s.readErr != nil && s.unreadable >= f.off {
		return s.readErr
	}
	if s.unanchored {
		return l.damaged(s.name, &damage{expected: "a file header or a group", found: "neither"})
	}
	return nil
}

// openFile opens a live file and reads its header, which was durable before the
// file got its name.
func (l *recovery) openFile(use uint64) (*scanner, error) {
	name := liveName(use)
	file, err := openOrEmpty(l.fs, path.Join(l.dir, name))
	if err != nil {
		return nil, fmt.Errorf("wal: open: %w", err)
	}
	f := &logFile{name: name, file: file, use: use}
	l.files = append(l.files, f)
	s, d, err := openScanner(l.fs, l.dir, file, name)
	if err != nil {
		return nil, err
	}
	l.scanners = append(l.scanners, s)
	if d != nil {
		return nil, l.damaged(name, d)
	}
	s.use, s.start = use, s.head.start
	f.start, f.length, f.size, f.off = s.head.start, s.head.length, s.size, blockSize
	s.use, s.start = l.checkBase(f)
	if d, err = s.begin(); err != nil {
		return nil, err
	}
	if d != nil {
		return nil, l.damaged(name, d)
	}
	return s, nil
}

// nextNamed is the first file that names a synced end, or nil.
func nextNamed(later []*scanner) *scanner {
	for _, s := range later {
		if s.named {
			return s
		}
	}
	return nil
}

// damaged turns damage into the error for it.
func (t *fileTable) damaged(name string, d *damage) error {
	if d.expected == versionExpected {
		return fmt.Errorf("%s at offset %d: expected %s, found %s: %w", name, d.off, d.expected, d.found, ErrVersion)
	}
	return &CorruptionError{File: path.Join(t.dir, name), Offset: d.off, Expected: d.expected, Found: d.found}
}

// checkOrder sees that positions grow from file to file. A gap is no error: a
// file without groups may have been retired. One with groups that is missing
// shows by the synced end that the next header names.
func (l *recovery) checkOrder(scanners []*scanner) error {
	for i := 1; i < len(scanners); i++ {
		was, is := &scanners[i-1].head, &scanners[i].head
		if least := was.start + Position(was.length); is.start < least {
			return l.damaged(scanners[i].name, &damage{expected: fmt.Sprintf("a start position from %d", least), found: fmt.Sprint(is.start)})
		}
	}
	return nil
}

// recoverFile reads one file's groups. The next file with groups names the end of
// what was synced in this one; without a next one only later groups do.
func (l *recovery) recoverFile(s *scanner, f *logFile, next *scanner) error {
	if !s.named {
		return nil // no groups
	}
	if l.end == 0 {
		l.end = s.synced
	}
	l.found = f
	off := int64(blockSize)
	for {
		if next != nil && l.end == next.synced {
			l.last = tail{} // it was synced before the next file was written
			return nil
		}
		h, group, d, err := s.salvaged(off, next != nil)
		if err != nil {
			return err
		}
		if d == nil && h.synced != l.end {
			d = &damage{off: off, expected: fmt.Sprintf("synced end %d", l.end), found: fmt.Sprint(h.synced)}
			return l.damaged(s.name, d)
		}
		if d != nil {
			return l.stopAt(s, off, d, next)
		}
		if err := s.records(group, off, func(r *record, _ []byte, at int64) error { return l.recoverRecord(r, f, at) }); err != nil {
			return err
		}
		if !s.outline.has(off, h) {
			l.unoutlined[f] = true
		}
		l.last = tail{in: s, file: f, off: off}
		l.end = s.start + Position(off) + Position(h.length)
		l.unclosed = h.flags&groupClosing == 0
		off = l.nextOffset(off + int64(h.length))
		f.off = off
	}
}

// recoverRecord takes one record into the state.
func (l *recovery) recoverRecord(r *record, f *logFile, off int64) error {
	if r.kind == kindFiles {
		l.told = fileSet{oldest: r.index, next: r.term}
		return nil
	}
	s := l.shards[r.shard]
	if r.kind == kindRemove {
		if s != nil {
			s.remove()
			l.dropShard(s)
		}
		return nil
	}
	if s == nil {
		s = newShardState(r.shard, true)
		l.addShard(s)
	}
	l.damages.noteRecord(r, f, off)
	if err := s.apply(r, f, off); err != nil {
		return &CorruptionError{
			File: path.Join(l.dir, f.name), Offset: off,
			Expected: fmt.Sprintf("for shard %d %v", r.shard, err), Found: fmt.Sprintf("%v at index %d, term %d", r.kind, r.index, r.term),
		}
	}
	return nil
}

// stopAt decides what it means that no good group stands at off: the end of the
// log, a torn tail, or damage to what was synced.
func (l *recovery) stopAt(s *scanner, off int64, d *damage, next *scanner) error {
	if d.expected == versionExpected {
		return l.damaged(s.name, d)
	}
	if next != nil {
		d.expected = fmt.Sprintf("%s below the synced end %d that %s names", d.expected, next.synced, next.name)
		return l.damaged(s.name, d)
	}
	if d.outlined {
		d.expected += " in a group that the outline names as synced"
		return l.damaged(s.name, d)
	}
	at, h, ok, err := s.findHeader(off, l.nextOffset(1))
	if err != nil {
		return err
	}
	if ok {
		d.expected = fmt.Sprintf("%s below the synced end %d that the group at %d names", d.expected, h.synced, at)
		return l.damaged(s.name, d)
	}
	if d.header {
		l.o.Logger.Warn("wal: truncated a torn write at the end of the log", "file", s.name, "offset", off, "expected", d.expected, "found", d.found)
	}
	return nil
}

// takeFree notes the free files. Their numbers count: one may have been on its
// way to become a file of the log.
func (l *recovery) takeFree(free []freeFile) error {
	for _, f := range free {
		l.nextUse = max(l.nextUse, f.use+1)
		file, err := l.fs.Open(path.Join(l.dir, f.name))
		if err != nil {
			return fmt.Errorf("wal: open: %w", err)
		}
		f.size, err = file.Size()
		if err = withClose(err, file); err != nil {
			return fmt.Errorf("wal: %s: %w", f.name, err)
		}
		l.free = append(l.free, f)
	}
	return l.dropFree()
}

// settle takes the free files over, and writes anew what had damaged headers.
func (l *recovery) settle() error {
	if l.o.Headroom > 0 && !l.volume.recall() { // a start needs room too
		if err := removeIfThere(l.fs, path.Join(l.dir, ballastName)); err != nil {
			return fmt.Errorf("wal: %w", err)
		}
	}
	if err := l.takeFree(l.unused); err != nil {
		return err
	}
	for i, s := range l.scanners {
		if err := l.renew(s, l.files[i]); err != nil {
			return err
		}
	}
	return nil
}

// makeDurable makes durable what recovery read: after kill -9 or a failed sync the last
// group and the last rename may be in a cache only, and whoever gets the
// recovered entries will count them as stored.
func (l *recovery) makeDurable() error {
	if err := l.fs.SyncDir(l.dir); err != nil {
		return fmt.Errorf("wal: sync of the directory: %w", err)
	}
	if l.last.file == nil {
		return nil
	}
	if err := l.last.move(l.core); err != nil {
		return fmt.Errorf("wal: the last group of %s could not be written again: %w%s", l.last.file.name, err, remedy(err))
	}
	return nil
}

// handOver checks that nothing is missing in any shard and builds what Open
// returns.
func (l *recovery) handOver() (map[ShardID]*RecoveredShard, error) {
	out := make(map[ShardID]*RecoveredShard, len(l.order))
	for _, s := range l.order {
		s.staged.cutFrom(0, 0)
		s.log.dropFront(s.log.countTo(s.ptr.Trimmed))
		if err := s.complete(); err != nil {
			return nil, &CorruptionError{File: l.dir, Expected: fmt.Sprintf("for shard %d %s", s.id, err.expected), Found: err.found}
		}
		r := &RecoveredShard{Hard: s.hard, Snapshot: s.ptr}
		r.Hard.Commit = max(r.Hard.Commit, s.ptr.Index)
		for i := range s.log.slots {
			at := &s.log.slots[i]
			r.Entries = append(r.Entries, EntryMeta{
				Index: s.log.first + uint64(i), Term: at.term, Type: at.typ,
				Descriptor: s.log.descs[i], PayloadLen: at.payLen, PayloadCRC: at.payCRC,
			})
		}
		s.log.descs, s.staged.descs = nil, nil
		out[s.id] = r
	}
	return out, nil
}

// complete sees that the entries reach without a hole from the trim point to the
// snapshot and to the commit index.
func (s *shardState) complete() *damage {
	for i := range s.log.slots {
		if s.log.slots[i].file == nil {
			return &damage{expected: fmt.Sprintf("entry %d", s.log.first+uint64(i)), found: "none"}
		}
	}
	if s.ptrFile != nil {
		if !s.log.empty() && s.log.first != s.ptr.Trimmed+1 {
			return &damage{expected: fmt.Sprintf("entries from %d", s.ptr.Trimmed+1), found: fmt.Sprint(s.log.first)}
		}
		if s.log.empty() && s.ptr.Trimmed < s.ptr.Index || !s.log.empty() && s.log.last() < s.ptr.Index {
			return &damage{expected: fmt.Sprintf("entries up to the snapshot's %d", s.ptr.Index), found: fmt.Sprintf("%d entries", len(s.log.slots))}
		}
	}
	if last := s.lastIndex(); last > 0 && s.hard.Commit > last {
		return &damage{expected: fmt.Sprintf("entries up to the commit index %d", s.hard.Commit), found: fmt.Sprint(last)}
	}
	return nil
}

// removeStale removes unfinished files, snapshots that no shard's pointer names, and the
// outlines of retired files.
func (l *recovery) removeStale() error {
	named := map[string]bool{}
	for _, f := range l.files {
		named[outlineName(f.use)] = true
	}
	for _, s := range l.order {
		if s.ptr.File != "" {
			named[s.ptr.File] = true
		}
	}
	names, err := l.fs.List(l.dir)
	if err != nil {
		return fmt.Errorf("wal: list: %w", err)
	}
	for _, n := range names {
		ext := path.Ext(strings.TrimSuffix(n, tempSuffix))
		if ext != SnapshotSuffix && ext != outlineSuffix && !strings.HasSuffix(n, logSuffix+tempSuffix) || named[n] {
			continue
		}
		if err := l.fs.Remove(path.Join(l.dir, n)); err != nil {
			return fmt.Errorf("wal: remove a stale file: %w", err)
		}
	}
	return nil
}
