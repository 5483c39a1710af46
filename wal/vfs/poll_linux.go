package vfs

import (
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A goroutine that is woken by a channel, or that waits in a system call, costs its process several
// switches between threads: the runtime starts one to look for work, and its monitor wakes every 20 µs.
// A goroutine that waits in the network poller costs none, since the thread that has served the socket
// runs it next. So the log's writer waits there, both for work and for the disk.

// event is an eventfd in the poller. That reports each write to it, so it is never read.
type event struct {
	f   *os.File
	raw syscall.RawConn
	fd  int
}

func newEvent() (e event, ok bool) {
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		return e, false
	}
	e.f, e.fd = os.NewFile(uintptr(fd), "eventfd"), fd
	if e.raw, err = e.f.SyscallConn(); err != nil || e.f.SetReadDeadline(time.Time{}) != nil { // The poller has not taken it.
		_ = e.f.Close()
		return e, false
	}
	return e, true
}

// The states of a polledBell.
const (
	bellSilent int32 = iota
	bellRung
	bellAwaited
)

type polledBell struct {
	event
	state atomic.Int32
	// heard is the bound form of isRung, so that a wait allocates nothing.
	heard func(fd uintptr) bool
}

// newPolledBell returns nil if the system has none.
func newPolledBell() *polledBell {
	e, ok := newEvent()
	if !ok {
		return nil
	}
	b := &polledBell{event: e}
	b.heard = b.isRung
	return b
}

func (b *polledBell) ring() {
	if b.state.Swap(bellRung) == bellAwaited {
		_ = b.raw.Control(signalEvent) // It fails only after close.
	}
}

func signalEvent(fd uintptr) {
	one := uint64(1)
	_, _, _ = syscall.RawSyscall(unix.SYS_WRITE, fd, uintptr(unsafe.Pointer(&one)), unsafe.Sizeof(one)) // The counter cannot overflow.
}

func (b *polledBell) isRung(uintptr) bool {
	b.state.CompareAndSwap(bellSilent, bellAwaited)
	return b.state.Load() == bellRung
}

func (b *polledBell) wait(deadline time.Time) bool {
	if b.state.Load() != bellRung {
		// Both fail at the deadline, and the state tells that too.
		_ = b.f.SetReadDeadline(deadline)
		_ = b.raw.Read(b.heard)
	}
	return b.state.Swap(bellSilent) == bellRung
}

func (b *polledBell) close() { _ = b.f.Close() }

const (
	// quickCall is the longest that a system call may keep its processor from the runtime.
	quickCall = 10 * time.Millisecond
	// cautiousFor is how long no call is made that way after one has taken longer.
	cautiousFor = 10 * time.Second
)

// quickCalls are system calls that the runtime is not told of, because they seldom wait. When they
// do, as while a file system is frozen or throttles its writers, a garbage collection waits with them.
type quickCalls struct{ notBefore time.Time }

// begin returns false if the call is to be made in the ordinary way.
func (q *quickCalls) begin() (began time.Time, ok bool) {
	now := time.Now()
	return now, !now.Before(q.notBefore)
}

func (q *quickCalls) end(began time.Time) {
	if time.Since(began) > quickCall {
		q.notBefore = time.Now().Add(cautiousFor)
	}
}

// iocb and ioEvent are the kernel's (linux/aio_abi.h), on a little-endian machine.
type iocb struct {
	data          uint64
	key, rwFlags  uint32
	opcode, prio  uint16
	fd            uint32
	buf, bytes    uint64
	offset        int64
	reserved      uint64
	flags, notify uint32
}

type ioEvent struct {
	data, iocb uint64
	result, _  int64
}

const (
	iocbWrite  = 1 // IOCB_CMD_PWRITE
	iocbNotify = 1 // IOCB_FLAG_RESFD
	// asyncWritersMax is enough for the brokers of one process. The kernel takes long to destroy a context, so they are kept.
	asyncWritersMax = 4
)

// asyncWriter is a context of the kernel's asynchronous I/O, for one write at a time.
type asyncWriter struct {
	event
	context uintptr
	request iocb
	list    [1]*iocb
	result  ioEvent
	noWait  unix.Timespec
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
	e, ok := newEvent()
	if !ok {
		return nil
	}
	w := &asyncWriter{event: e}
	if _, _, errno := syscall.Syscall(unix.SYS_IO_SETUP, 1, uintptr(unsafe.Pointer(&w.context)), 0); errno != 0 {
		_ = e.f.Close()
		return nil
	}
	w.list[0], w.done = &w.request, w.reap
	return w
}

func (w *asyncWriter) release() {
	all := &asyncWriters
	all.mu.Lock()
	defer all.mu.Unlock()
	all.idle = append(all.idle, w)
}

// submit begins a synced write of b, which the caller keeps until await has returned. It returns
// false if nothing was begun.
func (w *asyncWriter) submit(fd uintptr, b []byte, off int64) bool {
	w.request = iocb{
		opcode: iocbWrite, fd: uint32(fd), rwFlags: unix.RWF_DSYNC | unix.RWF_NOWAIT,
		buf: uint64(uintptr(unsafe.Pointer(&b[0]))), bytes: uint64(len(b)), offset: off,
		flags: iocbNotify, notify: uint32(w.fd),
	}
	n, _, errno := syscall.RawSyscall(unix.SYS_IO_SUBMIT, w.context, 1, uintptr(unsafe.Pointer(&w.list)))
	return errno == 0 && n == 1
}

// await returns what pwritev2 would. EAGAIN says that the file system would have had to wait before it could begin.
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
		if errno != 0 && errno != unix.EINTR {
			w.result.result = -int64(unix.EIO) // The write's fate is unknown, so it has failed.
		}
		if errno != unix.EINTR {
			return n != 0
		}
	}
}
