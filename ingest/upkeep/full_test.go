package upkeep

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

func TestASegmentThatARestoreFollowsGoesLast(t *testing.T) {
	var segments []tiering.StoredSegment
	for i, kind := range "xoxoxx" { // x is dead
		segments = append(segments, tiering.StoredSegment{Name: format.Name{Number: uint64(i + 1)}, Dead: kind == 'x'})
	}
	for _, c := range []struct {
		covered uint64
		overdue time.Duration
		due     string
	}{
		{6, -time.Second, "[]"},
		{6, 0, "[6 5 3 1]"},
		{2, 0, "[6 5 1]"},
		{0, 0, "[6 5]"},
		{0, strandDelay, "[6 5 3 1]"},
	} {
		var due []uint64
		for _, s := range dueSegments(segments, c.covered, func(format.Name) time.Duration { return c.overdue }) {
			due = append(due, s.Name.Number)
		}
		if fmt.Sprint(due) != c.due {
			t.Errorf("covered up to %d, overdue by %v: expected %s, found %v", c.covered, c.overdue, c.due, due)
		}
	}
}

func TestNothingIsFreedBesideAnUnknownCheckpoint(t *testing.T) {
	store, body := memory.New(memory.Options{}), []byte("of a restored cluster")
	if _, err := checkpointed(t.Context(), store, "c", 0, 1); err != nil {
		t.Fatal(err)
	}
	if err := store.Put(t.Context(), format.CutKey("c", 1), bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)}); err != nil {
		t.Fatal(err)
	}
	if _, err := checkpointed(t.Context(), store, "c", 0, 1); err == nil {
		t.Error("expected an error")
	}
}
