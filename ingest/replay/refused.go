package replay

import (
	"context"
	"errors"

	"thermocline/tiering/object"
)

// refusedAsLost lets a replay go on behind an object that the store refuses, as from an archive class. A broker's
// consumers wait for such an object. A replay names its records, as it does those of a missing one.
type refusedAsLost struct{ object.Store }

// GetRange implements object.Store.
func (s refusedAsLost) GetRange(ctx context.Context, key string, offset int64, p []byte) (int, error) {
	n, err := s.Store.GetRange(ctx, key, offset, p)
	if errors.Is(err, object.ErrDenied) {
		err = refusal{err}
	}
	return n, err
}

// refusal has the store's words, and is object.ErrNotFound.
type refusal struct{ error }

func (refusal) Unwrap() error { return object.ErrNotFound }
