//go:build !linux

package embedded

import "syscall"

// boundUnacknowledged has no portable form.
func boundUnacknowledged(_, _ string, _ syscall.RawConn) error { return nil }
