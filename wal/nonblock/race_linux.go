//go:build race

package nonblock

import (
	"errors"
	"syscall"

	"golang.org/x/sys/unix"
)

// The race detector sees the bytes that a call touches only if it takes the ordinary way.
const supported = true

func read(fd uintptr, p []byte) (int, syscall.Errno) {
	n, err := unix.Read(int(fd), p)
	errno, _ := errors.AsType[syscall.Errno](err)
	return n, errno
}

type vector [][]byte

func (v *vector) set(bufs [][]byte) { *v = bufs }

func (v vector) write(fd uintptr) int {
	n, _ := unix.Writev(int(fd), v)
	return max(n, 0)
}
