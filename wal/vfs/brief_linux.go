package vfs

import (
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// briefBytes is the largest brief write.
	briefBytes = 16 << 10
	// briefStall is a brief write that has waited for the disk after all, and briefPause how long there are none then.
	briefStall = 20 * time.Millisecond
	briefPause = time.Minute
)

// briefWrites lets one small write to the page cache follow each submitted write (syncedWriter) of a
// file system without telling the runtime. The log adds each group to its outline that way. An
// ordinary system call would wake the runtime's monitor, which costs three times as much as the write.
//
// Such a write has the risk of a submission, and it also waits while the kernel throttles writers.
// A nil briefWrites allows none.
type briefWrites struct {
	mu                        sync.Mutex
	allowedUntil, pausedUntil time.Time
}

// allow follows a submitted write. It holds only for a moment, since the disk may hang later.
func (b *briefWrites) allow(now time.Time) {
	if b != nil {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.allowedUntil = now.Add(quickWrite)
	}
}

// take uses up the allowance, if there is one.
func (b *briefWrites) take(now time.Time) bool {
	if b == nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	allowed := now.Before(b.allowedUntil) && now.After(b.pausedUntil)
	b.allowedUntil = time.Time{}
	return allowed
}

// took notes how long a brief write has taken.
func (b *briefWrites) took(began, ended time.Time) {
	if ended.Sub(began) >= briefStall {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.pausedUntil = ended.Add(briefPause)
	}
}

// pwritev is the system call.
func (b *briefWrites) pwritev(fd uintptr, iov []unix.Iovec, off int64) (n uintptr, errno unix.Errno) {
	if began := time.Now(); len(iov) == 1 && iov[0].Len <= briefBytes && b.take(began) {
		n, _, errno = unix.RawSyscall6(unix.SYS_PWRITEV, fd, uintptr(unsafe.Pointer(&iov[0])), 1, uintptr(off), 0, 0)
		b.took(began, time.Now())
		return n, errno
	}
	n, _, errno = unix.Syscall6(unix.SYS_PWRITEV, fd, uintptr(unsafe.Pointer(&iov[0])), uintptr(len(iov)), uintptr(off), 0, 0)
	return n, errno
}
