package vfs

import (
	"os"
	"path/filepath"
	"testing"
)

// A hole that nobody has read has no pages.
func TestARangeIsResidentOnlyWithAllItsPages(t *testing.T) {
	const piece, far = 64 << 10, 8 << 20
	f, err := OS(t.TempDir()).Create("file")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()

	cached := f.(*osFile)
	for _, at := range []int64{0, far} {
		if err := cached.WriteThrough(make([]byte, piece), at); err != nil {
			t.Fatal(err)
		}
	}

	for _, c := range []struct {
		at, n int64
		want  bool
	}{
		{0, piece, true}, {far + 1, piece - 1, true}, {piece - 1, 1, true},
		{0, far + piece, false}, {0, far / 2, false}, {far / 2, far/2 + piece, false},
		{1, piece, false}, {far - 1, piece, false},
	} {
		if got := cached.Resident(c.at, c.n); got != c.want {
			t.Errorf("%d bytes at %d: expected %v, found %v", c.n, c.at, c.want, got)
		}
		if got := cached.residentByMapping(c.at, c.n); got != c.want {
			t.Errorf("%d bytes at %d, on a kernel that cannot count pages: expected %v, found %v", c.n, c.at, c.want, got)
		}
	}
}

// A plain descriptor stands for a file system that accepts O_DIRECT and ignores it.
func TestADirectReadThroughThePageCacheBringsNoOtherPages(t *testing.T) {
	const piece = 64 << 10
	dir := t.TempDir()
	created, err := OS(dir).Create("file")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = created.Close() }()

	f := created.(*osFile)
	if err := f.Truncate(100 * piece); err != nil {
		t.Fatal(err)
	}
	if f.direct.f, err = os.Open(filepath.Join(dir, "file")); err != nil {
		t.Fatal(err)
	}

	for at := int64(0); at < 4*piece; at += piece {
		if _, err := ReadDirect(f, make([]byte, piece), at); err != nil {
			t.Fatal(err)
		}
		if f.Resident(at+piece, 1) {
			t.Fatalf("the read at %d has brought the page behind it", at)
		}
	}
}
