package marker

import (
	"context"
	"errors"

	"thermocline/tiering/object"
)

// following is the store that is in force, of the two that a Follower watches.
type following struct {
	f         *Follower
	old, next object.Store
}

// Store returns the store that is in force, given a client for each of the two. Closing it closes both.
func (f *Follower) Store(old, next object.Store) object.Store { return &following{f, old, next} }

// FollowerOf returns the Follower that a store goes by, or nil.
func FollowerOf(store object.Store) *Follower {
	if s, ok := object.As[*following](store); ok {
		return s.f
	}
	return nil
}

// settled returns the store in force, after any pause.
func (s *following) settled(ctx context.Context, op, key string, write bool) (object.Store, error) {
	arrived, err := s.f.await(ctx, write)
	switch {
	case err != nil:
		return nil, object.NewError(op, key, object.ErrUnavailable, err)
	case arrived:
		return s.next, nil
	}
	return s.old, nil
}

// Put implements object.Store.
func (s *following) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	store, err := s.settled(ctx, "put", key, true)
	if err != nil {
		return err
	}

	defer s.f.endWrite()
	return store.Put(ctx, key, body, o)
}

// Delete implements object.Store.
func (s *following) Delete(ctx context.Context, keys []string) (map[string]error, error) {
	store, err := s.settled(ctx, "delete", "", true)
	if err != nil {
		return nil, err
	}

	defer s.f.endWrite()
	return store.Delete(ctx, keys)
}

// List implements object.Store. It waits out a pause, since other brokers may write to the new store already.
func (s *following) List(ctx context.Context, prefix, after string, fn func(object.Info) bool) error {
	store, err := s.settled(ctx, "list", prefix, false)
	if err != nil {
		return err
	}
	return store.List(ctx, prefix, after, fn)
}

// GetRange implements object.Store.
func (s *following) GetRange(ctx context.Context, key string, offset int64, p []byte) (int, error) {
	return read(ctx, s, "get", key, func(store object.Store) (int, error) { return store.GetRange(ctx, key, offset, p) })
}

// Head implements object.Store.
func (s *following) Head(ctx context.Context, key string) (object.Info, error) {
	return read(ctx, s, "head", key, func(store object.Store) (object.Info, error) { return store.Head(ctx, key) })
}

// read goes on during a pause. What the old store lacks then may be in the new one.
func read[T any](ctx context.Context, s *following, op, key string, from func(object.Store) (T, error)) (result T, err error) {
	s.f.mu.Lock()
	known := s.f.known
	s.f.mu.Unlock()
	if !known {
		if _, err := s.settled(ctx, op, key, false); err != nil {
			return result, err
		}
	}

	first := s.Unwrap()
	result, err = from(first)
	if err == nil || first == s.next {
		return result, err
	}

	// A reader may have missed the whole pause.
	if s.f.o.ReadOnly && errors.Is(err, object.ErrNotFound) {
		s.f.awaitLook(ctx)
	}
	now, waitErr := s.settled(ctx, op, key, false)
	switch {
	case waitErr != nil:
		return result, waitErr
	case now == first:
		return result, err
	}
	return from(now)
}

// Unwrap implements object.Wrapper.
func (s *following) Unwrap() object.Store {
	if s.f.Position().Arrived {
		return s.next
	}
	return s.old
}

// String implements object.Store.
func (s *following) String() string { return s.Unwrap().String() }

// Close closes both stores.
func (s *following) Close() error { return errors.Join(object.Close(s.old), object.Close(s.next)) }
