package survey

import (
	"strings"
	"testing"

	"thermocline/ingest/archive"
)

func TestAFullBucketIsNamedFirst(t *testing.T) {
	for _, blocked := range []float64{0, 60} {
		f := health(func(w *world) {
			w.led.Blocked, w.told[2].Remarks = blocked, []string{"the bucket is full: " + archive.FullRemedy}
		})
		if f.Level != Warning || !strings.HasPrefix(f.What, "The bucket is full") || !strings.Contains(f.Do, "Raise the quota") {
			t.Errorf("uploads blocked for %v s: expected the full bucket with its remedy, found %+v", blocked, f)
		}
	}
}
