//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"thermocline/cmd/cli"
)

func TestTheWaitForAPipesReaderCanBeEnded(t *testing.T) {
	name := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(name, 0o600); err != nil {
		t.Fatal(err)
	}

	ended, end := context.WithCancel(t.Context())
	end()
	if _, err := createWhole(ended, name); !errors.Is(err, context.Canceled) {
		t.Errorf("expected the signal's error, found %v", err)
	}

	read := make(chan string)
	go func() {
		all, _ := os.ReadFile(name)
		read <- string(all)
	}()
	f, err := createWhole(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteString("records")
	if err, got := f.finish(err), <-read; err != nil || got != "records" {
		t.Errorf("the reader has got %q: %v", got, err)
	}
}

// The shell has opened the file, as in `{ echo before; replay -o /dev/stdout; echo after; } > all`.
func TestAFileThatIsOpenAlreadyIsNotReplaced(t *testing.T) {
	for kind, flag := range map[string]int{"the standard output": 0, "another descriptor": os.O_APPEND} {
		dir := t.TempDir()
		shell, err := os.OpenFile(filepath.Join(dir, "all"), os.O_WRONLY|os.O_CREATE|flag, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		link := filepath.Join(dir, "link")
		linked := os.Symlink(fmt.Sprint("/dev/fd/", shell.Fd()), link)
		_, before := shell.WriteString("before ")

		stdout := os.Stdout
		if flag == 0 {
			os.Stdout = shell
		}
		f, err := createWhole(t.Context(), link)
		os.Stdout = stdout
		if err = errors.Join(linked, before, err); err != nil {
			t.Fatal(err)
		}

		_, err = f.WriteString("records ")
		err = f.finish(err)
		_, after := shell.WriteString("after")
		got, readErr := os.ReadFile(shell.Name())
		if err = errors.Join(err, after, readErr, shell.Close()); err != nil || string(got) != "before records after" {
			t.Errorf("%s: found %q: %v", kind, got, err)
		}
	}
}

// Else the first would end well, and give its name to the second one's unfinished file.
func TestASecondRunForTheSameFileIsRefused(t *testing.T) {
	name := filepath.Join(t.TempDir(), "out")
	first, err := createWhole(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := createWhole(t.Context(), name); err == nil {
		t.Error("expected the second run to be refused")
	}

	_, err = first.WriteString("records")
	err = first.finish(err)
	if got, readErr := os.ReadFile(name); err != nil || readErr != nil || string(got) != "records" {
		t.Errorf("expected the first run's records, found %q: %v", got, errors.Join(err, readErr))
	}
}

// It cannot be locked, so it would pass for another run's file for ever.
func TestADeadLinkWithTheUnfinishedFilesNameIsReplaced(t *testing.T) {
	name := filepath.Join(t.TempDir(), "out")
	linked := os.Symlink("nowhere", name+partial)
	f, err := createWhole(t.Context(), name)
	if err = errors.Join(linked, err); err != nil {
		t.Fatal(err)
	}

	_, err = f.WriteString("records")
	err = f.finish(err)
	if got, readErr := os.ReadFile(name); err != nil || readErr != nil || string(got) != "records" {
		t.Errorf("expected the records, found %q: %v", got, errors.Join(err, readErr))
	}
}

func TestRunsThatBeginTogetherNeverShareAFile(t *testing.T) {
	name := filepath.Join(t.TempDir(), "out")
	var runs sync.WaitGroup
	var admitted atomic.Int64

	for range 8 {
		runs.Go(func() {
			for range 2000 {
				f, lock, err := createLocked(name, 0o600)
				if errors.Is(err, errAnotherRun) {
					continue
				}
				if err != nil {
					t.Error(err)
					return
				}

				runtime.Gosched()
				if admitted.Add(1); !hasName(f, name) {
					t.Error("another run has replaced the file of one that was admitted")
				}
				_, _ = f.Close(), lock.Close()
			}
		})
	}

	if runs.Wait(); admitted.Load() == 0 {
		t.Error("no run was admitted")
	}
}

func TestTheNullDeviceIsNoTerminal(t *testing.T) {
	null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = null.Close() }()

	if cli.IsTerminal(null) {
		t.Errorf("%s counts as a terminal, so no Parquet file can be written there", os.DevNull)
	}
}

func TestARunWhoseFileWasRemovedDoesNotTakeAnothers(t *testing.T) {
	name := filepath.Join(t.TempDir(), "out")
	first, firstErr := createWhole(t.Context(), name)
	removed := os.Remove(name + partial)
	second, err := createWhole(t.Context(), name)
	if err := errors.Join(firstErr, removed, err); err != nil {
		t.Fatal(err)
	}

	if err := first.finish(nil); err == nil {
		t.Error("expected the first run to fail")
	}
	if err := second.finish(nil); err != nil {
		t.Errorf("expected the second run to keep its file, found %v", err)
	}
}
