package upkeep

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"thermocline/index"
	"thermocline/ingest/replica"
	"thermocline/metadata"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/wal/sleep"
)

const (
	// scrubPause is that between two requests that delete orphans.
	scrubPause = 200 * time.Millisecond
	// scrubRecords bounds the partitions that are named for a damaged object.
	scrubRecords = 100
	// coveredLook is the pause between looks for a snapshot in the store.
	coveredLook = time.Second
	// coveredWithin bounds the wait for it: longer than a snapshot's upload.
	coveredWithin = 10 * time.Minute
	// scrubVerifyRate bounds what --verify reads: half of a 1 Gbit/s link.
	scrubVerifyRate = 64 << 20
)

// ScrubStats count looks at all that a shard has in the store.
type ScrubStats struct {
	Passes, Failures atomic.Int64
	Removed          atomic.Int64 // objects that nothing refers to and no shard knew of
}

// Wish is what somebody wants of a look at the store.
type Wish struct {
	// DryRun deletes nothing; Verify reads every object whole.
	DryRun, Verify bool
	// Reclaim first frees the space of what is dead, without waiting for the deadline of erasure.
	Reclaim bool
}

// Look is a scrub that has come to its end.
type Look struct {
	At    time.Time
	Found tiering.ScrubReport
}

// LastLook is the last one that this broker has had at a shard; zero if none.
func (u *Upkeep) LastLook(id metadata.ShardID) Look {
	stored, _ := u.looks.Load(id)
	last, _ := stored.(Look)
	return last
}

// Damaged is how many objects of a shard the last look has found missing or damaged.
func (u *Upkeep) Damaged(id metadata.ShardID) int64 { return u.LastLook(id).Found.Damaged }

// spares tells whether what is unknown stays, whoever asks for a look.
func (u *Upkeep) spares() bool {
	restored := u.o.View.Cluster().Info.Restored
	if restored.At.IsZero() {
		return false
	}

	// The checkpoints from before need it, and whoever is still reading one.
	now := time.Now()
	inWindow := now.Before(restored.At.Add(u.held()))
	inKeep := now.Before(restored.Promoted.KeptUntil().Add(u.o.DeleteDelay))
	return restored.Spares(now) || inWindow || inKeep
}

// scrubs is what a broker remembers of a shard's scrubs. It outlasts the terms: else leaders that change
// often would never come to the first look, or to the second that deletes an orphan.
type scrubs struct {
	sightings tiering.Sightings // of who holds Upkeep.scrubbing
	due       atomic.Pointer[time.Time]
	soon      chan struct{}
	suspected chan struct{} // a read has not found an object
}

func (u *Upkeep) scrubbed(id metadata.ShardID) *scrubs {
	s, _ := u.scrubs.LoadOrStore(id, &scrubs{soon: make(chan struct{}, 1), suspected: make(chan struct{}, 1)})
	return s.(*scrubs)
}

// hasten makes the next look due now.
func (s *scrubs) hasten() {
	select {
	case s.soon <- struct{}{}:
	default:
	}
}

// ScrubNowAndThen looks at the store of a shard now and then while it is led here.
func (u *Upkeep) ScrubNowAndThen(ctx context.Context, r *replica.Replica, _ uint64) {
	every := u.o.ScrubInterval
	if every <= 0 || !u.o.Ready(ctx) {
		return
	}
	s := u.scrubbed(r.ID)
	if u.o.StoreMoved {
		s.due.CompareAndSwap(nil, new(time.Now())) // before the former store is given up
	}
	// The first look is not far off, nor at once.
	s.due.CompareAndSwap(nil, new(time.Now().Add(every/48+rand.N(every/48+1))))
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.soon:
		case <-time.After(time.Until(*s.due.Load())):
		}
		s.due.Store(new(time.Now())) // should the leadership end meanwhile
		found, err := u.Scrub(ctx, r, Wish{})
		if ctx.Err() != nil {
			return
		}
		next := every
		if found.Young > 0 || u.awaitsScrub(r.ID) {
			next = min(every, max(u.o.DeleteDelay, min(every, u.ErasureDeadline())/48)) // they can go then
		}
		s.due.Store(new(time.Now().Add(next)))
		switch {
		case err != nil:
			r.Log.Warn("scrubbing failed: missing and orphaned objects go unnoticed; will retry", "error", err)
		case found.Removed > 0:
			r.Log.Info("deleted orphaned objects", "objects", found.Removed, "bytes", found.OrphanBytes)
		}
	}
}

