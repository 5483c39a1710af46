package file

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"thermocline/tiering/object"
)

func TestAFolderThatHasGoneIsMadeAgain(t *testing.T) {
	dir := t.TempDir()
	store, err := Open(dir)
	if err != nil {
		t.Fatal(err)
	}

	for range 2 {
		if err := store.Put(t.Context(), "c/runs/1", strings.NewReader("x"), object.PutOptions{CRC32C: object.CRC32C([]byte("x"))}); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(filepath.Join(dir, "c"), filepath.Join(t.TempDir(), "c")); err != nil {
			t.Fatal(err)
		}
	}
}
