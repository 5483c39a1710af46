package datadir

import (
	"os"
	"path/filepath"
	"testing"
)

func TestACopyIsToldFromTheOriginal(t *testing.T) {
	root := t.TempDir()
	original, moved, copied := filepath.Join(root, "original"), filepath.Join(root, "moved"), filepath.Join(root, "copied")
	want := func(dir string, copied bool, steps ...error) {
		t.Helper()
		for _, err := range steps {
			if err != nil {
				t.Fatal(err)
			}
		}
		if Origin(dir).Copied() != copied {
			t.Fatalf("%s: expected it to be a copy: %v (this needs a file system that keeps birth times)", dir, copied)
		}
	}
	want(original, false, os.Mkdir(original, 0o755)) // as an older version has left it
	want(original, false, Origin(original).Adopt(), Origin(original).SetStopToken("token"))
	want(moved, false, os.Rename(original, moved), os.Chmod(filepath.Join(moved, originFile), 0o664))
	// Birth times are as coarse as the kernel's tick.
	for at := filepath.Join(copied, originFile); born(at) == "" || born(at) == born(filepath.Join(moved, originFile)); {
		want(moved, false, os.RemoveAll(copied), os.CopyFS(copied, os.DirFS(moved)))
		if born(at) == "" {
			break
		}
	}
	want(copied, true)
	if token := Origin(copied).StopToken(); token != "token" {
		t.Errorf("expected the token, found %q", token)
	}
	want(copied, false, Origin(copied).Adopt(), Origin(copied).SetStopToken(""), Origin(copied).SetStopToken(""))
	if token := Origin(copied).StopToken(); token != "" {
		t.Errorf("expected no token, found %q", token)
	}
}
