package certs

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// memoryFile has a name within this process, and is on no disk: a key that the operator keeps
// encrypted, or in the environment, must not end up in the data directory.
type memoryFile struct{ f *os.File }

// replace gives the name other contents, at once for all who open it.
func (m *memoryFile) replace(contents []byte) error {
	fd, err := unix.MemfdCreate("certificates", unix.MFD_CLOEXEC)
	if err != nil {
		return fmt.Errorf("memfd_create: %w", err)
	}
	next := os.NewFile(uintptr(fd), "certificates")
	if m.f == nil {
		m.f = next
	} else {
		defer next.Close()
	}
	if _, err := next.Write(contents); err != nil || m.f == next {
		return err
	}
	return unix.Dup3(fd, int(m.f.Fd()), unix.O_CLOEXEC)
}

func (m *memoryFile) path() string { return fmt.Sprintf("/proc/self/fd/%d", m.f.Fd()) }

func (m *memoryFile) close() { _ = m.f.Close() } // there may be none
