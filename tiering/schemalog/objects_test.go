package schemalog

import (
	"bytes"
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/metadata/schema"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/wal/sleep"
)

// People repeat these changes at another site. A deletion without its versions would take the whole subject there.
func TestAChangeIsDescribedSoThatItCanBeRepeated(t *testing.T) {
	store := memory.New(memory.Options{})
	l, stop := start(t, store, "")
	defer stop()

	type decision = func(*schema.State) (*schema.Proposal, error)
	add := func(n int) decision {
		return func(s *schema.State) (*schema.Proposal, error) {
			_, p, err := s.Register(schema.Request{Subject: "s", Schema: schema.Schema{Text: text(n)}})
			return p, err
		}
	}
	configure := func(subject string, to schema.Config) decision {
		return func(s *schema.State) (*schema.Proposal, error) {
			return s.Configure(subject, false, func(c *schema.Config) { *c = to })
		}
	}
	remove := func(version int32, permanent bool) decision {
		return func(s *schema.State) (*schema.Proposal, error) {
			return s.Delete(schema.Place{Subject: "s", Version: version}, permanent)
		}
	}

	for _, decide := range []decision{
		configure("", schema.Config{Level: "NONE"}), add(1), add(2), add(3), remove(2, false), remove(2, true), remove(0, false),
		configure("s", schema.Config{Normalize: new(true), Mode: "READONLY"}), configure("s", schema.Config{}),
	} {
		if _, err := l.Change(t.Context(), decide); err != nil {
			t.Fatal(err)
		}
	}

	want := []string{
		`entry 1: configure, subject "", to {"level":"NONE"}`,
		`entry 2: add, subject "s", schema id 1, version 1`,
		`entry 3: add, subject "s", schema id 2, version 2`,
		`entry 4: add, subject "s", schema id 3, version 3`,
		`entry 5: delete, subject "s", version 2`,
		`entry 6: purge, subject "s", version 2`,
		`entry 7: delete, subject "s", version 1, version 3`,
		`entry 8: configure, subject "s", to {"normalize":true,"mode":"READONLY"}`,
		`entry 9: configure, subject "s", to {}`,
	}
	if found, err := OnlyIn(t.Context(), store, memory.New(memory.Options{}), names.cluster); err != nil || !slices.Equal(found, want) {
		t.Errorf("expected %q, found %q, %v", want, found, err)
	}
}

// distant is a store at another site.
type distant struct{ object.Store }

const roundTrip = 50 * time.Millisecond

// GetRange implements object.Store.
func (d distant) GetRange(ctx context.Context, key string, offset int64, p []byte) (int, error) {
	sleep.For(ctx, roundTrip)
	return d.Store.GetRange(ctx, key, offset, p)
}

func TestLongLogsAreNotComparedOneRequestAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const entries = 320
		store := distant{memory.New(memory.Options{})}
		for number := range uint64(entries) {
			body := []byte("entry")
			if err := store.Put(t.Context(), names.entryKey(1+number), bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)}); err != nil {
				t.Fatal(err)
			}
		}

		began := time.Now()
		found, err := OnlyIn(t.Context(), store, store, names.cluster)
		if trips := time.Since(began) / roundTrip; err != nil || len(found) > 0 || trips > entries/4 {
			t.Errorf("expected no difference within %d round trips, found %q and %v after %d", entries/4, found, err, trips)
		}

		ctx, cancel := context.WithTimeout(t.Context(), 3*roundTrip)
		defer cancel()
		if _, err := OnlyIn(ctx, store, store, names.cluster); err == nil {
			t.Error("expected a comparison that was cut off to fail")
		}
	})
}
