package storecopy

import (
	"bytes"
	"testing"

	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/schemalog"
)

func TestDiscardKeepsTheSchemasThatBothSitesHave(t *testing.T) {
	const cluster, entries = "c", 50

	// The old site's entry at that number is missing, or is another.
	for name, c := range map[string]struct {
		at   uint64
		body string
		kept int
	}{
		"the same log":    {0, "", entries - 1},
		"a hole":          {20, "", 18},
		"another history": {33, "other", 31},
		"nothing common":  {1, "other", 0},
	} {
		from, to := memory.New(memory.Options{}), memory.New(memory.Options{})
		write := func(store object.Store, number uint64, body string) {
			o := object.PutOptions{CRC32C: object.CRC32C([]byte(body))}
			if err := store.Put(t.Context(), schemalog.EntryKey(cluster, number), bytes.NewReader([]byte(body)), o); err != nil {
				t.Fatal(err)
			}
		}

		for number := uint64(1); number <= entries; number++ {
			write(from, number, "same")
			if number != c.at {
				write(to, number, "same")
			} else if c.body != "" {
				write(to, number, c.body)
			}
		}

		if err := Discard(t.Context(), from, to, cluster, nil); err != nil {
			t.Fatal(err)
		}
		left, err := schemaEntries(t.Context(), to, cluster)
		if err != nil || len(left) != c.kept || c.kept > 0 && left[c.kept-1] != uint64(c.kept) {
			t.Errorf("%s: expected the first %d entries, found %v and the error %v", name, c.kept, left, err)
		}
	}
}
