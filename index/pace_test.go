package index

import (
	"reflect"
	"testing"

	"thermocline/tiering/object/memory"
)

func TestSizeOfGetsUnderAPace(t *testing.T) {
	r := NewReader(memory.New(memory.Options{}), Options{})
	defer r.Close()
	for rate, want := range map[int64]int64{
		0:                        getUsual,
		1:                        firstReadAhead,
		pacedGetsPerSecond << 20: 1 << 20,
		1 << 40:                  getUsual,
	} {
		r.Pace().Store(rate)
		if size := r.ahead.getSize(1 << 30); size != want {
			t.Errorf("at %d bytes a second: expected GETs of %d bytes, found %d", rate, want, size)
		}
	}
}

// Programs may compare a Meter, or a struct that holds one.
func TestMeterIsComparable(t *testing.T) {
	if !reflect.ValueOf(new(Meter)).Elem().Comparable() {
		t.Error("expected a comparable Meter, found a field that is a function, a slice or a map")
	}
}
