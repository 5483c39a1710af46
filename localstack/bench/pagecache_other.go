//go:build !linux

package bench

import (
	"errors"
	"os"
)

func outOfPageCache(*os.File) error { return errors.ErrUnsupported }

func lockInPageCache(*os.File) (unlock func(), _ error) { return func() {}, errors.ErrUnsupported }
