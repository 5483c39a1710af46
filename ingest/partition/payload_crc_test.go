package partition

import (
	"hash/crc32"
	"math/rand/v2"
	"testing"

	"thermocline/wal/batch"
)

var payloadCRC = NewSet(Options{}).PayloadCRC

// mixedPayload has small and large batches, and commands between them.
func mixedPayload(t *testing.T, rng *rand.Rand) (payload []byte) {
	d := newDriver(t, Options{})
	d.create(key(1, 0))

	for ticket := range uint64(1 + rng.IntN(8)) {
		var command any = &AllocateProducerIDs{Count: 1}
		if ticket == 0 || rng.IntN(3) > 0 {
			builder := batch.NewBuilder(batch.BuilderOptions{})
			builder.Add(1, nil, make([]byte, rng.IntN(64<<10)))
			command = &Produce{Key: key(1, 0), Batch: builder.Build()}
		}
		payload, _ = d.s.Prepare(command, 5, ticket+1, 0, payload)
	}
	return payload
}

// The log and other releases sum the bytes.
func TestPayloadCRCEqualsASumOfTheBytes(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for range 100 {
		payload := mixedPayload(t, rng)
		want(t, "checksum", payloadCRC(payload), crc32.Checksum(payload, castagnoli))
	}
}

// A follower runs both checks, and no bit may escape them, be it inside or outside of a batch's own CRC.
func TestEveryDamageFailsOneOfTheChecks(t *testing.T) {
	rng := rand.New(rand.NewPCG(2, 1))
	for range 20 {
		payload := mixedPayload(t, rng)
		crc := payloadCRC(payload)

		for try := range 400 {
			at := try // The first hundred are in the headers.
			if try >= 100 || at >= len(payload) {
				at = rng.IntN(len(payload))
			}

			bit := byte(1) << rng.IntN(8)
			payload[at] ^= bit
			if CheckPayload(payload) == nil && payloadCRC(payload) == crc {
				t.Fatalf("a wrong bit in byte %d of %d has passed", at, len(payload))
			}
			payload[at] ^= bit
		}
	}
}
