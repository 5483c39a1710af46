package vfs

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
)

// A Stamp differs after every change to a file, and for another file of the same name.
type Stamp struct {
	inode         uint64
	size, changed int64
}

// PageCached is a File that can use the system's page cache on purpose. The operating system's files are, on Linux.
type PageCached interface {
	File
	// WriteThrough leaves p in the page cache, and returns when the device has taken it. So no
	// sync of another file finds a backlog of these pages. They are not durable before Sync.
	WriteThrough(p []byte, off int64) error
	// Resident tells whether the page cache has all of n bytes from off on.
	Resident(off, n int64) bool
	Stamp() (Stamp, error)
}

// KeepInPageCache locks a directory's files in the page cache until release, which may be called twice and after an error.
// A kernel may give up any other page at any time, and some do so within a second of its write.
// So a test needs this if it expects responses from the page cache.
func KeepInPageCache(dir string) (release func(), _ error) {
	var unlocks []func()
	release = sync.OnceFunc(func() {
		for _, unlock := range unlocks {
			unlock()
		}
	})

	entries, err := os.ReadDir(dir)
	if err != nil {
		return release, err
	}

	for _, entry := range entries {
		f, err := os.Open(filepath.Join(dir, entry.Name()))
		if err != nil {
			return release, err
		}

		unlock, err := LockInPageCache(f)
		unlocks = append(unlocks, unlock)
		if err := errors.Join(err, f.Close()); err != nil {
			return release, fmt.Errorf("locking %s in the page cache failed, so it may leave that: see `ulimit -l`: %w", f.Name(), err)
		}
	}
	return release, nil
}
