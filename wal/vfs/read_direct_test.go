package vfs_test

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"testing"

	"thermocline/wal/vfs"
)

func TestReadDirectReadsAnyRange(t *testing.T) {
	f, err := vfs.OS(t.TempDir()).Create("file")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }() // The test has ended.

	data := make([]byte, 64<<10+100)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // It never fails.
	if _, err := f.WriteAtv([][]byte{data}, 0); err != nil {
		t.Fatal(err)
	}

	buf := make([]byte, 1<<20)
	for _, c := range []struct{ skip, length, at int }{{0, 8192, 4096}, {1, 8192, 4096}, {0, 100, 4096}, {0, 8192, 7}, {0, 8192, 60 << 10}} {
		p := buf[c.skip:][:c.length]
		n, err := vfs.ReadDirect(f, p, int64(c.at))

		expected := data[c.at:min(c.at+c.length, len(data))]
		if !bytes.Equal(p[:n], expected) || errors.Is(err, io.EOF) != (n < len(p)) {
			t.Errorf("%+v: expected %d of the file's bytes, found %d and %v", c, len(expected), n, err)
		}
	}
}
