package index_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal/batch"
)

// longTail answers after 20 ms, but for one GET in every, which takes slow.
type longTail struct {
	object.Store
	slow  time.Duration
	every atomic.Int64
	n     atomic.Int64
	gets  atomic.Int64
}

func (s *longTail) GetRange(ctx context.Context, key string, at int64, p []byte) (int, error) {
	d := 20 * time.Millisecond
	if s.gets.Add(1); s.n.Add(1)%s.every.Load() == 0 {
		d = s.slow
	}
	select {
	case <-time.After(d):
		return s.Store.GetRange(ctx, key, at, p)
	case <-ctx.Done():
		return 0, object.Ended(ctx, "get", key)
	}
}

// TestSlowTailIsCut: one answer in fifty takes two seconds; readers do not wait for it, and
// the store has hardly more to do. When all answers take long, it is not asked twice as often.
func TestSlowTailIsCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const segments = 600
		b := fillSegments(t, segments, 1, 1, func(_ format.PartitionRef, next int64) batch.Batch {
			return batch.NewBuilder(batch.BuilderOptions{BaseOffset: next}).Add(1000+next, nil, make([]byte, 2000)).Build()
		})
		s := &longTail{Store: b.mem, slow: 2 * time.Second}
		s.every.Store(50)
		r := index.NewReader(s, index.Options{Cluster: cluster, DataBytes: 1 << 20}) // soon full
		defer r.Close()
		p := b.partition(0)
		if err := r.Warm(t.Context(), p.Manifest); err != nil {
			t.Fatal(err)
		}
		read := func(from, to int64) (delays []time.Duration, gets int64) {
			before := s.gets.Load()
			for at := from; at < to; at++ {
				start := time.Now()
				// Backwards, so that no read begins where one has ended: what read-ahead
				// fetches, and so which GET is the slow one, would depend on the scheduler.
				if err := readOne(t.Context(), r, p, segments-1-at); err != nil {
					t.Fatal(err)
				}
				delays = append(delays, time.Since(start))
			}
			slices.Sort(delays)
			return delays, s.gets.Load() - before
		}
		read(0, 100) // learns what is usual
		delays, gets := read(100, 400)
		if worst := delays[len(delays)-1]; worst > 500*time.Millisecond {
			t.Errorf("a read took %v", worst)
		}
		if asked := r.Stats().Hedged; asked == 0 || asked > 30 {
			t.Errorf("%d of %d GETs were asked for again", asked, gets)
		}
		s.every.Store(1)
		before := r.Stats().Hedged
		if _, gets := read(400, segments); r.Stats().Hedged-before > gets/10+10 {
			t.Errorf("%d of %d GETs were asked for again while all were slow", r.Stats().Hedged-before, gets)
		}
	})
}
