package tiering_test

import (
	"context"
	"slices"
	"testing"

	"thermocline/tiering/object"
)

// emptyListing answers one listing with nothing.
type emptyListing struct {
	object.Store
	// left counts the listings down to that one.
	left int
}

// List implements object.Store.
func (s *emptyListing) List(ctx context.Context, prefix, after string, fn func(object.Info) bool) error {
	if s.left--; s.left == 0 {
		return nil
	}
	return s.Store.List(ctx, prefix, after, fn)
}

func TestAnEmptyListingMakesAScrubFindNoDamage(t *testing.T) {
	s := newScrubbed(t)
	before := slices.Clone(s.store.Keys())

	for at, reached := 1, true; reached; at++ {
		store := &emptyListing{Store: s.store, left: at}
		s.o.Store, s.o.Verify = store, true

		if found := s.scrub(); found.Damaged > 0 || !slices.Equal(s.store.Keys(), before) {
			t.Errorf("listing %d is empty: expected a whole store, found %+v", at, found)
		}
		reached = store.left <= 0
	}
}
