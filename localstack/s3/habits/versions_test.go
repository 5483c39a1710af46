package habits

import (
	"errors"
	"testing"

	"thermocline/tiering/object"
	"thermocline/tiering/object/objecttest"
)

func TestAVersionThatIsKeptKeepsItsDeleteMarker(t *testing.T) {
	onBothAdapters(t, Habits{OmitsIsLatest: true}, func(t *testing.T, at site) {
		at, _ = at.versioned(t)
		s := at.with("&versions=delete").open(t, nil)
		objecttest.Put(t, s, "id/segments/1", []byte("erased"))
		remove(t, s, "id/segments/1")
		if _, err := s.Head(t.Context(), "id/segments/1"); !errors.Is(err, object.ErrNotFound) {
			t.Errorf("expected the deleted object to stay away, found %v", err)
		}
	})
}
