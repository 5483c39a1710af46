package marker

import (
	"errors"
	"testing"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

func TestAbsenceCountsOnlyBesideTheMarker(t *testing.T) {
	inner := memory.New(memory.Options{})
	store := ProvingAbsence(inner)

	expect := func(ofAnObject, ofAFolder error) {
		t.Helper()
		_, head := store.Head(t.Context(), "c/a")
		_, get := store.GetRange(t.Context(), "c/a", 0, make([]byte, 1))
		for _, err := range []error{head, get} {
			if !errors.Is(err, ofAnObject) || errors.Is(err, object.ErrNotFound) != (ofAnObject == object.ErrNotFound) {
				t.Errorf("an object: expected %v alone, found %v", ofAnObject, err)
			}
		}

		if err := store.List(t.Context(), "c/", "", func(object.Info) bool { return true }); !errors.Is(err, ofAFolder) {
			t.Errorf("a folder: expected %v, found %v", ofAFolder, err)
		}
	}

	expect(object.ErrUnavailable, object.ErrUnavailable)

	if err := Write(t.Context(), inner, format.Marker{Cluster: "c", ID: "id"}); err != nil {
		t.Fatal(err)
	}
	expect(object.ErrNotFound, nil)
}
