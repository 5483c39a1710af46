package archive

import (
	"context"
	"errors"
	"fmt"

	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// This file is about listings that end too soon. One empty page is enough for that, and the objects after it seem not to exist.

// ConfirmingListings returns a store whose listings end only once a further one has shown nothing more.
// It is for a caller that will not look again, or that deletes by what it sees. nil stays nil.
func ConfirmingListings(store object.Store) object.Store {
	if _, confirms := store.(confirming); confirms || store == nil {
		return store
	}
	return confirming{store}
}

type confirming struct{ object.Store }

// List implements object.Store.
func (s confirming) List(ctx context.Context, prefix, after string, fn func(object.Info) bool) error {
	for first := true; ; first = false {
		from, wanted := after, true
		err := s.Store.List(ctx, prefix, from, func(i object.Info) bool {
			after = max(after, i.Key)
			wanted = fn(i)
			return wanted
		})
		if err != nil || !wanted || after == from && !first {
			return err
		}
	}
}

// Unwrap implements object.Wrapper.
func (s confirming) Unwrap() object.Store { return s.Store }

// CheckUnlisted is for a listing that should have shown some objects, and has shown none.
// It reports an outage if the store has one of them. It asks for the first few only.
func CheckUnlisted(ctx context.Context, store object.Store, keys ...string) error {
	for _, key := range keys[:min(len(keys), probesMin)] {
		_, err := store.Head(ctx, key)
		if err == nil {
			return fmt.Errorf("its listing has left out %s, so it may hide newer objects too. Try again once the store lists them: %w", key, object.ErrUnavailable)
		}
		if !errors.Is(err, object.ErrNotFound) && !errors.Is(err, object.ErrCorrupt) {
			return err
		}
	}
	return nil
}

// CheckUnlistedSegments is CheckUnlisted for the segments that a shard's manifest refers to.
func CheckUnlistedSegments(ctx context.Context, store object.Store, cluster string, m *format.Manifest) error {
	var keys []string
	_, err := tiering.EachReference(ctx, store, cluster, m, func(r tiering.Reference) error {
		if r.Leads != nil && len(keys) >= probesMin {
			return tiering.SkipRun
		}
		if r.Name.Kind == format.KindSegment && len(keys) < probesMin {
			keys = append(keys, format.ObjectKey(cluster, r.Name.Key()))
		}
		return nil
	})
	if err != nil {
		return err
	}
	return CheckUnlisted(ctx, store, keys...)
}
