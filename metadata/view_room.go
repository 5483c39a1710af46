package metadata

import (
	"context"
	"errors"
	"maps"
)

// A full store responds to reads and renews leases, but takes no write. A broker whose lease lapses then cannot
// register again, and a new leader cannot say that it leads. So a view asks for a lease after each lapse, and at
// intervals. If the store has no room for one, that counts as an outage: the brokers stay as they were.

// TryLease tells why a store grants no lease. A full one gives ErrFull.
func TryLease(ctx context.Context, s Store) error {
	lease, err := s.Lease(ctx, DefaultLeaseTTL)
	if err == nil {
		_ = lease.Release(ctx) // Else it lapses.
	}
	return err
}

// checkRoom tells whether a store that responds is full.
func (f *feed) checkRoom(ctx context.Context, responds bool) (full bool) {
	v := f.view
	timed := f.o.CheckRoomEvery > 0 && f.o.Now().Sub(f.hadRoom) >= f.o.CheckRoomEvery

	v.mu.RLock()
	due := responds && (timed || len(v.rows.lapsed) > 0)
	v.mu.RUnlock()

	granted := false
	if due {
		err := TryLease(ctx, f.store)
		granted, full = err == nil, errors.Is(err, ErrFull)
	}

	v.mu.Lock()
	defer v.mu.Unlock()
	if granted {
		f.hadRoom = f.o.Now()
		clear(v.rows.lapsed)
	}
	full = full || due && !granted && v.health.full // A request that timed out says nothing new.
	if full && !v.health.full {
		v.health.answering = false
		maps.Copy(v.rows.doubt, v.rows.lapsed)
		v.finish(&batch{revision: v.revision, cluster: true})
	}

	v.health.full = full
	if full {
		v.health.lastFull = f.o.Now()
	}
	return full
}
