package vfs

import (
	"os"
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
