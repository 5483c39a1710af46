package metadata

import (
	"context"
	"errors"
	"maps"
)

// A full store responds to reads and renews leases, but grants no new one. A broker whose lease lapses then
// cannot register again, however well it is. So after each lapse a view asks for a lease itself. If the store
// has no room for one, that counts as an outage: the brokers stay as they were, until they could have registered.

// TryLease tells why a store grants no lease. A full one gives ErrFull.
func TryLease(ctx context.Context, s Store) error {
	lease, err := s.Lease(ctx, DefaultLeaseTTL)
	if err == nil {
		_ = lease.Release(ctx) // Else it lapses.
	}
	return err
}

// checkLapses tells whether a store that responds is full. It asks only after a lapse, and until there is room.
func (f *feed) checkLapses(ctx context.Context, responds bool) (full bool) {
	v := f.view
	v.mu.RLock()
	due := responds && len(v.rows.lapsed) > 0
	v.mu.RUnlock()

	granted := false
	if due {
		err := TryLease(ctx, f.store)
		granted, full = err == nil, errors.Is(err, ErrFull)
	}

	v.mu.Lock()
	defer v.mu.Unlock()
	if granted {
		clear(v.rows.lapsed)
	}
	if full && !v.health.full {
		v.health.answering = false
		maps.Copy(v.rows.doubt, v.rows.lapsed)
		v.finish(&batch{revision: v.revision, cluster: true})
	}

	v.health.full = full
	return full
}
