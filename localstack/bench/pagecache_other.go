//go:build !linux

package bench

import (
	"errors"
	"os"
)

func outOfPageCache(*os.File) error { return errors.ErrUnsupported }
