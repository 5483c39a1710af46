package restore

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/file"
)

// inFiles copies a store into a directory.
func (f *former) inFiles(dir string) object.Store {
	store, err := file.Open(dir)
	f.must(err)

	var all []object.Info
	f.must(f.store.List(f.t.Context(), "", "", func(i object.Info) bool {
		all = append(all, i)
		return true
	}))

	for _, i := range all {
		body := make([]byte, i.Size)
		f.must(readFull(f.t.Context(), f.store, i.Key, 0, body))
		f.must(store.Put(f.t.Context(), i.Key, bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)}))
	}
	return store
}

// A file store notices such damage by itself, and has an error of its own for it.
func TestLookPastATruncatedFile(t *testing.T) {
	f := newFormer(t)
	kept := f.topic("kept", 1)
	for i := range 3 {
		f.write(kept, int32(i), 1)
		f.upload(1, true, false)
		f.upload(2, true, false)
		f.cut()
	}
	snapshot := looked(t, f.store, time.Time{}).Cut.Snapshots[0].Object.Key()

	for _, key := range []string{format.CutKey(cluster, 3), format.ObjectKey(cluster, snapshot)} {
		dir := t.TempDir()
		store := f.inFiles(dir)
		f.must(os.Truncate(filepath.Join(dir, key+".o"), 40))

		got := ends(t, looked(t, store, time.Time{}), store)
		if want := map[string][2]int64{"kept/0": {3, 0}, "kept/1": {3, 0}}; !maps.Equal(got, want) {
			t.Errorf("with %s truncated: expected %v, found %v", key, want, got)
		}
	}
}
