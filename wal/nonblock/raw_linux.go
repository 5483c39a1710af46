//go:build !race

package nonblock

import (
	"syscall"
	"unsafe"
)

const (
	supported = true
	// maxPieces is the kernel's limit (UIO_MAXIOV) of pieces in one write.
	maxPieces = 1024
)

func read(fd uintptr, p []byte) (int, syscall.Errno) {
	n, _, errno := syscall.RawSyscall(syscall.SYS_READ, fd, uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)))
	return int(n), errno
}

type vector []syscall.Iovec

func (v *vector) set(bufs [][]byte) {
	clear(*v)
	*v = (*v)[:0]
	for _, b := range bufs[:min(len(bufs), maxPieces)] {
		piece := syscall.Iovec{Base: unsafe.SliceData(b)}
		piece.SetLen(len(b))
		*v = append(*v, piece)
	}
}

func (v vector) write(fd uintptr) int {
	n, _, errno := syscall.RawSyscall(syscall.SYS_WRITEV, fd, uintptr(unsafe.Pointer(unsafe.SliceData(v))), uintptr(len(v)))
	if errno != 0 {
		return 0
	}
	return int(n)
}
