package storecopy

import (
	"bytes"
	"slices"
	"testing"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

// A damaged one would close the gap for every check that goes by sizes.
func TestOnlyIntactSegmentsAreBroughtFromTheOldStore(t *testing.T) {
	from, to := memory.New(memory.Options{}), memory.New(memory.Options{})
	for index := range uint64(3) {
		putOneRecord(t, from, 1, index+1)
	}
	keys := slices.Clone(from.Keys())

	overwrite := func(key string, body []byte) {
		must(t, from.Put(t.Context(), key, bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)}))
	}

	first, err := readWhole(t.Context(), from, keys[0])
	must(t, err)
	overwrite(keys[1], first)

	last, err := readWhole(t.Context(), from, keys[2])
	must(t, err)
	last[format.SegmentHeaderLen] ^= 1
	overwrite(keys[2], last)

	copied, err := CopyObjects(t.Context(), from, to, keys)
	if must(t, err); copied != 1 || !slices.Equal(to.Keys(), keys[:1]) {
		t.Errorf("expected only %s, found %d objects: %v", keys[0], copied, to.Keys())
	}
}
