package wal

import (
	"errors"
	"fmt"
	"path"
	"sync"
	"time"

	"thermocline/wal/vfs"
)

// fileTable is what the log has on the disk. Its rules:
//
//   - files are in the order of their use numbers and positions, and active, if there
//     is one, is the last: only it is written to.
//   - next and free hold nothing that counts. next has a name and a header already.
//   - A file leaves the table when nothing lives in it and told says that the log can
//     do without; its use number and positions are never given again.
type fileTable struct {
	fs    vfs.FS
	dir   string
	o     *Options
	mu    *sync.RWMutex // the core's
	stats *stats

	files  []*logFile // with records, oldest first
	active *logFile   // the last of files, or nil until the first write after a start
	found  *logFile   // the last one that a start found in use, or nil
	next   *logFile   // made ready to follow active, or nil
	free   []freeFile
	// filling is the size of the file that is being written ahead.
	filling int64

	told    fileSet // what the log last said of its files, durably
	leaving uint64  // files up to this use number are being done without

	nextUse   uint64
	nextStart Position
}

// freeFile is a file that may be recycled; its contents mean nothing.
type freeFile struct {
	name string
	use  uint64
	size int64
}

func (t *fileTable) liveBytes() int64 {
	var n int64
	for _, f := range t.files {
		n += f.live
	}
	return n
}

// reach is how much of the budget the files with records take, counted whole.
func (t *fileTable) reach() int64 {
	var n int64
	for _, f := range t.files {
		n += f.length
	}
	return n
}

// fileSet is what a group that is written to file in has to say.
func (t *fileTable) fileSet(in *logFile) fileSet {
	var set fileSet
	if t.next != nil {
		set.next = t.next.use
	}
	for _, f := range t.files {
		if f == in || f.off > blockSize && f.use > t.leaving {
			set.oldest = f.use
			break
		}
	}
	return set
}

// now reads the log's clock, if it has one.
func (t *fileTable) now() time.Duration {
	if t.o.Clock == nil {
		return 0
	}
	return t.o.Clock()
}

// sync makes a write to f durable, and takes the time since that began: a direct write
// waits for the disk too.
func (t *fileTable) sync(f *logFile, began time.Duration) error {
	err := f.file.Sync()
	if t.o.Clock != nil {
		t.stats.observeSync(t.o.Clock() - began)
	}
	return err
}

// tight tells whether another rotation would exceed the budget, and there is a
// file to be emptied.
func (t *fileTable) tight() bool {
	return t.reach()+t.o.FileBytes > t.o.MaxBytes && len(t.files) > 1
}

// enter makes f the active file.
func (t *fileTable) enter(f *logFile) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.files = append(t.files, f)
	t.active, t.next = f, nil
	t.stats.files.Add(1)
}

// claim takes a free file, or makes one, for the log's next one, with room for a
// group of need bytes. It still has the name that is returned beside it.
func (t *fileTable) claim(need int64) (f *logFile, from string, err error) {
	length := max(t.o.FileBytes, fileFor(need))
	free := freeFile{name: freeName(t.nextUse)}
	open := t.fs.Create
	if n := len(t.free); n > 0 && length == t.o.FileBytes {
		free, open = t.free[n-1], t.fs.Open
		t.mu.Lock()
		t.free = t.free[:n-1]
		t.mu.Unlock()
		t.stats.recycled.Add(1)
	}
	file, err := open(path.Join(t.dir, free.name))
	if err != nil {
		return nil, "", err
	}
	f = &logFile{
		name: liveName(t.nextUse), file: file, use: t.nextUse, start: t.nextStart,
		length: length, size: max(free.size, blockSize), off: blockSize,
	}
	t.nextUse++
	t.nextStart += Position(length)
	return f, free.name, nil
}

// publish gives a claimed file its header, perhaps its first group, and its name.
// The steps are such that a crash between any two leaves either a free file, which
// means nothing, or a complete file of the log:
//
//	write header and group into free-N, fdatasync, rename to wal-M, sync the directory
//
// Without a group the first one's place is cleared: a start that ended before the
// rename may have left one there, under the use number and position that are given
// again now.
func (t *fileTable) publish(f *logFile, from string, group [][]byte) error {
	if len(group) == 0 {
		group = [][]byte{zeroes[:]}
	}
	h := fileHeader{version: formatVersion, use: f.use, start: f.start, length: f.length}
	head, began := h.block(), t.now()
	_, err := f.file.WriteAtv(append([][]byte{head}, group...), 0)
	if err == nil {
		err = t.sync(f, began)
	}
	if err == nil {
		err = t.fs.Rename(path.Join(t.dir, from), path.Join(t.dir, f.name))
	}
	if err == nil {
		err = t.fs.SyncDir(t.dir)
	}
	if err != nil {
		return fmt.Errorf("%s from %s: %w", f.name, from, err)
	}
	f.outline.open(t.fs.Create(path.Join(t.dir, outlineName(f.use))))
	f.outline.add(head[:fileHeaderLen])
	return nil
}

// giveSpace removes the free files, for a volume that is full, and tells whether
// there was one.
func (t *fileTable) giveSpace() bool {
	given := false
	for _, f := range t.free {
		given = t.fs.Remove(path.Join(t.dir, f.name)) == nil || given
	}
	t.mu.Lock()
	t.free = nil
	t.mu.Unlock()
	return given
}

// dropFree removes free files that the budget has no room for, and those of
// another size than new files have.
func (t *fileTable) dropFree() error {
	for i := len(t.free) - 1; i >= 0; i-- {
		f := t.free[i]
		kept := int64(len(t.free)) * t.o.FileBytes
		if t.next != nil {
			kept += t.next.length
		}
		if f.size <= t.o.FileBytes && t.reach()+kept <= t.o.MaxBytes {
			continue
		}
		if err := t.fs.Remove(path.Join(t.dir, f.name)); err != nil {
			return fmt.Errorf("remove of %s: %w", f.name, err)
		}
		t.mu.Lock()
		t.free = append(t.free[:i], t.free[i+1:]...)
		t.mu.Unlock()
	}
	return nil
}

// lateRoom is how much room is left in the active file when a new one is made to
// follow it, if there is no free one: later when one is being written ahead.
func (t *fileTable) lateRoom() int64 {
	if t.filling > 0 {
		return t.active.length / 8
	}
	return t.active.length / 2
}

// freeName takes the name of a file of the log from f, durably.
func (t *fileTable) freeName(f *logFile) error {
	if err := removeIfThere(t.fs, path.Join(t.dir, outlineName(f.use))); err != nil {
		return fmt.Errorf("outline of %s: %w", f.name, err)
	}
	if err := t.fs.Rename(path.Join(t.dir, f.name), path.Join(t.dir, freeName(f.use))); err != nil {
		return fmt.Errorf("rename of %s: %w", f.name, err)
	}
	if err := t.fs.SyncDir(t.dir); err != nil {
		return fmt.Errorf("sync of the directory: %w", err)
	}
	return nil
}

func (t *fileTable) closeFiles() error {
	var errs []error
	for _, f := range t.files {
		errs = append(errs, f.close())
	}
	if t.next != nil {
		errs = append(errs, t.next.close())
	}
	return errors.Join(errs...)
}
