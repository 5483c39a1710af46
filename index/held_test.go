package index_test

import (
	"testing"
	"testing/synctest"

	"thermocline/index"
)

// The cache is full, and more than half of it is held. The rest can make way for a copy.
func TestACopyForAResponseDropsWhatNobodyHolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const cacheBytes, batchBytes, batches = 16 << 20, 2<<20 - 1000, 8
		var large []stamped
		for minute := range int64(batches) {
			large = append(large, stamped{minute, batchBytes})
		}
		w := stampedWorld(t, large)
		w.readFrom(w.mem, index.Options{DataBytes: cacheBytes})

		var data *index.Data
		for offset := range int64(batches) {
			var err error
			if data, err = w.reader.Read(t.Context(), index.ReadRequest{Partition: w.partition(0), Offset: offset, MinOne: true}); err != nil {
				t.Fatal(err)
			}

			if offset < 2 {
				data.Release()
			} else {
				t.Cleanup(data.Release)
			}
		}

		cached := data.Pieces
		copied := &data.ForResponse(cached)[0][0] != &cached[0][0]
		if used := w.reader.Stats().DataBytes; !copied || used > cacheBytes {
			t.Errorf("expected a copy within %d bytes, found %d bytes and a copy: %v", cacheBytes, used, copied)
		}
	})
}
