package wal

import (
	"fmt"
	"slices"
)

// Usage is how full the log is.
type Usage struct {
	// Used counts the bytes that the log still needs: untrimmed entries, newest
	// hard states and snapshot pointers. What is dead can be recycled at once, so
	// this is what intake of client data is gated by, against Max.
	Used int64
	// Max is what Used may come to: the budget without its reserves.
	Max int64
	// Disk is what all log files take on the disk now, and Budget what they may
	// (Options.MaxBytes; exceeded by one file at most, and for a moment).
	Disk, Budget int64
	// VolumeFull says that intake of client data is to stop whatever Used is: see
	// Options.Headroom.
	VolumeFull bool
}

// Usage may be called from any goroutine.
func (l *Log) Usage() Usage {
	l.mu.RLock()
	defer l.mu.RUnlock()
	u := Usage{Used: l.liveBytes(), Max: l.o.MaxBytes - l.o.reserve(), Budget: l.o.MaxBytes, Disk: l.filling, VolumeFull: l.volume.full.Load()}
	for _, f := range l.files {
		u.Disk += f.size
	}
	for _, f := range l.free {
		u.Disk += f.size
	}
	if l.next != nil {
		u.Disk += l.next.size
	}
	return u
}

// End is the synced end of the log.
func (l *Log) End() Position {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.end
}

// OldestLive is the position of a shard's oldest untrimmed entry; ok is false
// when it has none. A shard for which End minus it exceeds half of the budget is
// to be sealed, or recycling has to carry its entries along again and again.
func (l *Log) OldestLive(id ShardID) (pos Position, ok bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	s := l.shards[id]
	if s == nil || s.log.empty() {
		return 0, false
	}
	at := s.log.get(max(s.log.first, s.ptr.Trimmed+1))
	if at == nil {
		return 0, false
	}
	return at.file.start + Position(at.off), true
}

// makeRoom opens a new active file for a group of need bytes, and empties the
// oldest ones until another rotation fits into the budget.
func (l *Log) makeRoom(need int64, data bool) error {
	if data && l.vain > 0 && l.liveBytes() > l.vain-l.o.FileBytes/4 {
		return l.noRoom(need)
	}
	// What lives in an emptied file goes into the active one, which may fill up,
	// and so on round the log. After one round nothing more is to be gained.
	rotated := false
	for tries := len(l.files) + 2; tries > 0; {
		switch {
		case l.active != nil && l.tight():
			if err := l.emptyWhole(); err != nil {
				return err
			}
			tries--
		case l.active != nil && l.active.room() >= need:
			l.vain = 0
			return l.dropEmpty()
		case rotated:
			// Recycling has written into the file that was opened for the group, and would do
			// so with each further one. This time the group comes first.
			l.vain = 0
			return l.rotate(need)
		default:
			if err := l.rotate(need); err != nil {
				return err
			}
			rotated = true
		}
	}
	if l.active.room() >= need {
		return nil
	}
	if data {
		// To try again is to rewrite the whole log again: first something must die.
		l.vain = l.liveBytes()
		return l.noRoom(need)
	}
	return l.rotate(need)
}

func (l *Log) noRoom(need int64) error {
	return fmt.Errorf("no room for a group of %d bytes with %d of %d bytes live: %w", need, l.liveBytes(), l.o.MaxBytes, ErrFull)
}

// emptyWhole empties the oldest file at once.
func (l *Log) emptyWhole() error {
	files := len(l.files)
	if err := l.changer.wait(); err != nil || len(l.files) < files {
		return err // it went meanwhile
	}
	for {
		if done, err := l.emptyOldest(copyStep); done || err != nil {
			return err
		}
		if l.retirable() {
			return l.retire(0)
		}
		if len(l.emptying.todo) == 0 {
			// Nobody else is going to say that the log can do without the file.
			if l.active.room() < groupOverhead {
				if err := l.rotate(groupOverhead); err != nil {
					return err
				}
			}
			if err := l.writeFiles(l.active); err != nil {
				return err
			}
		}
	}
}

// rotate makes the next file the active one: the one that was made ready, unless it
// is too short, or one that is made now. The file before has to name it first.
func (l *Log) rotate(need int64) error {
	if err := l.changer.wait(); err != nil {
		return err
	}
	if l.next != nil && l.next.length < fileFor(need) {
		l.enter(l.next) // for a group that names the one after it, and nothing else
	}
	if l.next == nil {
		f, from, err := l.claim(need)
		if err != nil {
			return l.fail("new file", err)
		}
		if err := l.publish(f, from, nil); err != nil {
			return l.fail("new file", withClose(err, f.file))
		}
		l.mu.Lock()
		l.next = f
		l.mu.Unlock()
	}
	last := l.active
	if last == nil {
		last = l.found
	}
	if last != nil && l.told.next != l.next.use {
		if err := l.writeFiles(last); err != nil {
			return err
		}
	}
	l.enter(l.next)
	return nil
}

// fileFor is how long a file has to be for a group of need bytes.
func fileFor(need int64) int64 { return blockSize + roundUp(need) + blockSize }

// dropEmpty retires files before the active one that have no group: the life before
// this one made them ready and wrote nothing. Else a broker that is started again and
// again would use up the budget. An older file may name them until the active one has
// told the log's files.
func (l *Log) dropEmpty() error {
	if l.active == nil || l.active.off == blockSize {
		return nil
	}
	empty := func(f *logFile) bool { return f != l.active && f.off == blockSize }
	if !slices.ContainsFunc(l.files, empty) {
		return nil
	}
	err := l.changer.wait()
	for i := slices.IndexFunc(l.files, empty); i >= 0 && err == nil; i = slices.IndexFunc(l.files, empty) {
		err = l.retire(i)
	}
	return err
}

// retire takes file i, with nothing live in it, out of the log: the oldest, or
// one without groups. It is marked as gone before anything can be written to it
// again.
func (l *Log) retire(i int) error {
	if err := l.freeName(l.files[i]); err != nil {
		return l.fail("recycling", err)
	}
	return l.retired(i)
}

// retired takes file i, which has its free name, out of the state.
func (l *Log) retired(i int) error {
	f := l.files[i]
	l.mu.Lock()
	if l.emptying.file == f {
		l.emptying.file = nil
	}
	f.gone.Store(true)
	for _, s := range l.order {
		s.forget()
	}
	l.files = append(l.files[:i], l.files[i+1:]...)
	l.free = append(l.free, freeFile{name: freeName(f.use), use: f.use, size: f.size})
	l.mu.Unlock()
	if err := f.close(); err != nil {
		return l.fail("close of "+f.name, err)
	}
	if err := l.dropFree(); err != nil {
		return l.fail("recycling", err)
	}
	return nil
}
