package bench

import (
	"os"

	"golang.org/x/sys/unix"
)

// outOfPageCache drops the pages of a file that have been written back.
func outOfPageCache(f *os.File) error { return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) }
