package vfs

import (
	"syscall"
	_ "unsafe" // for go:linkname
)

// An ordinary system call keeps its goroutine's processor, so the runtime's monitor thread wakes
// every 20 µs for as long as the disk takes: that was half of all context switches of a produce
// request. The runtime has an entry for calls that are known to block, and promises to keep it
// (go.dev/issue/67401).

//go:linkname entersyscallblock runtime.entersyscallblock
func entersyscallblock()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()

// blockingSyscall is syscall.Syscall6 for a call that waits for a disk.
//
//go:nosplit
//go:norace
//go:uintptrescapes
func blockingSyscall(trap, a1, a2, a3, a4, a5, a6 uintptr) (r uintptr, errno syscall.Errno) {
	entersyscallblock()
	r, _, errno = syscall.RawSyscall6(trap, a1, a2, a3, a4, a5, a6)
	exitsyscall()
	return r, errno
}
