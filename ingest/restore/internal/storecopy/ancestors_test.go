package storecopy

import (
	"errors"
	"io"
	"strings"
	"testing"

	"thermocline/tiering/format"
	"thermocline/tiering/object/memory"
)

func TestAHugeEndsObjectIsNotRead(t *testing.T) {
	huge := io.NewSectionReader(strings.NewReader("{}"), 0, 1<<30)
	if err := endsItem("ends").check(huge, 0); !errors.Is(err, format.ErrCorrupt) {
		t.Errorf("expected it to count as damaged, found %v", err)
	}
}

func TestAFlippedBitInTheEndsIsDamage(t *testing.T) {
	store, key := memory.New(memory.Options{}), EndsKey(cluster, "old")
	must(t, WriteJSON(t.Context(), store, key, map[string]int64{"end": 100}))

	var ends struct{ End int64 }
	must(t, ReadEnds(t.Context(), store, key, &ends))

	for at := int64(0); store.Corrupt(key, at); at++ {
		if err := ReadEnds(t.Context(), store, key, &ends); !errors.Is(err, format.ErrCorrupt) {
			t.Errorf("byte %d: expected damage, found %v and %v", at, ends, err)
		}
		store.Corrupt(key, at)
	}
}
