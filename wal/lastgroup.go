package wal

// tail is the last group that recovery has read. It is the only one that may not be
// on the disk: each other one is named by what was written after its sync. To sync
// its file again proves nothing, since what a failed sync has left is not tried
// again. So the group is written anew, into a new file, before anything of it is
// handed out. That holds for one that only tells the log's files too: a file that the
// group before it names may be gone since. A closing record without anything in it
// stays where it is until something is written over it.
type tail struct {
	in   *scanner
	file *logFile
	off  int64
}

// move writes the group anew. The new file gets its name only with the group in it,
// so that there is always one place where it counts: the group names the end of the
// one before it, and recovery reads the old file no further.
func (t *tail) move(l *core) error {
	h, group, d, err := t.in.salvaged(t.off, false)
	if err != nil {
		return err
	}
	if d != nil { // it was good a moment ago
		return l.damaged(t.file.name, d)
	}
	var from []int64 // where its records were
	size, meta := int64(0), int64(0)
	err = eachRecord(group, t.off, func(r *record, _ []byte, at int64) error {
		if r.kind != kindFiles {
			from = append(from, at)
			size += r.size()
			meta += metaSize(len(r.desc), int(r.payloadLen))
		}
		return nil
	})
	if err != nil {
		return err
	}
	l.end, t.file.off, l.told = h.synced, t.off, fileSet{}
	if h.records == 0 {
		return nil // nothing rests on it
	}
	to, source, err := l.claim(groupOverhead + size)
	if err != nil {
		return err
	}
	l.enter(to)
	l.begin(meta)
	first := len(l.g.records)
	err = t.in.records(group, t.off, func(r *record, payload []byte, _ int64) error {
		if r.kind != kindFiles {
			l.g.add(nil, *r, payload)
		}
		return nil
	})
	if err != nil {
		return err
	}
	l.g.finish(0, h.synced)
	if err := l.publish(to, source, l.g.pieces); err != nil {
		return err
	}
	to.outline.add(l.g.heads)
	for i, p := range l.g.records[first:] {
		l.damages.noteRecord(&p.rec, to, p.off)
		if s := l.shards[p.rec.shard]; s != nil {
			s.relocate(&p.rec, t.file, from[i], to, p.off)
		}
	}
	end := blockSize + l.g.size
	l.g.release()
	// Where the group was, the old file names the new one: it is read if that is
	// missing, and only then.
	l.next = to
	err = l.writeFiles(t.file)
	l.next = nil
	t.file.off, to.off = t.off, l.nextOffset(end)
	to.size = max(to.size, roundUp(end))
	l.end, l.told, l.unclosed = to.start+Position(end), l.fileSet(to), true
	return err
}

// relocate notes that a record of the last group lies elsewhere now, if it is what
// counts.
func (s *shardState) relocate(r *record, was *logFile, wasOff int64, is *logFile, off int64) {
	size := r.size()
	switch r.kind {
	case kindEntry:
		at := s.log.get(r.index)
		if at == nil || at.file != was || int64(at.off) != wasOff {
			return
		}
		at.file, at.off = is, uint32(off)
		if r.index <= s.ptr.Trimmed {
			return
		}
	case kindHard:
		if s.hardFile != was {
			return
		}
		s.hardFile = is
	case kindPointer:
		if s.ptrFile != was {
			return
		}
		s.ptrFile, size = is, s.ptrSize()
	}
	was.live -= size
	is.live += size
}