// Scrub looks at all that a shard that is led here has in the store, once no other
// look is under way in this broker. It deletes what nothing refers to, unless the
// cluster was restored not long ago.
func (u *Upkeep) Scrub(ctx context.Context, r *replica.Replica, w Wish) (tiering.ScrubReport, error) {
	u.scrubbing.Lock()
	defer u.scrubbing.Unlock()
	if w.Reclaim && !w.DryRun {
		if err := u.reclaim(ctx, r.ID); err != nil {
			return tiering.ScrubReport{}, err
		}
	}
	found, err := tiering.Scrub(ctx, tiering.ScrubOptions{
		Cluster: u.o.View.Cluster().Info.ID, Shard: uint32(r.ID), Store: u.o.Store, DryRun: w.DryRun || u.spares(), Verify: w.Verify,
		State:   func() tiering.ScrubState { return u.Stored(r) },
		Covered: func(ctx context.Context, index uint64) error { return u.covered(ctx, r.ID, index) },
		Records: func(ctx context.Context, row *format.SegmentRow, pieces []format.Extent) []tiering.DamagedRecords {
			return u.records(ctx, r, row, pieces)
		},
		Compare: func(ctx context.Context, part tiering.OrphanPart) tiering.Verdict {
			return CompareOrphan(ctx, u.o.Reader, r.State(), part)
		},
		Bounds:    boundsOf(r),
		Sightings: &u.scrubbed(r.ID).sightings, Grace: u.o.DeleteDelay, Now: time.Now,
		BytesPerSecond: scrubVerifyRate, Pause: scrubPause,
	})
	u.Stats.Scrub.Removed.Add(found.Removed)
	if err == nil {
		err = u.checkMarker(ctx, r.ID, &found)
	}
	if err == nil && u.Tables != nil {
		err = u.Tables.Scrub(ctx, r.ID, w.DryRun, w.Verify, &found)
	}

	// status has its own words for lost schemas, so the look that is kept does not count them.
	kept := found
	if err == nil {
		err = u.checkSchemas(ctx, r.ID, w, &found)
	}

	// Nor does it count what the brokers replace soon.
	if err == nil && w.Verify {
		err = u.checkCheckpoint(ctx, r.ID, &found)
	}
	if err != nil {
		u.Stats.Scrub.Failures.Add(1)
		return found, err
	}
	u.Stats.Scrub.Passes.Add(1)
	u.looks.Store(r.ID, Look{time.Now(), kept})
	u.noteScrubbed(ctx, r, &kept)
	if found.Diverged > 0 {
		r.Log.Warn("the store has records of a history that the shard has lost, as after a start from older data directories: they are kept. "+
			"`thermocline scrub --dry-run` names the objects; delete them once nobody wants them back", "objects", found.Diverged)
	}
	for _, d := range found.Damage {
		r.Log.Error("an object in the store is damaged or missing", "object", d.Object, "problem", d.Problem, "records", d.Records)
	}
	return found, nil
}

// covered waits until a snapshot of a shard at or above an index is in the store.
func (u *Upkeep) covered(ctx context.Context, id metadata.ShardID, index uint64) error {
	ctx, cancel := context.WithTimeout(ctx, coveredWithin)
	defer cancel()
	for {
		if p, ok := u.o.View.SnapshotPointer(id); ok && p.Index >= index {
			return nil
		}
		u.o.AskSnapshot(id, index)
		if !sleep.For(ctx, coveredLook) {
			return errors.Join(errors.New("no snapshot of the shard came into the store"), context.Cause(ctx))
		}
	}
}

// records names the records that a segment had, those that are still needed.
func (u *Upkeep) records(ctx context.Context, r *replica.Replica, row *format.SegmentRow, pieces []format.Extent) (out []tiering.DamagedRecords) {
	if len(pieces) == 0 {
		pieces = u.o.Reader.Known(row)
	}
	last := format.PartitionRef(0)
	for _, x := range pieces {
		if len(out) == scrubRecords {
			break
		}
		if x.Partition == last && len(out) > 0 && x.FirstOffset <= out[len(out)-1].Last {
			continue // it goes on
		}
		p := r.State().Bounds([]format.PartitionRef{x.Partition}, nil)[0]
		if !p.Exists {
			continue
		}
		d := tiering.DamagedRecords{Topic: p.Topic, Partition: p.Key.Partition, First: max(x.FirstOffset, p.LogStart), Last: p.TieredEnd - 1}
		all := index.Partition{Manifest: r.State().Manifest(), Ref: p.Ref, LogStart: p.LogStart, TieredEnd: p.TieredEnd}
		err := u.o.Reader.EachExtent(ctx, all, x.FirstOffset, func(next *index.Extent) bool {
			if next.FirstOffset > x.FirstOffset && !next.Within(row.Key) {
				d.Last = next.FirstOffset - 1
				return false
			}
			return true
		})
		if err != nil {
			r.Log.Debug("looking for the end of damaged records failed", "error", err)
		}
		if last = x.Partition; d.First <= d.Last {
			out = append(out, d)
		}
	}
	return out
}
