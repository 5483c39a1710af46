package vfs

import (
	"errors"
	"io"
)

// ErrInjected is an error for Faulty to fail with, where it does not matter which.
var ErrInjected = errors.New("vfs: injected fault")

// FS is the seam between the log and a disk: the operating system's files
// (OS), a memory file system that can lose what was not synced (Mem), and a
// wrapper that makes chosen operations fail (Faulty). Names are slash-separated.
// The error for one that is missing wraps io/fs's ErrNotExist.
type FS interface {
	// Create makes name, or truncates it, and opens it for reading and writing.
	Create(name string) (File, error)
	// Open opens an existing file for reading and writing.
	Open(name string) (File, error)
	Remove(name string) error
	// Rename replaces newName if it exists. It is durable after SyncDir.
	Rename(oldName, newName string) error
	// List returns the base names in dir, sorted.
	List(dir string) ([]string, error)
	MkdirAll(dir string) error
	// SyncDir makes creations, renames and removals in dir durable.
	SyncDir(dir string) error
	// Lock takes an exclusive lock on name, or fails at once when another
	// process holds it. Closing releases it.
	Lock(name string) (io.Closer, error)
	// Space returns the bytes of the volume that holds dir: all, and free.
	Space(dir string) (total, free uint64, err error)
}

// File is one open file. ReadAt may run beside any other method; the rest
// belong to one owner.
type File interface {
	io.ReaderAt
	io.Closer
	// WriteAtv writes bufs one after the other at off, by as few system calls as
	// can be. The file keeps nothing of bufs after it returns.
	WriteAtv(bufs [][]byte, off int64) (int, error)
	// Sync makes the file's contents, and what is needed to read them back,
	// durable (fdatasync).
	Sync() error
	Truncate(size int64) error
	Size() (int64, error)
}

// WriteBeforeSync is WriteAtv for a caller whose next call is Sync. A file may then do both at once,
// so an error may be the sync's.
func WriteBeforeSync(f File, bufs [][]byte, off int64) (int, error) {
	if both, ok := f.(interface {
		writeBeforeSync(bufs [][]byte, off int64) (int, error)
	}); ok {
		return both.writeBeforeSync(bufs, off)
	}
	return f.WriteAtv(bufs, off)
}

// ReadDirect is ReadAt for the file's owner. It passes the page cache if the system allows that, and
// if p's address, p's length and off are multiples of 4 KiB.
func ReadDirect(f File, p []byte, off int64) (int, error) {
	if direct, ok := f.(interface {
		readDirect(p []byte, off int64) (int, error)
	}); ok {
		return direct.readDirect(p, off)
	}
	return f.ReadAt(p, off)
}

// WillRead advises a file that a range of it is going to be read. It does not wait, and may do nothing.
func WillRead(f File, off, n int64) {
	if advised, ok := f.(interface{ willRead(off, n int64) }); ok {
		advised.willRead(off, n)
	}
}
