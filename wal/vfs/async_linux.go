package vfs

import (
	"fmt"
	"runtime"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// polledBytes is the largest write that is waited for in the poller: a larger one takes long to submit.
	polledBytes = 256 << 10
	// quickWrite is the longest that a synced write takes on a disk beside which thread switches matter.
	quickWrite = 2 * time.Millisecond
	// quickFor is how long the disk then counts as quick.
	quickFor = 50 * time.Millisecond
)

// syncedWriter makes writes with RWF_DSYNC. While they are small, frequent and quick, it submits
// them as asynchronous I/O and waits in the poller (poll_linux.go). Any other is a blocking call.
//
// The runtime is not told of a submission, which RWF_NOWAIT keeps from most waits. It does wait for a
// frozen file system and for room in the device's queue, and a garbage collection then stops the process
// for as long. That is why nothing is submitted unless a blocking write has just been quick.
type syncedWriter struct {
	quickUntil time.Time
	piece      unix.Iovec
	brief      *briefWrites
}

// write returns what pwritev2 does.
func (s *syncedWriter) write(fd uintptr, b []byte, off int64) (n uintptr, errno unix.Errno) {
	began := time.Now()
	if len(b) <= polledBytes && began.Before(s.quickUntil) {
		// After these two nothing has failed: the file system only cannot begin without waiting.
		if n, errno = writePolled(fd, b, off); errno != unix.EAGAIN && errno != unix.EOPNOTSUPP {
			s.brief.allow(time.Now())
			return n, errno
		}
	}
	s.piece = unix.Iovec{Base: &b[0], Len: uint64(len(b))}
	n, errno = blockingSyscall(unix.SYS_PWRITEV2, fd, uintptr(unsafe.Pointer(&s.piece)), 1, uintptr(off), 0, unix.RWF_DSYNC)
	if time.Since(began) < quickWrite && began.After(s.quickUntil) {
		s.quickUntil = began.Add(quickFor)
	}
	return n, errno
}

// writePolled returns EAGAIN if it has not begun the write.
func writePolled(fd uintptr, b []byte, off int64) (n uintptr, errno unix.Errno) {
	w := takeAsyncWriter()
	if w == nil {
		return 0, unix.EAGAIN
	}
	defer w.release()
	if !w.submit(fd, b, off) {
		return 0, unix.EAGAIN
	}
	defer runtime.KeepAlive(&b[0])
	return w.await()
}

// iocb and ioEvent are the kernel's (linux/aio_abi.h).
type iocb struct {
	_ uint64
	// rwFlags has the flags twice. The kernel overwrites one of them with a key, and which depends on the byte order.
	rwFlags       [2]uint32
	opcode, _     uint16
	fd            uint32
	buf, bytes    uint64
	offset        int64
	_             uint64
	flags, notify uint32
}

type ioEvent struct {
	_, _      uint64
	result, _ int64
}

const (
	iocbWrite  = 1 // IOCB_CMD_PWRITE
	iocbNotify = 1 // IOCB_FLAG_RESFD
	// asyncWritersMax is enough for the brokers of one process. The kernel takes long to destroy a context, so they are kept.
	asyncWritersMax = 4
)

// asyncWriter is a context of the kernel's asynchronous I/O, for one write at a time.
type asyncWriter struct {
	*event
	context uintptr
	request iocb
	list    [1]*iocb
	result  ioEvent
	noWait  unix.Timespec
	// broken is set if a result may be left, which the next write would take for its own.
	broken bool
	// done is the bound form of reap.
	done func(fd uintptr) bool
}

var asyncWriters struct {
	mu   sync.Mutex
	idle []*asyncWriter
	made int
}

// takeAsyncWriter returns nil if all are in use, or the system has none.
func takeAsyncWriter() *asyncWriter {
	all := &asyncWriters
	all.mu.Lock()
	defer all.mu.Unlock()
	if last := len(all.idle) - 1; last >= 0 {
		w := all.idle[last]
		all.idle = all.idle[:last]
		return w
	}
	if all.made == asyncWritersMax {
		return nil
	}
	all.made++
	var system unix.Utsname
	if unix.Uname(&system) != nil || !submitsSafely(unix.ByteSliceToString(system.Release[:])) {
		return nil
	}
	e := newEvent()
	if e == nil {
		return nil
	}
	w := &asyncWriter{event: e}
	if _, _, errno := syscall.Syscall(unix.SYS_IO_SETUP, 1, uintptr(unsafe.Pointer(&w.context)), 0); errno != 0 {
		e.close()
		return nil
	}
	w.list[0], w.done = &w.request, w.reap
	return w
}

// submitsSafely tells whether a release of Linux is 5.5 or later. Before that, ext4 passes RWF_NOWAIT on to
// the device, and reports the refusal of LVM, dm-crypt or software RAID as EIO, which would fail the log.
func submitsSafely(release string) bool {
	var major, minor int
	_, err := fmt.Sscanf(release, "%d.%d", &major, &minor)
	return err == nil && (major > 5 || major == 5 && minor >= 5)
}

func (w *asyncWriter) release() {
	all := &asyncWriters
	all.mu.Lock()
	defer all.mu.Unlock()
	if !w.broken {
		all.idle = append(all.idle, w)
	}
}

// submit begins a synced write of b, which the caller keeps until await has returned. It returns
// false if nothing was begun.
func (w *asyncWriter) submit(fd uintptr, b []byte, off int64) bool {
	const flags = unix.RWF_DSYNC | unix.RWF_NOWAIT
	w.request = iocb{
		opcode: iocbWrite, fd: uint32(fd), rwFlags: [2]uint32{flags, flags},
		buf: uint64(uintptr(unsafe.Pointer(&b[0]))), bytes: uint64(len(b)), offset: off,
		flags: iocbNotify, notify: uint32(w.fd),
	}
	n, _, errno := syscall.RawSyscall(unix.SYS_IO_SUBMIT, w.context, 1, uintptr(unsafe.Pointer(&w.list)))
	return errno == 0 && n == 1
}

// await returns what pwritev2 would.
func (w *asyncWriter) await() (n uintptr, errno syscall.Errno) {
	if err := w.raw.Read(w.done); err != nil {
		panic(err) // Nothing closes the file, and it has no deadline. The kernel still uses the buffer.
	}
	if w.result.result < 0 {
		return 0, syscall.Errno(-w.result.result)
	}
	return uintptr(w.result.result), 0
}

func (w *asyncWriter) reap(uintptr) bool {
	for {
		n, _, errno := syscall.RawSyscall6(unix.SYS_IO_GETEVENTS, w.context, 1, 1, uintptr(unsafe.Pointer(&w.result)), uintptr(unsafe.Pointer(&w.noWait)), 0)
		switch errno {
		case 0:
			return n == 1
		case unix.EINTR:
		default:
			w.result.result, w.broken = -int64(unix.EIO), true // The write's fate is unknown, so it has failed.
			return true
		}
	}
}
