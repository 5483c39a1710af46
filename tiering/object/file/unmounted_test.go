package file

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"thermocline/tiering/object"
)

// A disk that is unmounted leaves an empty directory in its place.
func TestAnUnmountedDirectoryIsNoEmptyStore(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "store")
	writer := open(t, dir)
	reader, err := OpenExisting(dir)
	if err != nil {
		t.Fatal(err)
	}

	expect := func(missing, listing error) {
		t.Helper()
		for _, s := range []*Store{writer, reader} {
			if _, err := s.Head(t.Context(), "key"); !errors.Is(err, missing) {
				t.Errorf("head: expected %v, found %v", missing, err)
			}
			if err := s.List(t.Context(), "", "", func(object.Info) bool { return true }); !errors.Is(err, listing) {
				t.Errorf("list: expected %v, found %v", listing, err)
			}
		}
	}
	expect(object.ErrNotFound, nil)

	if err := errors.Join(os.Rename(dir, dir+".away"), os.Mkdir(dir, 0o700)); err != nil {
		t.Fatal(err)
	}
	expect(object.ErrUnavailable, object.ErrUnavailable)
	if failed, _ := writer.Delete(t.Context(), []string{"key"}); !errors.Is(failed["key"], object.ErrUnavailable) {
		t.Errorf("delete: expected an outage, found %v", failed)
	}

	if err := errors.Join(os.Remove(dir), os.Rename(dir+".away", dir)); err != nil {
		t.Fatal(err)
	}
	expect(object.ErrNotFound, nil)
}
