package index_test

import (
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
)

// The consumer has got little since its read-ahead was last listed, and each response has room for few partitions.
func TestPartitionsShareAGetAfterASeek(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := historyOf(t, 60, 20)
		w.maxWait = time.Second
		consumer := w.readFrom(w.mem, index.Options{})

		fetch := func(times, maxBytes int) (gets int64) {
			before := w.reader.Stats().Gets
			for w.maxBytes = maxBytes; times > 0; times-- {
				if err := w.fetch(consumer); err != nil {
					t.Fatal(err)
				}
				<-time.After(10 * time.Millisecond)
			}
			return w.reader.Stats().Gets - before
		}

		fetch(1, 80<<10)
		fetch(1, 4<<10)

		for _, p := range w.parts {
			p.at = len(p.batches) * 9 / 10
		}
		if gets := fetch(60, 4<<10); gets > 20 {
			t.Errorf("expected at most 20 GETs for 60 responses, found %d", gets)
		}
	})
}
