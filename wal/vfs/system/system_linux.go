package system

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// SyncData makes a file's contents durable.
func SyncData(f *os.File) error { return unix.Fdatasync(int(f.Fd())) }

// Created is when the file system made a file; zero if it does not tell.
func Created(path string) time.Time {
	var st unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_BTIME, &st)
	if errors.Is(err, unix.ENOENT) {
		return time.Time{}
	}

	if err == nil && st.Mask&unix.STATX_BTIME == 0 {
		err = errors.New("the file system does not tell when a file was made")
	}
	if err != nil {
		NoteFallback("statx", err, "a copy of the data directory cannot be told from the original by that time")
		return time.Time{}
	}
	return time.Unix(st.Btime.Sec, int64(st.Btime.Nsec))
}

// FileSystem is "tmpfs" or "nfs" for a path on one of those, and may be empty for others.
func FileSystem(path string) string {
	var st unix.Statfs_t
	_ = unix.Statfs(path, &st) // then it has no type
	return map[int64]string{unix.TMPFS_MAGIC: "tmpfs", unix.NFS_SUPER_MAGIC: "nfs"}[st.Type]
}

// spaceOf counts blocks in Frsize. Bsize is the best size of a write, which on virtiofs may be 256 times that.
func spaceOf(st *unix.Statfs_t) (total, free uint64) {
	return st.Blocks * uint64(st.Frsize), st.Bavail * uint64(st.Frsize)
}

// Clock tells whether somebody keeps the clock in time, and how wrong it may be then.
func Clock() (synchronized bool, within time.Duration, err error) {
	var state unix.Timex
	_, err = unix.Adjtimex(&state)
	return state.Status&unix.STA_UNSYNC == 0, time.Duration(state.Maxerror) * time.Microsecond, err
}

// Child is for a process that must not outlive this one, if need be in a process group of its own.
func Child(ownGroup bool) *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: ownGroup}
}

// Changed is when a file or its attributes were last changed. No tool can set that.
func Changed(info fs.FileInfo) time.Time {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return time.Unix(st.Ctim.Unix())
	}
	return info.ModTime()
}
