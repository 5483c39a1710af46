package bench

import (
	"os"

	"golang.org/x/sys/unix"
)

// lockInPageCache reads a file into the page cache, and keeps it there until unlock. It needs CAP_IPC_LOCK, or a high `ulimit -l`.
func lockInPageCache(f *os.File) (unlock func(), _ error) {
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return func() {}, err
	}

	mapped, err := unix.Mmap(int(f.Fd()), 0, int(info.Size()), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return func() {}, err
	}
	return func() { _ = unix.Munmap(mapped) }, unix.Mlock(mapped) // Munmap fails only for what is not mapped.
}

// outOfPageCache drops the pages of a file that have been written back.
func outOfPageCache(f *os.File) error { return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) }
