package upkeep

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"thermocline/ingest/replica"
	"thermocline/metadata"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal/sleep"
)

const (
	// watchEvery is the pause between two checks of a shard's newest objects.
	watchEvery = 20 * time.Second
	// watchedMax bounds the segments that one check asks for.
	watchedMax = 8
	// restFactor is how many times its duration passes after a scrub that a missing object has started.
	restFactor = 10
)

// NoteMissing has the shard of an object scrubbed that a read has not found, once it is led here.
func (u *Upkeep) NoteMissing(key string) {
	name, err := format.ParseName(key)
	if err != nil {
		return
	}

	select {
	case u.scrubbed(metadata.ShardID(name.Shard)).suspected <- struct{}{}:
	default:
	}
}

// WatchStore notices that the store lacks objects of a shard that is led here, as after a swap for an
// older copy. Objects are deleted all the time, so one that is not found only starts a scrub, which
// decides what is missing. That scrub deletes nothing.
func (u *Upkeep) WatchStore(ctx context.Context, r *replica.Replica, _ uint64) {
	if !u.o.Ready(ctx) {
		return
	}

	w := watch{u: u, r: r}
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	for {
		due := false
		select {
		case <-ctx.Done():
			return
		case <-u.scrubbed(r.ID).suspected:
			due = u.Damaged(r.ID) == 0
		case <-tick.C:
			due = w.changed(ctx)
		}
		if !due {
			continue
		}

		began := time.Now()
		_, err := u.Scrub(ctx, r, Wish{DryRun: true})
		if w.unfinished = err != nil; w.unfinished && ctx.Err() == nil {
			r.Log.Warn("an object was not found in the store, and the scrub for it has failed; will retry", "error", err)
		}
		sleep.For(ctx, max(watchEvery, restFactor*time.Since(began)))
	}
}

// watch is what WatchStore remembers in a term.
type watch struct {
	u *Upkeep
	r *replica.Replica
	// newest is the last segment at the check before.
	newest format.SegmentRow
	// unfinished tells that the last scrub has failed.
	unfinished bool
}

// changed tells whether the store seems to be other than the last scrub has found it.
func (w *watch) changed(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, watchEvery)
	defer cancel()

	if w.unfinished {
		return true
	}
	cluster := w.u.o.View.Cluster().Info.ID
	if damage := w.u.LastLook(w.r.ID).Found.Damage; len(damage) > 0 {
		return w.returned(ctx, damage[0])
	}

	for _, key := range w.newObjects(w.r.State().Manifest()) {
		_, err := w.u.o.Store.Head(ctx, format.ObjectKey(cluster, key))
		if errors.Is(err, object.ErrNotFound) {
			return true
		}
	}
	return w.u.o.View.Cuts().Shards[w.r.ID].Lost
}

// returned tells whether an object that was missing has been put back.
func (w *watch) returned(ctx context.Context, d tiering.Damage) bool {
	if !strings.HasSuffix(d.Problem, "is missing") {
		return false
	}
	_, err := w.u.o.Store.Head(ctx, d.Object)
	return err == nil
}

// newObjects lists what an older copy of the store would lack. The last segment alone does not
// tell, since it may have been uploaded to the copy. So it goes back to the last one of the check before.
func (w *watch) newObjects(m *format.Manifest) (keys []string) {
	fresh := slices.DeleteFunc(slices.Clone(m.Segments), func(s format.SegmentRow) bool { return s.ID <= w.newest.ID })
	stride := len(fresh)/watchedMax + 1
	for i := len(fresh) - 1; i >= 0; i -= stride {
		keys = append(keys, fresh[i].Key)
	}

	keys = append(keys, w.newest.Key)
	if len(m.Segments) == 0 && len(m.Runs) > 0 {
		keys = append(keys, m.Runs[len(m.Runs)-1].Key)
	}

	w.newest.Key = "" // once it has left the manifest, it may be deleted
	if len(m.Segments) > 0 {
		w.newest = m.Segments[len(m.Segments)-1]
	}
	return slices.DeleteFunc(keys, func(key string) bool { return key == "" })
}
