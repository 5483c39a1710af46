package disk

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"thermocline/tiering/format"
	"thermocline/wal/sleep"
)

const (
	// readsMax bounds the reads of consumers that the disk has at the same time.
	readsMax = 4
	// readWithin is how long a read waits for its turn, and then for the disk.
	readWithin = 2 * time.Second

	// The background reader takes checkBytes at a time and then pauses, which makes 4 MiB/s.
	checkBytes = 512 << 10
	checkPause = 125 * time.Millisecond
)

// ErrLate means that a read was left behind. It may still write to its buffer, which nobody may use again.
var ErrLate = errors.New("the disk has not responded in time")

// Read fills the beginning and the end of p with a segment's bytes from at on, as far as files have
// them. It returns the rest, p[from:to], which is left to the store. Its only error is ErrLate.
func (c *Cache) Read(key string, at int64, p []byte) (from, to int, err error) {
	segment, err := format.ParseName(key)
	if err != nil || c.late.Load() > 0 {
		return 0, len(p), nil
	}

	c.mu.Lock()
	parts, restFrom, restTo := c.files.plan(segment, at, at+int64(len(p)))
	c.mu.Unlock()
	if len(parts) == 0 {
		return 0, len(p), nil
	}

	sound, err := c.inTime(func(buf []byte) bool {
		for _, x := range parts {
			if !c.readFile(x.file, x.from, p[x.from-at:x.to-at], buf) {
				return false
			}
		}
		return true
	}, func() {})
	if !sound {
		return 0, len(p), err
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	for _, x := range parts {
		c.files.noteRead(x.file)
		c.stats.Read += x.to - x.from
	}
	return int(restFrom - at), int(restTo - at), nil
}

// inTime runs a read on a goroutine of its own, since nothing can interrupt a disk that hangs.
// It returns what the read does, or false if that has had no turn or is late. undo runs after one that was late.
func (c *Cache) inTime(read func(buf []byte) bool, undo func()) (bool, error) {
	timer := time.NewTimer(readWithin)
	defer timer.Stop()

	var buf []byte
	select {
	case buf = <-c.buffers:
	case <-timer.C:
		return false, nil
	}

	result := make(chan bool)
	left := make(chan struct{})
	c.work.Go(func() {
		sound := read(buf)
		c.buffers <- buf

		select {
		case result <- sound:
		case <-left:
			undo()
			c.late.Add(-1)
		}
	})

	timer.Reset(readWithin)
	select {
	case sound := <-result:
		return sound, nil
	case <-timer.C:
	}

	c.late.Add(1)
	close(left)
	c.fail("reading the cold cache takes too long: the store is read until the disk responds", ErrLate)
	return false, ErrLate
}

// readFile fills p with checked bytes, or drops the file and returns false.
func (c *Cache) readFile(f *file, at int64, p, buf []byte) bool {
	opened, err := c.o.FS.Open(c.path(f.name))
	if err == nil {
		if err = f.read(opened, at, p, buf); err != nil {
			f.failed.Store(true)
		}
		err = errors.Join(err, opened.Close())
	}
	if err == nil {
		return true
	}

	c.mu.Lock()
	inUse := c.files.drop(f)
	damaged := errors.Is(err, errDamaged) || errors.Is(err, fs.ErrNotExist)
	if inUse && damaged {
		c.stats.Damaged++
	} else if inUse {
		c.stats.Failures++
	}
	c.mu.Unlock()

	// A file that was evicted during the read is no news.
	if inUse {
		c.wakeOwner()
		c.warn("reading a file of the cold cache failed: it is removed, and the store is read instead", fmt.Errorf("%s: %w", f.name, err))
	}
	return false
}

// checkFiles reads all files, with a lease between two passes, until ctx ends.
func (c *Cache) checkFiles(ctx context.Context) {
	data, buf := make([]byte, checkBytes), make([]byte, readBytes)
	for {
		c.mu.Lock()
		files := c.files.all()
		c.mu.Unlock()

		for _, f := range files {
			c.checkFile(ctx, f, data, buf)
		}
		if !sleep.For(ctx, c.o.Lease) {
			return
		}
	}
}

func (c *Cache) checkFile(ctx context.Context, f *file, data, buf []byte) {
	for at := f.at; at < f.end() && c.readable(f); at += checkBytes {
		if !sleep.For(ctx, checkPause) {
			return
		}
		c.readFile(f, at, data[:min(checkBytes, f.end()-at)], buf)
	}
}

func (c *Cache) readable(f *file) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return f.complete && f.place != nil
}
