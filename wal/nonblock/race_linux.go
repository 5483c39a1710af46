//go:build race

package nonblock

import (
	"bytes"
	"errors"
	"syscall"
)

// The race detector sees the bytes that a call touches, and that a read follows the write that it
// gets, only through package syscall.
const supported = true

func read(fd uintptr, p []byte) (int, syscall.Errno) {
	n, err := syscall.Read(int(fd), p)
	errno, _ := errors.AsType[syscall.Errno](err)
	return n, errno
}

type vector [][]byte

func (v *vector) set(bufs [][]byte) { *v = bufs }

func (v vector) write(fd uintptr) int {
	n, _ := syscall.Write(int(fd), bytes.Join(v, nil))
	return max(n, 0)
}
