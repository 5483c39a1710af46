package ingest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"thermocline/index"
	"thermocline/ingest/internal/backend"
	"thermocline/ingest/partition"
	"thermocline/wal/batch"
)

// Look-ups by time and epoch, exact over store and tail. Each is answered from
// one View: the store is asked by its manifest, the tail by its rows, so that it
// does not matter what is committed meanwhile.

// looked calls look with a View of a partition. Rows of the tail that have been
// tiered since may be trimmed before look has read them: it is then called again,
// with a new View.
func looked(t *backend.Target, look func(v *partition.View) (listed, error)) (listed, error) {
	for attempt := 1; ; attempt++ {
		v, ok := t.Replica.State().View(t.Key)
		if !ok {
			return notListed, t.Missing()
		}
		found, err := look(&v)
		if err == nil {
			return found, nil
		}
		if now, ok := t.Replica.State().View(t.Key); ok && now.TieredEnd == v.TieredEnd || attempt == tailAttempts {
			return notListed, err
		}
	}
}

// findTime finds the first record in [log start, upTo) whose timestamp is ts or later.
func (s *partitions) findTime(ctx context.Context, t *backend.Target, ts, upTo int64) (listed, error) {
	return looked(t, func(v *partition.View) (listed, error) {
		if v.TieredEnd > v.LogStart {
			found, ok, err := s.Cold.OffsetForTime(ctx, backend.ColdPart(v), v.LogStart, ts)
			if err != nil || ok && found.Offset < upTo {
				return listedAt(found), err
			}
		}
		first := notListed
		err := eachRecord(t.Replica, v, v.TailSince(ts, upTo), upTo, func(found listed) bool {
			if found.timestamp >= ts {
				first = found
			}
			return first.offset < 0
		})
		return first, err
	})
}

// findMaxTime finds the first record with the largest timestamp in [log start, upTo).
func (s *partitions) findMaxTime(ctx context.Context, t *backend.Target, upTo int64) (listed, error) {
	return looked(t, func(v *partition.View) (listed, error) {
		best := notListed
		if v.TieredEnd > v.LogStart {
			found, ok, err := s.Cold.MaxTimestamp(ctx, backend.ColdPart(v), v.LogStart)
			if err != nil {
				return notListed, err
			}
			if ok && found.Offset < upTo {
				best = listedAt(found)
			}
		}
		err := eachRecord(t.Replica, v, v.TailMax(upTo), upTo, func(found listed) bool {
			if best.offset < 0 || found.timestamp > best.timestamp {
				best = found
			}
			return true
		})
		return best, err
	})
}

func listedAt(f index.Found) listed { return listed{f.Offset, f.Timestamp, f.Epoch} }

// eachRecord calls fn for each record of these batches of the tail in [log start,
// upTo), until it returns false. Markers have none.
func eachRecord(r Replica, v *partition.View, rows []partition.TailRef, upTo int64, fn func(listed) bool) error {
	from, more := max(v.LogStart, v.TieredEnd), true
	for i := range rows {
		ref := &rows[i]
		view, err := r.Payload(ref.Index, ref.Term)
		if err != nil {
			return err
		}
		b, err := backend.BatchAt(view, ref)
		if err == nil && !batch.Batch(b).IsControl() {
			err = batch.Iterate(b, func(rec batch.Record) bool {
				if offset := ref.First + int64(rec.OffsetDelta); offset >= from && offset < upTo {
					more = fn(listed{offset, rec.Timestamp, ref.Epoch})
				}
				return more
			})
		}
		view.Release()
		if err != nil || !more {
			return err
		}
	}
	return nil
}

// storedLookups are the look-ups of one request that need the store. What memory
// knows does not wait for them longer than the request's time.
type storedLookups []func(ctx context.Context)

// errNotLookedUp is the answer to what was not begun in time.
var errNotLookedUp = fmt.Errorf("ingest: other look-ups in the store took all the time: %w", context.DeadlineExceeded)

func (l *storedLookups) add(fn func(ctx context.Context)) { *l = append(*l, fn) }

// run carries out the look-ups beside each other until ctx ends. It begins them in
// any order: when some hang, the next request comes to others.
func (l storedLookups) run(ctx context.Context) {
	rand.Shuffle(len(l), func(i, j int) { l[i], l[j] = l[j], l[i] })
	var next atomic.Int64
	var wg sync.WaitGroup
	for range min(len(l), maxStoredLookups) {
		wg.Go(func() {
			for i := next.Add(1); i <= int64(len(l)) && ctx.Err() == nil; i = next.Add(1) {
				l[i-1](ctx)
			}
		})
	}
	wg.Wait()
}
