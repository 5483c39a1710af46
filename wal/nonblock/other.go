//go:build !linux

package nonblock

import "syscall"

const supported = false

func read(uintptr, []byte) (int, syscall.Errno) { return 0, syscall.EINVAL }

type vector struct{}

func (vector) set([][]byte)      {}
func (vector) write(uintptr) int { return 0 }
