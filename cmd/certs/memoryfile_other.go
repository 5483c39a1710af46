//go:build !linux

package certs

import (
	"os"
	"path/filepath"
)

// memoryFile has no place in memory here: it is a file in a temporary directory that only this user can open.
type memoryFile struct{ dir string }

// replace gives the name other contents, at once for all who open it.
func (m *memoryFile) replace(contents []byte) (err error) {
	if m.dir == "" {
		if m.dir, err = os.MkdirTemp("", "thermocline-certificates-"); err != nil {
			return err
		}
	}
	if err := os.WriteFile(m.path()+".next", contents, 0o600); err != nil {
		return err
	}
	return os.Rename(m.path()+".next", m.path())
}

func (m *memoryFile) path() string { return filepath.Join(m.dir, "pem") }

func (m *memoryFile) close() { _ = os.RemoveAll(m.dir) } // there may be none
