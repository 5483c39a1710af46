package vfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

func TestReadSecret(t *testing.T) {
	path, link := filepath.Join(t.TempDir(), "key"), filepath.Join(t.TempDir(), "link")
	if err := errors.Join(os.WriteFile(path, []byte("sesame"), 0o600), os.Symlink(path, link)); err != nil {
		t.Fatal(err)
	}
	for mode, want := range map[fs.FileMode]error{0o600: nil, 0o400: nil, 0o644: ErrExposed, 0o604: ErrExposed, 0o620: ErrExposed} {
		if err := os.Chmod(path, mode); err != nil {
			t.Fatal(err)
		}
		if got, err := ReadSecret(link); !errors.Is(err, want) || (string(got) == "sesame") != (want == nil) {
			t.Errorf("mode %o: %q, %v; expected %v", mode, got, err, want)
		}
	}
	if exposed(0o640, true) || !exposed(0o640, false) {
		t.Error("a group may read root's secrets, and nobody else's")
	}
}
