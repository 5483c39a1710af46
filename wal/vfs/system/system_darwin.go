package system

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// SyncData makes a file's contents durable. Go does that with F_FULLFSYNC: fsync leaves them in the drive's cache.
func SyncData(f *os.File) error { return f.Sync() }

// Created is when the file system made a file; zero if it does not tell.
func Created(path string) time.Time {
	var st unix.Stat_t
	if unix.Stat(path, &st) != nil {
		return time.Time{}
	}
	return time.Unix(st.Btim.Unix())
}

// FileSystem is "tmpfs" or "nfs" for a path on one of those, and may be empty for others.
func FileSystem(path string) string {
	var st unix.Statfs_t
	_ = unix.Statfs(path, &st) // then it has no type
	return unix.ByteSliceToString(st.Fstypename[:])
}

// Clock tells whether somebody keeps the clock in time, and how wrong it may be then.
func Clock() (synchronized bool, within time.Duration, err error) {
	return false, 0, errors.ErrUnsupported
}

// Child is for a process that is to end with this one. The kernel does not see to that here.
func Child(ownGroup bool) *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: ownGroup} }

func spaceOf(st *unix.Statfs_t) (total, free uint64) {
	return st.Blocks * uint64(st.Bsize), st.Bavail * uint64(st.Bsize)
}

// Changed is when a file or its attributes were last changed. No tool can set that.
func Changed(info fs.FileInfo) time.Time {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return time.Unix(st.Ctimespec.Unix())
	}
	return info.ModTime()
}
