package restore

import (
	"context"
	"errors"
	"strings"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// Rehearse restores a cluster from o.Store without writing to it. It returns the plan, its partitions, and a
// store on which that cluster can run: all that is written there goes to scratch.
func Rehearse(ctx context.Context, o Options, scratch object.Store) (*Plan, []Returning, object.Store, error) {
	o.rehearsal = true
	plan, err := Look(ctx, o)
	if err != nil {
		return nil, nil, nil, err
	}
	partitions, err := plan.Partitions(ctx, o.Store)
	if err != nil {
		return nil, nil, nil, err
	}

	// A copier or a cluster goes on writing checkpoints, with the numbers that the new life takes.
	later := func(key string) bool {
		number, err := format.ParseCutKey(plan.Cluster, strings.TrimSuffix(key, claimSuffix))
		return err == nil && number > plan.Cut.Number
	}

	store := &overlay{Store: scratch, below: o.Store, hidden: later}
	return plan, partitions, store, carry(ctx, plan, Options{Store: store}, nil)
}

// overlay is a store that also shows the objects of another one, which it never changes.
type overlay struct {
	object.Store
	below  object.Store
	hidden func(key string) bool
}

// GetRange implements object.Store.
func (s *overlay) GetRange(ctx context.Context, key string, offset int64, p []byte) (int, error) {
	n, err := s.Store.GetRange(ctx, key, offset, p)
	if errors.Is(err, object.ErrNotFound) && !s.hidden(key) {
		return s.below.GetRange(ctx, key, offset, p)
	}
	return n, err
}

// Head implements object.Store.
func (s *overlay) Head(ctx context.Context, key string) (object.Info, error) {
	info, err := s.Store.Head(ctx, key)
	if errors.Is(err, object.ErrNotFound) && !s.hidden(key) {
		return s.below.Head(ctx, key)
	}
	return info, err
}

// List implements object.Store.
func (s *overlay) List(ctx context.Context, prefix, after string, fn func(object.Info) bool) error {
	var own []object.Info
	err := s.Store.List(ctx, prefix, after, func(i object.Info) bool {
		own = append(own, i)
		return true
	})
	if err != nil {
		return err
	}

	wanted := true
	err = s.below.List(ctx, prefix, after, func(i object.Info) bool {
		replaced := false
		for ; wanted && len(own) > 0 && own[0].Key <= i.Key; own = own[1:] {
			replaced = own[0].Key == i.Key
			wanted = fn(own[0])
		}

		if wanted && !replaced && !s.hidden(i.Key) {
			wanted = fn(i)
		}
		return wanted
	})

	for ; err == nil && wanted && len(own) > 0; own = own[1:] {
		wanted = fn(own[0])
	}
	return err
}
