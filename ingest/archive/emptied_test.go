package archive

import (
	"bytes"
	"errors"
	"log/slog"
	"testing"

	metadatamemory "thermocline/metadata/memory"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
)

// emptiedStore returns a guard around a store that has no object, the link between them, and that store.
func emptiedStore() (*Guarded, *faulty.Store, *memory.Store) {
	disk := memory.New(memory.Options{})
	link := faulty.New(disk, 1)
	return &Guarded{Store: link, Marker: marker.New(link, metadatamemory.New(), "c", slog.New(slog.DiscardHandler))}, link, disk
}

func putInto(t *testing.T, store object.Store, key string) error {
	body := []byte(key)
	return store.Put(t.Context(), key, bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)})
}

// expectOutage also fails for an error that says that an object is missing, which callers may act on.
func expectOutage(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, object.ErrUnavailable) || errors.Is(err, object.ErrNotFound) {
		t.Errorf("expected an outage and no missing object, found %v", err)
	}
}

func segmentKey(number uint64) string {
	return format.ObjectKey("c", format.Name{Kind: format.KindSegment, Shard: 1, Term: 2, Number: number}.Key())
}

// A checkpoint would pass for the proof that the store is the cluster's, and a schema for a registered one.
func TestAnEmptiedStoreGetsNothingThatIsReadBack(t *testing.T) {
	for _, key := range []string{format.CutKey("c", 1), format.FolderSchemaEntries.In("c") + "1"} {
		guarded, _, disk := emptiedStore()

		expectOutage(t, putInto(t, guarded, key))
		if keys := disk.Keys(); len(keys) > 0 {
			t.Errorf("expected no object, found %q", keys)
		}
	}
}

func TestAnObjectIsTakenBackIfTheStoreIsEmptiedDuringItsPut(t *testing.T) {
	guarded, link, disk := emptiedStore()
	if err := marker.Write(t.Context(), disk, format.Marker{Cluster: "c", ID: "s"}); err != nil {
		t.Fatal(err)
	}
	link.SetHook(func(op faulty.Op) (err error) {
		if op.Kind == object.OpPut {
			_, err = disk.Delete(t.Context(), []string{format.MarkerKey})
		}
		return err
	})

	body := []byte("schema")
	o := object.PutOptions{IfAbsent: true, CRC32C: object.CRC32C(body)}
	expectOutage(t, guarded.Put(t.Context(), format.FolderSchemaEntries.In("c")+"1", bytes.NewReader(body), o))
	if keys := disk.Keys(); len(keys) > 0 {
		t.Errorf("expected no object, found %q", keys)
	}
}

func TestADeletionInAnEmptiedStoreDoesNotCount(t *testing.T) {
	guarded, _, _ := emptiedStore()

	_, err := guarded.Delete(t.Context(), []string{segmentKey(1)})
	expectOutage(t, err)
}

func TestNothingIsSentToAnEmptiedStoreUntilItsObjectsAreBack(t *testing.T) {
	guarded, link, disk := emptiedStore()
	expectOutage(t, putInto(t, guarded, segmentKey(1)))

	expectOutage(t, putInto(t, guarded, segmentKey(2)))
	_, err := guarded.Delete(t.Context(), []string{"c/erased"})
	expectOutage(t, err)
	if puts, deletions := link.Counts(object.OpPut).Calls, link.Counts(object.OpDelete).Calls; puts != 1 || deletions != 0 {
		t.Errorf("expected only the first PUT, found %d PUTs and %d deletions", puts, deletions)
	}

	marked := marker.Write(t.Context(), disk, format.Marker{Cluster: "c", ID: "s"})
	_, err = guarded.Delete(t.Context(), []string{"c/erased"})
	if err := errors.Join(marked, err, putInto(t, guarded, segmentKey(2))); err != nil {
		t.Errorf("with the marker: expected no error, found %v", err)
	}
}

func TestAnUploadCountsOnlyIfTheStoreShowsAMarker(t *testing.T) {
	for failure, counts := range map[error]bool{object.ErrCorrupt: true, object.ErrUnavailable: false, object.ErrDenied: false} {
		guarded, link, _ := emptiedStore()
		link.SetHook(func(op faulty.Op) error {
			if op.Key == format.MarkerKey {
				return object.NewError("head", op.Key, failure, nil)
			}
			return nil
		})

		if err := putInto(t, guarded, segmentKey(1)); (err == nil) != counts {
			t.Errorf("%v: expected the upload to count: %v, found %v", failure, counts, err)
		}
	}
}

func TestAnotherSitesNumberedObjectsAreNotReadFromAnEmptiedStore(t *testing.T) {
	for _, key := range []string{format.FolderSchemaEntries.In("c") + "1", format.FolderTables.In("c") + "t/metadata/v1.metadata.json"} {
		guarded, _, disk := emptiedStore()
		if err := putInto(t, disk, key); err != nil {
			t.Fatal(err)
		}

		_, err := guarded.GetRange(t.Context(), key, 0, make([]byte, 1))
		expectOutage(t, err)
	}
}
