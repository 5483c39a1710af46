//go:build !linux

package vfs

import (
	"errors"
	"os"
)

// LockInPageCache works only on Linux.
func LockInPageCache(*os.File) (unlock func(), _ error) { return func() {}, errors.ErrUnsupported }
