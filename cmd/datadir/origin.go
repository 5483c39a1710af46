package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"thermocline/wal/vfs"
	"thermocline/wal/vfs/system"
)

const (
	// originFile holds the time at which the file system made it, which no copy of the file has.
	originFile = "origin.txt"
	// stoppedFile holds the token of a clean stop.
	stoppedFile = "stopped.txt"
)

// Origin is the path of a data directory, for asking whether it is the one that its broker last
// ran with (witness.Directory).
type Origin string

// born is empty where the file system does not tell when a file was made.
func born(path string) string {
	at := system.Created(path)
	if at.IsZero() {
		return ""
	}
	return fmt.Sprintf("%d.%09d\n", at.Unix(), at.Nanosecond())
}

// Copied tells whether the directory was copied file by file since Adopt. A snapshot of its
// volume or machine cannot be told from the original.
func (o Origin) Copied() bool {
	path := filepath.Join(string(o), originFile)
	noted, err := os.ReadFile(path)
	now := born(path)
	return err == nil && len(noted) > 0 && now != "" && string(noted) != now
}

// Adopt makes the directory the original, once it is known to lack nothing.
func (o Origin) Adopt() error {
	path := filepath.Join(string(o), originFile)
	if noted, err := os.ReadFile(path); err == nil && string(noted) == born(path) {
		return nil
	}

	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644) // in place: a rename would bring another file
	if err != nil {
		return err
	}
	_, err = f.WriteString(born(path))
	return errors.Join(err, f.Sync(), f.Close())
}

// StopToken is what SetStopToken has left; empty if the broker has not stopped cleanly.
func (o Origin) StopToken() string {
	token, _ := os.ReadFile(filepath.Join(string(o), stoppedFile)) // one that cannot be read proves nothing
	return string(token)
}

// SetStopToken notes a clean stop; an empty token, that the broker runs.
func (o Origin) SetStopToken(token string) error {
	if token != "" {
		return vfs.Replace(vfs.OS(string(o)), stoppedFile, []byte(token))
	}
	if err := os.Remove(filepath.Join(string(o), stoppedFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
