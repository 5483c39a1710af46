package restore

import (
	"context"
	"errors"
	"time"

	"thermocline/ingest/restore/internal/storecopy"
	"thermocline/tiering/object"
)

// rereadCopy is how often a waiting broker reads a copy in which no promotion has begun. A restore there shows only so.
const rereadCopy = 30 * time.Second

// standby is what a broker at a second site has last found in its store. It waits for years, and reading that
// takes some 25 requests. Each promotion begins by writing one object, so one request shows whether any has begun.
type standby struct {
	cluster string
	at      time.Time
	// why is the error with errStandby, or nil.
	why error
}

// stillHolds tells whether the store need not be read again yet.
func (s *standby) stillHolds(ctx context.Context, store object.Store) bool {
	if s.why == nil || time.Since(s.at) >= rereadCopy {
		return false
	}

	_, err := store.Head(ctx, storecopy.PromotedKey(s.cluster))
	return errors.Is(err, object.ErrNotFound)
}
