package vfs

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sort"

	"thermocline/wal/vfs/system"
)

// OS returns the file system below root, which need not exist yet. Names given
// to it are relative to root.
func OS(root string) FS {
	return osFS{root: root, access: os.O_RDWR, gathers: make(gathers, gathersKept)}
}

// ReadOnly is OS for who only looks: Open opens for reading alone, which a read-only
// volume allows.
func ReadOnly(root string) FS { return osFS{root: root, access: os.O_RDONLY} }

type osFS struct {
	root    string
	access  int
	gathers gathers
}

func (o osFS) path(name string) string {
	return filepath.Join(o.root, filepath.FromSlash(name))
}

func (o osFS) Create(name string) (File, error) {
	return o.open(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC)
}

func (o osFS) Open(name string) (File, error) {
	return o.open(name, o.access)
}

func (o osFS) Remove(name string) error { return os.Remove(o.path(name)) }

func (o osFS) Rename(oldName, newName string) error {
	return os.Rename(o.path(oldName), o.path(newName))
}

func (o osFS) List(dir string) ([]string, error) {
	f, err := os.Open(o.path(dir))
	if err != nil {
		return nil, err
	}
	names, err := f.Readdirnames(-1)
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	sort.Strings(names)
	return names, err
}

// MkdirAll makes dir and its parents and syncs the parent of each directory
// that it made, so that the path itself survives a power cut.
func (o osFS) MkdirAll(dir string) error {
	full := o.path(dir)
	var missing []string
	for p := full; ; p = filepath.Dir(p) {
		if _, err := os.Stat(p); err == nil || !errors.Is(err, os.ErrNotExist) || p == filepath.Dir(p) {
			break
		}
		missing = append(missing, p)
	}
	if err := os.MkdirAll(full, 0o755); err != nil {
		return err
	}
	for i := len(missing) - 1; i >= 0; i-- {
		if err := syncPath(filepath.Dir(missing[i])); err != nil {
			return err
		}
	}
	return nil
}

func (o osFS) SyncDir(dir string) error { return syncPath(o.path(dir)) }

func syncPath(path string) error {
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	err = d.Sync()
	if cerr := d.Close(); err == nil {
		err = cerr
	}
	return err
}

// Lock opens name, which stays behind when it is released, and takes flock's
// exclusive lock: it goes with the process, also after kill -9.
func (o osFS) Lock(name string) (io.Closer, error) {
	f, err := os.OpenFile(o.path(name), os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	if err := system.TryLock(f); err != nil {
		err = fmt.Errorf("vfs: lock %s: held by another process: %w", f.Name(), err)
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func (o osFS) Space(dir string) (total, free uint64, err error) {
	// A directory that does not exist yet lies on the volume of its parent.
	for p := o.path(dir); ; p = filepath.Dir(p) {
		total, free, err = system.Space(p)
		if !errors.Is(err, os.ErrNotExist) || p == filepath.Dir(p) {
			break
		}
	}
	if err != nil {
		return 0, 0, fmt.Errorf("vfs: space of %s: %w", dir, err)
	}
	return total, free, nil
}
