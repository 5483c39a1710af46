package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"syscall"
	"time"

	"thermocline/wal/sleep"
	"thermocline/wal/vfs/system"
)

// wholeFile is a file that has its name only when it is whole.
type wholeFile struct {
	*os.File
	// name is empty for one that is written directly.
	name string
	// inherited is set for the standard output and error, which stay open.
	inherited bool
	// lock, if set, keeps other runs away until the file has its name.
	lock *os.File
}

const partial = ".partial"

func createWhole(ctx context.Context, name string) (*wholeFile, error) {
	if name == "" {
		return nil, errors.New("expected a file's name, or - for the standard output, found an empty one")
	}

	mode := os.FileMode(0o666)
	found, err := os.Stat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return nil, err
	case found.Mode().IsRegular():
		mode = found.Mode().Perm() // Who may not read the former file may not read this one.
	default: // The rename would replace a pipe or a device.
		f, err := openSpecial(ctx, name, found.Mode())
		return &wholeFile{File: f}, err
	}

	name = linkTarget(name)
	if found != nil && descriptor.MatchString(name) {
		return openDescriptor(name, found)
	}

	f, lock, err := createLocked(name+partial, mode)
	if errors.Is(err, errAnotherRun) {
		err = fmt.Errorf("another run is writing %s: wait for it, or name another file", name+partial)
	}
	if err != nil {
		return nil, err
	}
	return &wholeFile{File: f, name: name, lock: lock}, nil
}

var errAnotherRun = errors.New("another run has the file")

// createLocked creates a file in the place of one that an earlier run has left, which would keep its own mode.
//
// Only the holder of a file's lock removes or renames it, or a run could rename another's unfinished one.
// Where files cannot be locked, the lock is nil, and runs are not kept apart.
func createLocked(name string, mode fs.FileMode) (f, lock *os.File, err error) {
	if err := removeUnused(name); err != nil {
		return nil, nil, err
	}

	f, err = os.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, mode)
	if errors.Is(err, fs.ErrExist) {
		err = errAnotherRun
	}
	if err != nil {
		return nil, nil, err
	}

	// Until it is locked, another run may take it for one that was left.
	lock, err = takeLock(name)
	if errors.Is(err, errAnotherRun) || !hasName(f, name) {
		_, _ = f.Close(), lock.Close()
		return nil, nil, errAnotherRun
	}
	return f, lock, nil
}

func removeUnused(name string) error {
	found, err := os.Lstat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !found.Mode().IsRegular(): // No run has made it.
		return os.Remove(name)
	}

	lock, err := takeLock(name)
	if errors.Is(err, errAnotherRun) {
		return err
	}
	if lock != nil {
		defer func() { _ = lock.Close() }()
	}
	return os.Remove(name)
}

// takeLock opens a file once more, so that the lock outlasts the writer's Close. It only reads, since the file may be read-only.
func takeLock(name string) (*os.File, error) {
	f, err := os.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if errors.Is(err, fs.ErrNotExist) {
		err = errAnotherRun
	}
	if err != nil {
		return nil, err
	}

	err = system.TryLock(f)
	if errors.Is(err, syscall.EWOULDBLOCK) || !hasName(f, name) {
		err = errAnotherRun
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// hasName tells whether an open file is the one that has the name now.
func hasName(f *os.File, name string) bool {
	own, err := f.Stat()
	named, namedErr := os.Stat(name)
	return err == nil && namedErr == nil && os.SameFile(own, named)
}

// descriptor matches the names of files that a process has open. /dev/stdout is a link to one.
var descriptor = regexp.MustCompile(`^/(dev|proc/.+)/fd/\d+$`)

// openDescriptor writes behind what an open file has. A rename would take the file from the shell that has opened it.
func openDescriptor(name string, found fs.FileInfo) (*wholeFile, error) {
	for _, f := range []*os.File{os.Stdout, os.Stderr} {
		if own, err := f.Stat(); err == nil && os.SameFile(own, found) {
			return &wholeFile{File: f, inherited: true}, nil
		}
	}

	f, err := os.OpenFile(name, os.O_WRONLY|os.O_APPEND, 0)
	return &wholeFile{File: f}, err
}

// linkTarget follows links, also to a file that is not there yet, but not beyond a descriptor. os.Stat must have found no loop.
func linkTarget(name string) string {
	const linksMax = 40
	for range linksMax {
		target, err := os.Readlink(name)
		if err != nil || descriptor.MatchString(name) {
			break
		}
		if !filepath.IsAbs(target) {
			dir, _ := filepath.Split(name) // Not cleaned: a folder may be a link too.
			target = dir + target
		}
		name = target
	}
	return name
}

// openSpecial opens a device, or a pipe once it has a reader. No signal would end a plain open's wait for that.
func openSpecial(ctx context.Context, name string, mode fs.FileMode) (*os.File, error) {
	const pause = 50 * time.Millisecond
	for mode&fs.ModeNamedPipe != 0 {
		probe, err := os.OpenFile(name, os.O_WRONLY|syscall.O_NONBLOCK, 0)
		if err == nil {
			defer func() { _ = probe.Close() }() // Not before the other is open, or the reader would see the end.
		}
		if !errors.Is(err, syscall.ENXIO) {
			break
		}
		if !sleep.For(ctx, pause) {
			return nil, fmt.Errorf("nobody has opened the pipe %s for reading: %w", name, context.Cause(ctx))
		}
	}
	return os.OpenFile(name, os.O_WRONLY, 0)
}

// sync keeps a power failure from leaving an empty file under the name, where the file system can do that.
func (f *wholeFile) sync() error {
	err := f.Sync()
	if errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.EINVAL) {
		return nil
	}
	return err
}

// finish gives the file its name, or removes it if there was an error. One that only lacks lost records
// stays under its other name, since no second try would get more.
func (f *wholeFile) finish(err error) error {
	if f.inherited {
		return err
	}

	if f.lock != nil {
		defer func() { _ = f.lock.Close() }()
	}

	if f.name == "" {
		return errors.Join(err, f.Close())
	}

	if f.lock != nil && !hasName(f.File, f.Name()) { // What has its name now may be another run's.
		return errors.Join(err, fmt.Errorf("%s was removed while it was written: run the command again", f.Name()), f.Close())
	}

	closeErr := errors.Join(f.sync(), f.Close())
	if _, lost := errors.AsType[recordsLostError](err); lost && closeErr == nil {
		return fmt.Errorf("%w, and is in %s", err, f.Name())
	}

	if err = errors.Join(err, closeErr); err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return os.Rename(f.Name(), f.name)
}
