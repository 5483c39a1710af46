package restore

import (
	"testing"
	"testing/synctest"

	"thermocline/ingest/partition"
	"thermocline/metadata"
)

// The segments behind a lost one do not return, but consumers have seen their offsets.
// A copy may have a topic of which only those segments tell.
func TestOffsetsBehindAGapCountAsUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, keys, _ := sixSegments(t)
		f.write(f.topic("new", 2), 0, 7)
		f.upload(1, true, false)
		f.lose(keys[3])

		var used usedOffsets
		f.must(used.addEndsIn(t.Context(), f.store))
		for id, want := range map[byte]int64{1: 60, 2: 7} {
			if found := used.ends[partition.Key{Topic: metadata.TopicID{id}}]; found != want {
				t.Errorf("topic %d: expected the end %d, found %d", id, want, found)
			}
		}
	})
}
