package storecopy

import (
	"context"
	"strings"
	"sync"
	"testing"

	"thermocline/tiering/object"
)

// cachedListings is a store behind a cache that keeps the first response to each listing.
type cachedListings struct {
	object.Store
	kept sync.Map
}

func (c *cachedListings) List(ctx context.Context, prefix, after string, fn func(object.Info) bool) error {
	var infos []object.Info
	err := c.Store.List(ctx, prefix, after, func(i object.Info) bool {
		infos = append(infos, i)
		return true
	})
	if err != nil {
		return err
	}

	kept, _ := c.kept.LoadOrStore([2]string{prefix, after}, infos)
	for _, info := range kept.([]object.Info) {
		if !fn(info) {
			break
		}
	}
	return nil
}

func TestNoMoveBeginsThroughACache(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		o := s.options(nil)
		o.From = &cachedListings{Store: o.From}

		if err := s.move(o); err == nil || !strings.Contains(err.Error(), "turn off any cache") {
			s.t.Errorf("expected the cache to be named, found %v", err)
		}
		if found := s.differences(s.old); len(found) > 0 {
			s.t.Errorf("expected the cluster to stay in the old store, found %q", found)
		}
	})
}

// Whoever believes --give-up empties the new store.
func TestNoMoveIsGivenUpThroughACache(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		cached := &cachedListings{Store: s.old}
		s.must(checkStays(s.t.Context(), cached))

		// The command is cut off before it changes the marker.
		m := NewMover(s.options(nil))
		s.must(m.begin(s.t.Context()))
		s.must(m.catchUp(s.t.Context()))
		s.must(m.switchOver(s.t.Context()))

		if err := GiveUp(s.t.Context(), cached); err == nil {
			s.t.Error("expected a refusal, since the cluster has moved")
		}
	})
}
