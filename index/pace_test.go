package index

import (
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
