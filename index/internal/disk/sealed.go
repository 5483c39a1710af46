package disk

import (
	"context"
	"errors"
	"slices"
	"syscall"

	"thermocline/tiering/format"
	"thermocline/wal/vfs"
)

// sealedOpenMax bounds the descriptors that responses hold.
const sealedOpenMax = 128

var errGone = errors.New("the page cache has given the bytes up, and the cache on the disk has no sound copy")

// Sealed is the open file of a whole segment that this process has written, and that nobody has changed since.
// So what the page cache has of it are the bytes that were checked then.
type Sealed struct {
	file  vfs.PageCached
	key   string
	cache *Cache
	of    *file
	// holders share it, since a response has many partitions in the same file. The cache's mutex guards it.
	holders int
}

// HasSealed tells without I/O whether OpenSealed may succeed.
func (c *Cache) HasSealed(key string) bool { return c.stamped(key) != nil }

func (c *Cache) stamped(key string) *file {
	segment, err := format.ParseName(key)
	if err != nil {
		return nil
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	files := c.files.bySegment[segment]
	if i := slices.IndexFunc(files, func(f *file) bool { return f.complete && f.stamp != vfs.Stamp{} }); i >= 0 {
		return files[i]
	}
	return nil
}

// InTime runs work that uses the disk. It returns false if that has had no turn, or was left behind. undo runs after the latter.
func (c *Cache) InTime(work, undo func()) bool {
	if c.late.Load() > 0 {
		return false
	}

	done, _ := c.inTime(func([]byte) bool {
		work()
		return true
	}, undo)
	return done
}

// OpenSealed returns nil if the cache has no such file of a segment, or too many are open. It is
// for the work of InTime. It reports no error: the checked read that follows meets that again.
func (c *Cache) OpenSealed(key string) *Sealed {
	f := c.stamped(key)
	if f == nil {
		return nil
	}

	if s := c.holdOpened(f); s != nil {
		if stampOf(s.file) == f.stamp {
			return s
		}
		s.Release()
		return nil
	}

	if c.sealedOpen.Add(1) <= sealedOpenMax {
		if file := c.openUnchanged(f); file != nil {
			return c.share(&Sealed{file: file, key: key, cache: c, of: f, holders: 1})
		}
	}

	c.sealedOpen.Add(-1)
	return nil
}

func (c *Cache) holdOpened(f *file) *Sealed {
	c.mu.Lock()
	defer c.mu.Unlock()

	if f.opened != nil {
		f.opened.holders++
	}
	return f.opened
}

func (c *Cache) share(s *Sealed) *Sealed {
	c.mu.Lock()
	defer c.mu.Unlock()

	s.of.opened = s
	return s
}

func (c *Cache) openUnchanged(f *file) vfs.PageCached {
	opened, err := c.o.FS.Open(c.path(f.name))
	if err != nil {
		return nil
	}

	if stampOf(opened) != f.stamp {
		_ = opened.Close() // Nothing was written to it.
		return nil
	}
	return opened.(vfs.PageCached)
}

// stampOf returns the zero stamp for a file that has none.
func stampOf(f vfs.File) (stamp vfs.Stamp) {
	if cached, ok := f.(vfs.PageCached); ok {
		stamp, _ = cached.Stamp()
	}
	return stamp
}

// Key names the segment.
func (s *Sealed) Key() string { return s.key }

// Resident tells whether the page cache has a range. Only then may that be peeked at or sent by the
// descriptor, and only at once: anything else would bring unchecked pages from the disk.
func (s *Sealed) Resident(at, n int64) bool {
	return s.file.Resident(at, n) && !s.of.failed.Load()
}

// Peek fills p from a range that is resident.
func (s *Sealed) Peek(p []byte, at int64) bool { return readFull(s.file, p, at) == nil }

// SyscallConn implements syscall.Conn.
func (s *Sealed) SyscallConn() (syscall.RawConn, error) {
	if file, ok := s.file.(syscall.Conn); ok {
		return file.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}

// ReadAt implements io.ReaderAt. What the page cache has given up is read from the disk, and checked.
func (s *Sealed) ReadAt(p []byte, at int64) (int, error) {
	if s.Resident(at, int64(len(p))) {
		return s.file.ReadAt(p, at)
	}

	own := make([]byte, len(p)) // A read that is late keeps its buffer.
	if from, to, _ := s.cache.Read(s.key, at, own); from < to {
		return 0, errGone
	}
	return copy(p, own), nil
}

// Release has the file closed after its last holder, and does not wait for that. It may be called on nil.
func (s *Sealed) Release() {
	if s == nil {
		return
	}

	s.cache.mu.Lock()
	defer s.cache.mu.Unlock()

	if s.holders--; s.holders > 0 {
		return
	}
	if s.of.opened == s {
		s.of.opened = nil
	}
	s.cache.released <- s.file
}

// closeReleased closes files until ctx ends. The last close of one that was removed frees its blocks, and waits for the disk.
func (c *Cache) closeReleased(ctx context.Context) {
	for ctx.Err() == nil || len(c.released) > 0 {
		select {
		case f := <-c.released:
			_ = f.Close() // Nothing was written to it.
			c.sealedOpen.Add(-1)
		case <-ctx.Done():
		}
	}
}

// NoteSent counts bytes that a response has taken from Sealed files.
func (c *Cache) NoteSent(bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stats.Read += bytes
	c.stats.Sent += bytes
}
