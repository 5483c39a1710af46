package tiering_test

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/tieringtest"
)

// truncating says of its first segment what a file:// store says of a truncated file.
type truncating struct {
	object.Store
	first string
}

func (s *truncating) Head(ctx context.Context, key string) (object.Info, error) {
	_, below, _ := strings.Cut(key, "/")
	if name, err := format.ParseName(below); err == nil && name.Kind == format.KindSegment && s.first == "" {
		s.first = name.Key()
		return object.Info{}, object.NewError("head", key, object.ErrCorrupt, io.ErrUnexpectedEOF)
	}
	return s.Store.Head(ctx, key)
}

func TestATruncatedSegmentIsMissingAndHidesNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shard, mem := tieringtest.New(1), memory.New(memory.Options{})
		_, lost := lackingASegment(t, shard, mem, io.Discard)

		store := &truncating{Store: mem}
		keys, runLost, err := tiering.Missing(t.Context(), store, "c", shard.Manifest(), nil)
		if want := []string{store.first, lost}; err != nil || runLost || !slices.Equal(keys, want) {
			t.Errorf("expected %q, found %q, and a lost run: %v: %v", want, keys, runLost, err)
		}
	})
}

func TestScrubNamesATruncatedSegment(t *testing.T) {
	s := newScrubbed(t)
	key := format.ObjectKey(cluster, s.shard.Manifest().Segments[0].Key)
	if _, err := s.store.Delete(t.Context(), []string{key}); err != nil { // No listing may confirm its size.
		t.Fatal(err)
	}

	s.o.Store = &truncating{Store: s.store}
	if r := s.scrub(); r.Damaged != 1 || r.Damage[0].Object != key || !strings.Contains(r.Damage[0].Problem, io.ErrUnexpectedEOF.Error()) {
		t.Errorf("expected %s to be truncated, found %+v", key, r.Damage)
	}
}
