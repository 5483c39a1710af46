package mirror

import (
	"errors"
	"testing"
)

func TestTheCopysLastRecordIsComparedUntilTheSourceHasTrimmedIt(t *testing.T) {
	m := &mirror{source: holding(t, "source", "a", "x", "y"), target: holding(t, "target", "a", "b")}

	for start, want := range map[int64]error{1: errDiverged, 2: nil} {
		p := pairOf(t, m, 3, 2)
		p.from.start = start

		l := &lane{mirror: m, troubles: &troubles{}}
		l.findLast(t.Context(), p)
		if err := errors.Join(l.troubles.first()...); !errors.Is(err, want) {
			t.Errorf("a source that begins at offset %d: expected %v, found %v", start, want, err)
		}
	}
}
