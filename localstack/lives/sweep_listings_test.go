package lives

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"

	"thermocline/ingest/restore"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// omitting leaves a checkpoint out of one listing of those.
type omitting struct {
	object.Store
	key string
	// before counts down the listings up to that one.
	before atomic.Int64
}

// List implements object.Store.
func (o *omitting) List(ctx context.Context, prefix, after string, fn func(object.Info) bool) error {
	omits := prefix == format.CutPrefix(clusterID) && o.before.Add(-1) == -1
	return o.Store.List(ctx, prefix, after, func(i object.Info) bool { return omits && i.Key == o.key || fn(i) })
}

func TestACheckpointThatOneListingLeavesOutKeepsItsSnapshots(t *testing.T) {
	inScene(t, func(s scene) {
		checkpointWithOwnSnapshot := func() *format.Cut {
			p := s.history.partitions()[0]
			s.write(p, nil)
			s.writable(p.key()).upload()
			s.writable(p.key()).snapshot()
			s.checkpoint()
			return s.plan(s.bucket.Store).Cut
		}

		s.must(s.round(restore.CopyOptions{}))
		omitted := checkpointWithOwnSnapshot()
		checkpointWithOwnSnapshot()
		s.must(s.round(restore.CopyOptions{}))
		checkpointWithOwnSnapshot()
		s.stop()

		for listing := int64(0); ; listing++ {
			copied := s.duplicate(s.to)
			to := &omitting{Store: copied.Store, key: format.CutKey(clusterID, omitted.Number)}
			to.before.Store(listing)

			failure := s.round(restore.CopyOptions{To: to})
			for _, snapshot := range omitted.Snapshots {
				if key := format.ObjectKey(clusterID, snapshot.Object.Key()); !slices.Contains(copied.Keys(), key) {
					s.failf("listing %d: expected %s to stay, found it gone after a round that ended with %v", listing, key, failure)
				}
			}
			if to.before.Load() >= 0 {
				return
			}
		}
	})
}
