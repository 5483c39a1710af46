package erasure

import (
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

// progress030 has the members that version 0.3.0 knows, and computes its checksum of.
type progress030 struct {
	Digest   uint64 `json:"digest"`
	Pending  int64  `json:"pending,omitempty"`
	Purging  int64  `json:"purging,omitempty"`
	After    uint64 `json:"after,omitempty"`
	Deleting []struct {
		Since   int64  `json:"since"`
		Index   uint64 `json:"index"`
		Purged  int64  `json:"purged"`
		Deleted int64  `json:"deleted,omitempty"`
	} `json:"deleting,omitempty"`
	CRC32C uint32 `json:"crc32c,omitempty"`
}

func TestVersion030FindsTheProgressSound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &shard{}
		s.remove(3)
		e := promotedEraser(s, memory.New(memory.Options{}), time.Now())
		lead(t.Context(), e, time.Hour)
		if err := e.Scrubbed(t.Context()); err != nil || e.AwaitsScrub() {
			t.Fatalf("expected the scrub to be recorded, found %v", err)
		}

		var old progress030
		if err := json.Unmarshal(e.stored, &old); err != nil {
			t.Fatal(err)
		}
		stored := old.CRC32C
		old.CRC32C = 0

		body, err := json.Marshal(old)
		if err != nil || object.CRC32C(body) != stored {
			t.Errorf("it computes the checksum %08x of %s: %v", object.CRC32C(body), e.stored, err)
		}
	})
}
