package tables

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"thermocline/tiering/iceberg"
	"thermocline/tiering/object"
	"thermocline/tiering/object/file"
)

// In a directory it is the store that finds the damage, before the table's own checks see any byte.
func TestATruncatedFileInADirectoryIsDamage(t *testing.T) {
	f := newFaulty(t)
	f.produce(3)
	f.settle()

	dir := t.TempDir()
	store, err := file.Open(dir)
	must(t, err)
	for _, key := range f.Keys() {
		body := make([]byte, 1<<20)
		n, err := f.GetRange(t.Context(), key, 0, body)
		must(t, err)
		must(t, store.Put(t.Context(), key, bytes.NewReader(body[:n]), object.PutOptions{CRC32C: object.CRC32C(body[:n])}))
	}

	b := Bucket{Store: store, Cluster: f.w.Cluster}
	prefix := b.Prefix(faultyTopic)
	backup, err := b.Backup(t.Context(), prefix, 0)
	must(t, err)

	metadataKey := prefix + metadataName(backup.Version())
	keys := []string{}
	must(t, backup.Each(t.Context(), nil, func(o iceberg.Object) error {
		keys = append(keys, prefix+o.Name)
		return nil
	}))

	for _, key := range append(keys, backup.ListKey(), metadataKey) {
		name := filepath.Join(dir, key+".o")
		whole, err := os.ReadFile(name)
		must(t, err)

		must(t, os.WriteFile(name, whole[:len(whole)/2], 0o600))
		if err := b.Check(t.Context(), faultyTopic, false); !Damaged(err) {
			t.Errorf("%s: expected damage, found %v", key, err)
		}
		if key != metadataKey {
			must(t, os.WriteFile(name, whole, 0o600))
		}
	}

	must(t, b.DropDamagedVersion(t.Context(), prefix))
	if _, err := store.Head(t.Context(), metadataKey); !errors.Is(err, object.ErrNotFound) {
		t.Errorf("expected the damaged version to be gone, found %v", err)
	}
}
