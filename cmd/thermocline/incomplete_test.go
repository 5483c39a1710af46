package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestWhatIsLeftOfAnOutputFile(t *testing.T) {
	for name, tc := range map[string]struct {
		err  error
		left string
	}{
		"complete":     {nil, "out"},
		"records lost": {recordsLostError{errors.New("all else was read")}, "out.partial"},
		"interrupted":  {errors.New("not everything was read"), ""},
	} {
		dir := t.TempDir()
		f, err := createWhole(t.Context(), filepath.Join(dir, "out"))
		if err != nil {
			t.Fatal(err)
		}
		err = f.finish(tc.err)

		left := ""
		entries, _ := os.ReadDir(dir)
		for _, entry := range entries {
			left += entry.Name()
		}
		if left != tc.left || !errors.Is(err, tc.err) {
			t.Errorf("%s: expected %q and %v, found %q and %v", name, tc.left, tc.err, left, err)
		}
	}
}

func TestAnOutputThatIsNoPlainFileStays(t *testing.T) {
	dir := t.TempDir()
	target, link := filepath.Join(dir, "target"), filepath.Join(dir, "link")
	r, w, err := os.Pipe()
	if err = errors.Join(err, os.Symlink(target, link)); err != nil {
		t.Fatal(err)
	}

	// The link has a target only the second time.
	for _, name := range []string{link, link, fmt.Sprint("/dev/fd/", w.Fd())} {
		f, err := createWhole(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}
		if _, err = f.WriteString("records"); f.finish(err) != nil {
			t.Fatalf("%s could not be written", name)
		}
	}

	closeErr := w.Close()
	piped, pipeErr := io.ReadAll(r)
	linked, linkErr := os.ReadFile(target)
	if err := errors.Join(closeErr, pipeErr, linkErr, r.Close()); err != nil || string(piped) != "records" || string(linked) != "records" {
		t.Errorf("the pipe has %q, and the link's target %q: %v", piped, linked, err)
	}
}

func TestAPrivateOutputFileStaysPrivate(t *testing.T) {
	name := filepath.Join(t.TempDir(), "out")
	written := errors.Join(os.WriteFile(name, nil, 0o600), os.WriteFile(name+partial, nil, 0o644))
	f, err := createWhole(t.Context(), name)
	if err = errors.Join(written, err); err != nil || f.finish(nil) != nil {
		t.Fatalf("the file could not be written: %v", err)
	}

	if found, err := os.Stat(name); err != nil || found.Mode().Perm() != 0o600 {
		t.Errorf("found %v and %v", found, err)
	}
}

func TestConsumeWarnsOfAPartitionThatIsNotThere(t *testing.T) {
	var said bytes.Buffer
	cmd := root()
	cmd.SetOut(&said)
	cmd.SetErr(&said)
	cmd.SetArgs([]string{"consume", "seeded", "-e", "-q", "-p", "0,99", "-b", fakeCluster(t)})

	if err := cmd.ExecuteContext(t.Context()); err != nil || !strings.Contains(said.String(), "has no partition 99") {
		t.Errorf("expected a warning, found %v and %q", err, &said)
	}
}

// Who reads the pipe has only the exit code to tell that records are missing.
func TestAReplayIntoAPipeKeepsItsError(t *testing.T) {
	for _, want := range []error{recordsLostError{errors.New("all else was read")}, errors.New("not everything was read")} {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}

		pipe := &wholeFile{File: w}
		if err := errors.Join(pipe.finish(want), r.Close()); !errors.Is(err, want) {
			t.Errorf("expected %v, found %v", want, err)
		}
	}
}

func TestAFailedOutputLeavesNothingBehindALink(t *testing.T) {
	dir := t.TempDir()
	link := filepath.Join(dir, "link")
	linked := os.Symlink("target", link)
	f, err := createWhole(t.Context(), link)
	if err = errors.Join(linked, err); err != nil {
		t.Fatal(err)
	}

	err = f.finish(errors.New("the store is away"))
	if entries, _ := os.ReadDir(dir); err == nil || len(entries) != 1 {
		t.Errorf("expected an error and only the link, found %v and %v", err, entries)
	}
}

// A script's variable may be empty. Its records must not end in a hidden file.
func TestAnEmptyNameOfTheOutputIsRefused(t *testing.T) {
	t.Chdir(t.TempDir())
	if _, err := createWhole(t.Context(), ""); err == nil {
		t.Error("expected an error, found none")
	}
}
