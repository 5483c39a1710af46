package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"thermocline/wal/sleep"
)

// wholeFile is a file that has its name only when it is whole.
type wholeFile struct {
	*os.File
	// name is empty for one that is written directly.
	name string
}

const partial = ".partial"

func createWhole(ctx context.Context, name string) (*wholeFile, error) {
	if name == "" {
		return nil, errors.New("expected a file's name, or - for the standard output, found an empty one")
	}

	mode := os.FileMode(0o666)
	switch found, err := os.Stat(name); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return nil, err
	case found.Mode().IsRegular():
		mode = found.Mode().Perm() // Who may not read the former file may not read this one.
	default: // The rename would replace a pipe or a device.
		f, err := openSpecial(ctx, name, found.Mode())
		return &wholeFile{File: f}, err
	}

	// One that an earlier run has left would keep its own mode.
	name = linkTarget(name)
	if err := os.Remove(name + partial); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	f, err := os.OpenFile(name+partial, os.O_RDWR|os.O_CREATE|os.O_EXCL, mode)
	return &wholeFile{f, name}, err
}

// linkTarget follows links, also to a file that is not there yet. os.Stat must have found no loop.
func linkTarget(name string) string {
	const linksMax = 40
	for range linksMax {
		target, err := os.Readlink(name)
		if err != nil {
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

// finish gives the file its name, or removes it if there was an error. One that only lacks lost records
// stays under its other name, since no second try would get more.
func (f *wholeFile) finish(err error) error {
	closeErr := f.Close()
	if f.name == "" {
		return errors.Join(err, closeErr)
	}
	if _, lost := errors.AsType[recordsLostError](err); lost && closeErr == nil {
		return fmt.Errorf("%w, and is in %s", err, f.Name())
	}

	if err = errors.Join(err, closeErr); err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return os.Rename(f.Name(), f.name)
}
