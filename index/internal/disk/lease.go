package disk

import (
	"context"
	"errors"
	"slices"
	"time"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal/sleep"
)

const (
	// looksPerLease is how often leases are looked at, to renew them and to end them.
	looksPerLease = 32
	// headWithin bounds one HEAD, so that one that hangs does not cost other files their leases.
	headWithin = 10 * time.Second
)

// Overdue is for how long the cache has had a file that may be of a deleted segment, beyond what the
// lease allows. It is above 0 after a start until the store has been asked, and while a file cannot be removed.
func (c *Cache) Overdue() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()

	now := time.Now()
	if !c.open {
		return max(now.Sub(c.started), time.Millisecond)
	}

	var longest time.Duration
	for _, f := range append(c.files.all(), c.files.leaving...) {
		age := now.Sub(f.leased)
		if f.doubted || age > c.o.Lease {
			longest = max(longest, age, time.Millisecond)
		}
	}
	return longest
}

// dropExpired drops the files whose leases would end before the next look.
func (c *Cache) dropExpired() {
	c.mu.Lock()
	defer c.mu.Unlock()

	oldest := time.Now().Add(2*c.o.Lease/looksPerLease - c.o.Lease)
	for _, f := range c.files.all() {
		if f.leased.Before(oldest) {
			c.files.drop(f)
		}
	}
}

// renewLeases asks the store for each segment once half of its lease is over, until ctx ends.
func (c *Cache) renewLeases(ctx context.Context) {
	for {
		for _, segment := range c.dueSegments() {
			c.renew(ctx, segment)
		}
		if !sleep.For(ctx, c.o.Lease/looksPerLease) {
			return
		}
	}
}

func (c *Cache) dueSegments() (due []format.Name) {
	c.mu.Lock()
	defer c.mu.Unlock()

	half := time.Now().Add(-c.o.Lease / 2)
	for segment, files := range c.files.bySegment {
		if slices.ContainsFunc(files, func(f *file) bool { return f.doubted || f.leased.Before(half) && !c.o.RecentUploads }) {
			due = append(due, segment)
		}
	}
	return due
}

func (c *Cache) renew(ctx context.Context, segment format.Name) {
	if ctx.Err() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, headWithin)
	defer cancel()

	// The segment may be deleted while the response is on its way, so the lease begins with the request.
	asked := time.Now()
	err := c.store.Head(ctx, segment.Key())
	if errors.Is(err, object.ErrNotFound) {
		c.Forget(segment.Key())
	}
	if err != nil {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range c.files.bySegment[segment] {
		f.leased = asked
		f.doubted = false
	}
}
