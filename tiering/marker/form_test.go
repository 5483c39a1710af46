package marker

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/file"
	"thermocline/tiering/object/memory"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func expectNobodys(t *testing.T, store object.Store) {
	t.Helper()
	if _, _, err := Cluster(t.Context(), store); !errors.Is(err, object.ErrNotFound) {
		t.Errorf("expected a store that is nobody's, found %v", err)
	}
}

// expectOtherForm also gives the store a marker of its own, since a cluster that has begun beside such files must go on.
func expectOtherForm(t *testing.T, store object.Store, remedy string) {
	t.Helper()
	if _, _, err := Cluster(t.Context(), store); err == nil || errors.Is(err, object.ErrNotFound) || !strings.Contains(err.Error(), remedy) {
		t.Errorf("expected the remedy %q, found %v", remedy, err)
	}

	must(t, Write(t.Context(), store, format.Marker{Cluster: "later", ID: "id"}))
	if id, _, err := Cluster(t.Context(), store); id != "later" || err != nil {
		t.Errorf("expected the cluster of the store's own marker, found %q and %v", id, err)
	}
}

func TestABucketWithADirectorysFilesIsNotEmpty(t *testing.T) {
	dir, bucket := t.TempDir(), memory.New(memory.Options{})
	directory, err := file.Open(dir)
	must(t, err)
	must(t, Write(t.Context(), directory, format.Marker{Cluster: "c", ID: "id"}))
	expectNobodys(t, bucket)

	body, err := os.ReadFile(filepath.Join(dir, markerFile))
	must(t, err)
	must(t, bucket.Put(t.Context(), markerFile, bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)}))
	expectOtherForm(t, bucket, "copy them into a directory")
}

func TestADirectoryWithABucketsObjectsIsNotEmpty(t *testing.T) {
	dir := t.TempDir()
	directory, err := file.Open(dir)
	must(t, err)
	expectNobodys(t, directory)

	path := filepath.Join(dir, format.MarkerKey)
	must(t, os.WriteFile(path, []byte(`{"nodes":3}`), 0o600))
	expectNobodys(t, directory)

	must(t, os.WriteFile(path, format.Marker{Cluster: "c", ID: "id"}.Encode(), 0o600))
	expectOtherForm(t, directory, "copy them into a bucket")
}
