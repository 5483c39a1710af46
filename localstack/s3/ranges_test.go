package s3

import (
	"bytes"
	"testing"

	"thermocline/tiering/object"
	"thermocline/tiering/object/objecttest"
)

// The requests follow each other on one connection, so a byte too many would also spoil the next response.
func TestLargeRangesHaveTheirBytes(t *testing.T) {
	body := objecttest.Random(1, 5<<20+4099)
	for _, adapter := range adapters {
		t.Run(adapter, func(t *testing.T) {
			s := open(t, adapter, object.Options{MaxConns: 1})
			objecttest.Put(t, s, "x", body)
			for _, r := range []struct{ from, n int }{
				{1, sendfileBytes - 1},
				{1, sendfileBytes},
				{0, sendfileBytes + 1},
				{4097, 5<<20 + 1}, // more than the socket takes at once
				{0, len(body)},
				{len(body) - sendfileBytes - 3, sendfileBytes + 3},
				{len(body) - sendfileBytes - 3, 1 << 20}, // beyond the end
			} {
				p, want := make([]byte, r.n), body[r.from:min(r.from+r.n, len(body))]
				n, err := s.GetRange(t.Context(), "x", int64(r.from), p)
				if err != nil || !bytes.Equal(p[:n], want) {
					t.Errorf("%d bytes at %d: expected %d bytes of the object, found %d that differ (%v)", r.n, r.from, len(want), n, err)
				}
			}
		})
	}
}
