package tiering

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
)

// An upload is ended for standing still, not for taking long.
func TestUploadLastsAsLongAsItMoves(t *testing.T) {
	const window = 500 * time.Millisecond
	store := faulty.New(memory.New(memory.Options{}), 1)
	data := make([]byte, 2<<20)
	body, o := bytes.NewReader(data), object.PutOptions{CRC32C: object.CRC32C(data)}
	store.SetObject("slow", faulty.Ailment{BytesPerSecond: 1 << 20})
	start := time.Now()
	if err := putMoving(t.Context(), store, "slow", body, o, window, movesLeast); err != nil || time.Since(start) < 3*window {
		t.Fatalf("after %v: %v", time.Since(start), err)
	}
	store.SetObject("stuck", faulty.Ailment{Hangs: true})
	if err := putMoving(t.Context(), store, "stuck", body, o, window, movesLeast); !errors.Is(err, errStalled) {
		t.Fatalf("expected an end for standing still, found %v", err)
	}
}
