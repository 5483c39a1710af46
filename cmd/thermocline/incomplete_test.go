package main

import (
	"bytes"
	"errors"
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
		f, err := createWhole(filepath.Join(dir, "out"))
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
