package marker

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// ProvingAbsence returns a store that calls an object missing only while it has the marker. A store that has
// started on an empty disk says "not found" to everything, and whoever believed it would give up sound objects.
func ProvingAbsence(store object.Store) object.Store { return provingAbsence{store} }

type provingAbsence struct{ object.Store }

// GetRange implements object.Store.
func (s provingAbsence) GetRange(ctx context.Context, key string, offset int64, p []byte) (int, error) {
	n, err := s.Store.GetRange(ctx, key, offset, p)
	return n, s.prove(ctx, "get", key, err)
}

// Head implements object.Store.
func (s provingAbsence) Head(ctx context.Context, key string) (object.Info, error) {
	info, err := s.Store.Head(ctx, key)
	return info, s.prove(ctx, "head", key, err)
}

// List implements object.Store. A folder that seems empty needs the same proof: a table would else begin anew.
func (s provingAbsence) List(ctx context.Context, prefix, after string, fn func(object.Info) bool) error {
	empty := after == ""
	err := s.Store.List(ctx, prefix, after, func(i object.Info) bool {
		empty = false
		return fn(i)
	})
	if err != nil || !empty {
		return err
	}
	return s.checkMarker(ctx, "list", prefix)
}

// Unwrap implements object.Wrapper.
func (s provingAbsence) Unwrap() object.Store { return s.Store }

// prove turns a "not found" into an outage, unless the marker is there.
func (s provingAbsence) prove(ctx context.Context, op, key string, err error) error {
	if !errors.Is(err, object.ErrNotFound) {
		return err
	}
	return cmp.Or(s.checkMarker(ctx, op, key), err)
}

// checkMarker returns an outage of op, unless the marker is there.
func (s provingAbsence) checkMarker(ctx context.Context, op, key string) error {
	_, why := s.Store.Head(ctx, format.MarkerKey)
	switch {
	case why == nil, errors.Is(why, object.ErrCorrupt):
		return nil
	case errors.Is(why, object.ErrNotFound):
		why = fmt.Errorf("the store lacks %s too, so it may not show its objects. If only that one is gone, `thermocline scrub` says how to put it back", format.MarkerKey)
	}
	return object.NewError(op, key, object.ErrUnavailable, why)
}
