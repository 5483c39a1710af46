package index

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

func TestABackfillKeepsToThePace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		segment := make([]byte, 20<<20+7)
		_, _ = rand.NewChaCha8([32]byte{}).Read(segment) // It never fails.

		store := memory.New(memory.Options{})
		r := NewReader(store, Options{Cluster: "c"})
		defer r.Close()
		if err := store.Put(t.Context(), format.ObjectKey("c", "x"), bytes.NewReader(segment), object.PutOptions{CRC32C: object.CRC32C(segment)}); err != nil {
			t.Fatal(err)
		}

		r.Pace().Store(1 << 20)
		began := time.Now()
		got := make([]byte, len(segment))
		if err := r.backfill(t.Context(), "x", got); err != nil || !bytes.Equal(got, segment) {
			t.Fatalf("expected the segment's bytes, found others, and the error %v", err)
		}

		if took := time.Since(began); took < 15*time.Second {
			t.Errorf("expected 20 MiB to take about 20 s at 1 MiB/s, found %v", took)
		}
		if counted := r.Pace().Backfilled.Load(); counted != int64(len(segment)) {
			t.Errorf("expected %d bytes to be counted, found %d", len(segment), counted)
		}
	})
}
