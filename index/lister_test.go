package index

import (
	"testing"
	"time"

	"thermocline/tiering/format"
	"thermocline/tiering/object/memory"
)

// A stream with a share of one piece needs one now, and the next two are due. The row in the object has more.
func TestASmallShareEndsARowOnlyBehindWhatIsDue(t *testing.T) {
	const pieceBytes = 256 << 10
	r := NewReader(memory.New(memory.Options{}), Options{})
	defer r.Close()

	f := &forecast{needed: pieceBytes, window: 4 * pieceBytes, shareBytes: pieceBytes, sliceBytes: pieceBytes}
	for i := range uint32(10) {
		f.add(piece{key: "x", Extent: format.Extent{Position: i * pieceBytes, Length: pieceBytes, FirstOffset: int64(i)}})
	}

	if l := r.ahead.list([]*forecast{f}, true, time.Time{}); len(l.pieces) != 3 || !l.due {
		t.Errorf("expected 3 pieces and read-ahead that is due, found %d and %v", len(l.pieces), l.due)
	}
}
