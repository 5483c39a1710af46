package marker

import (
	"errors"
	"strings"
	"testing"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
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

	if _, err := store.Delete(t.Context(), []string{format.MarkerKey}); err != nil {
		t.Fatal(err)
	}
	if _, _, err := Cluster(t.Context(), store); !errors.Is(err, object.ErrNotFound) {
		t.Errorf("with nothing but the steps: expected an empty store, found %v", err)
	}

	if err := store.Put(t.Context(), format.CutKey("c", 1), strings.NewReader(""), object.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, _, err := Cluster(t.Context(), store); !errors.Is(err, ErrMoved) {
		t.Errorf("without the marker: expected %v, found %v", ErrMoved, err)
	}
}

func TestADamagedStepNamesItsRemedy(t *testing.T) {
	for _, content := range []string{"", `{"v":1,"sta`, `{"v":1,"state":"fillinf"}`} {
		store := memory.New(memory.Options{})
		err := store.Put(t.Context(), Step{Number: 1}.key(), strings.NewReader(content), object.PutOptions{CRC32C: object.CRC32C([]byte(content))})
		if err != nil {
			t.Fatal(err)
		}

		if _, err := LastStep(t.Context(), store); !Unreadable(err) || !strings.Contains(err.Error(), "delete the folder "+StepPrefix) {
			t.Errorf("%q: expected an unreadable step and its remedy, found %v", content, err)
		}
	}
}
