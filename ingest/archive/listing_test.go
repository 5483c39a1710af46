package archive

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

func storeWith(t *testing.T, keys ...string) object.Store {
	store := memory.New(memory.Options{})
	for _, key := range keys {
		if err := store.Put(t.Context(), key, strings.NewReader("x"), object.PutOptions{CRC32C: object.CRC32C([]byte("x"))}); err != nil {
			t.Fatal(err)
		}
	}
	return store
}

func TestAConfirmedListingEndsWhenItsCallerHasEnough(t *testing.T) {
	var shown []string
	err := ConfirmingListings(storeWith(t, "a", "b")).List(t.Context(), "", "", func(i object.Info) bool {
		shown = append(shown, i.Key)
		return false
	})

	if err != nil || !slices.Equal(shown, []string{"a"}) {
		t.Errorf("expected only the first key, found %v and %v", shown, err)
	}
}

func TestAnEmptyListingCountsOnlyIfKnownObjectsAreGone(t *testing.T) {
	cases := map[string]struct {
		store object.Store
		want  error
	}{
		"both are gone":             {storeWith(t), nil},
		"the first has expired":     {storeWith(t, "b"), object.ErrUnavailable},
		"the store does not answer": {headless{storeWith(t)}, object.ErrUnavailable},
	}

	for name, c := range cases {
		if err := CheckUnlisted(t.Context(), c.store, "a", "b"); !errors.Is(err, c.want) {
			t.Errorf("%s: expected %v, found %v", name, c.want, err)
		}
	}
}
