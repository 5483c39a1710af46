package batch

import (
	"hash/crc32"
	"math/rand/v2"
	"testing"
)

func TestUpdateCRCEqualsASumOfTheBytes(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for range 200 {
		b := build(BuilderOptions{}, samples(rng.Uint64(), 1+rng.IntN(3), rng.IntN(3*combineFrom)))
		b.Stamp(rng.Int64N(1<<40), rng.Int32())

		before := rng.Uint32()
		if want, found := crc32.Update(before, castagnoli, b), b.UpdateCRC(before); found != want {
			t.Fatalf("%d bytes: expected %08x, found %08x", len(b), want, found)
		}
	}
}

// A sum that was taken of the damaged bytes would vouch for them.
func TestUpdateCRCDoesNotCoverLaterDamage(t *testing.T) {
	builder := NewBuilder(BuilderOptions{})
	builder.Add(1, nil, make([]byte, combineFrom))
	b := builder.Build()

	b[len(b)/2] ^= 1
	if b.UpdateCRC(0) == crc32.Checksum(b, castagnoli) {
		t.Error("the checksum matches the damaged bytes")
	}
}
