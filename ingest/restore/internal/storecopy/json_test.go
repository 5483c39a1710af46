package storecopy

import (
	"bytes"
	"context"
	"errors"
	"testing"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

// withoutChecksums is a store that names no CRC32C.
type withoutChecksums struct{ object.Store }

func (s withoutChecksums) Head(ctx context.Context, key string) (object.Info, error) {
	info, err := s.Store.Head(ctx, key)
	info.HasCRC, info.CRC32C = false, 0
	return info, err
}

func TestNoFlippedBitChangesAValueInAStoreWithoutChecksums(t *testing.T) {
	type record struct {
		End   int64  `json:"end"`
		Topic string `json:"topic"`
	}
	written := record{End: 100, Topic: `a,"crc32c":"`}

	intact, err := encodeJSON(written)
	must(t, err)
	store, key := withoutChecksums{memory.New(memory.Options{})}, EndsKey(cluster, "old")

	for bit := range 8 * len(intact) {
		body := bytes.Clone(intact)
		body[bit/8] ^= 1 << (bit % 8)
		must(t, store.Put(t.Context(), key, bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)}))

		var found record
		err := ReadEnds(t.Context(), store, key, &found)
		if err == nil && found != written || err != nil && !errors.Is(err, format.ErrCorrupt) {
			t.Errorf("%q: expected damage or %+v, found %+v and %v", body, written, found, err)
		}

		copyErr := endsItem(key).check(bytes.NewReader(body), object.CRC32C(body))
		if err != nil && copyErr == nil {
			t.Errorf("%q: expected the copier to find the damage too", body)
		}
	}
}

func TestJSONWithoutAChecksumOfItsOwnIsHeldAgainstTheStores(t *testing.T) {
	store, key := memory.New(memory.Options{}), EndsKey(cluster, "old")
	body := []byte(`{"end":100}` + "\n")
	must(t, store.Put(t.Context(), key, bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)}))

	var ends map[string]int64
	must(t, ReadEnds(t.Context(), store, key, &ends))

	for at := int64(0); store.Corrupt(key, at); at++ {
		if err := ReadEnds(t.Context(), store, key, &ends); !errors.Is(err, format.ErrCorrupt) {
			t.Errorf("byte %d: expected damage, found %v and %v", at, ends, err)
		}
		store.Corrupt(key, at)
	}
}
