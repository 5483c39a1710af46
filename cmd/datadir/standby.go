package datadir

import (
	"os"
	"path/filepath"

	"thermocline/wal/vfs"
)

// standbyFile is there once the broker has waited for a promotion. It is empty.
const standbyFile = "standby"

// HasWaited tells whether NoteWaiting was called for the directory.
func HasWaited(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, standbyFile))
	return dir != "" && err == nil
}

// NoteWaiting records that the broker's store has been a copy.
func NoteWaiting(dir string) error { return vfs.Replace(vfs.OS(dir), standbyFile, nil) }
