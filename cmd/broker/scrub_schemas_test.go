package broker

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"thermocline/ingest/upkeep"
	"thermocline/metadata/schema"
	"thermocline/tiering"
	"thermocline/tiering/object"
	"thermocline/tiering/schemalog"
)

// The manual has operators keep a former store until a scrub finds nothing missing.
func TestAScrubFindsEachLostSchema(t *testing.T) {
	t.Parallel()
	const entries = 3
	b := startBrokers(t, 1, "store.url", "file://"+t.TempDir())[0]
	for size := range entries {
		registerFixed(t, b, size+1)
	}

	expectDamage := func(w upkeep.Wish, keys ...string) {
		t.Helper()
		found := scrubFirstShard(t, b, w)
		if int(found.Damaged) != len(keys) || len(keys) > 0 && !strings.Contains(found.Damage[0].Problem, keys[0]) {
			t.Fatalf("%+v: expected damage of %v, found %+v", w, keys, found.Damage)
		}
	}
	expectDamage(upkeep.Wish{Verify: true})

	for number := range uint64(entries) {
		key := schemalog.EntryKey(b.view.Cluster().Info.ID, number+1)

		garbage := []byte("garbage\n")
		if err := b.uploads.Put(t.Context(), key, bytes.NewReader(garbage), object.PutOptions{CRC32C: object.CRC32C(garbage)}); err != nil {
			t.Fatal(err)
		}
		expectDamage(upkeep.Wish{Verify: true}, key)

		if _, err := b.uploads.Delete(t.Context(), []string{key}); err != nil {
			t.Fatal(err)
		}
		expectDamage(upkeep.Wish{DryRun: true}, key)
		expectDamage(upkeep.Wish{})
		expectDamage(upkeep.Wish{DryRun: true, Verify: true})
	}
}

func registerFixed(t *testing.T, b *Broker, size int) {
	text := fmt.Sprintf(`{"type":"fixed","name":"F","size":%d}`, size)
	request := schema.Request{Subject: fmt.Sprint("s", size), Schema: schema.Schema{Text: text}}

	_, err := b.station.Schemas().Change(t.Context(), func(s *schema.State) (*schema.Proposal, error) {
		_, proposal, err := s.Register(request)
		return proposal, err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func scrubFirstShard(t *testing.T, b *Broker, w upkeep.Wish) (found tiering.ScrubReport) {
	until(t, func() (err error) {
		r, open := b.replicas.Get(1)
		if !open || !r.Leadership().Ready {
			return fmt.Errorf("broker %d does not lead shard 1", b.id)
		}

		found, err = b.upkeep.Scrub(t.Context(), r, w)
		return err
	})
	return found
}
