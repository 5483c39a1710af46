package marker

import (
	"errors"
	"testing"

	"thermocline/tiering/format"
	"thermocline/tiering/object/memory"
)

// A move changes the marker last, and may be cut off before.
func TestAStoreIsOutdatedOnceTheClusterHasLeftIt(t *testing.T) {
	store := memory.New(memory.Options{})
	if err := Write(t.Context(), store, format.Marker{Cluster: "c", ID: "id"}); err != nil {
		t.Fatal(err)
	}

	step := Step{Move: "m", Cluster: "c", To: "file:///new"}
	for _, state := range []State{Paused, Reopened, Paused, Left} {
		var err error
		if step, err = TakeStep(t.Context(), store, step.Then(state)); err != nil {
			t.Fatal(err)
		}

		var want error
		if state == Left {
			want = ErrMoved
		}
		if _, _, err := Cluster(t.Context(), store); !errors.Is(err, want) {
			t.Errorf("%s: expected %v, found %v", state, want, err)
		}
	}
}
