package storecopy

import (
	"context"
	"testing"
	"time"

	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

// withRival is a store in which another writer comes just before the first Head.
type withRival struct {
	object.Store
	by func()
}

func (s *withRival) Head(ctx context.Context, key string) (object.Info, error) {
	if by := s.by; by != nil {
		s.by = nil
		by()
	}
	return s.Store.Head(ctx, key)
}

// The command and each broker write the final handover into the old store, all at about the same time.
func TestTwoWritersOfAFinalHandoverKeepTheTimeOfTheRequest(t *testing.T) {
	now := time.Now()
	ctx, store := t.Context(), memory.New(memory.Options{Now: func() time.Time { return now }})
	succeeds := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	request := (*Handover)(nil).Next(Closing, "copy")
	succeeds(request.WriteOver(ctx, store, "c", "o"))
	want, err := request.HeldSince(ctx, store, "c", "o")
	succeeds(err)
	now = now.Add(time.Minute)

	final := request.Next(Replaced, "copy")
	late := &withRival{store, func() { succeeds(final.WriteOver(ctx, store, "c", "o")) }}
	succeeds(final.WriteOver(ctx, late, "c", "o"))

	h, err := ReadHandover(ctx, store, "c", "o")
	succeeds(err)
	if h.Since != want {
		t.Errorf("expected the request's time %d, found %d", want, h.Since)
	}
}
