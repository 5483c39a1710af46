package erasure

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/object/objecttest"
	"thermocline/wal/sleep"
)

const (
	deadline = 24 * time.Hour
	held     = time.Hour
	runs     = 10
)

// shard has runs whose purge takes minutes each, and a collector that goes by the eraser's ages alone, as
// that of an idle shard with ever new leaders does.
type shard struct {
	mu       sync.Mutex
	removals uint64
	dead     [runs]time.Time // the oldest removal that each run holds
	garbage  []garbage
	index    uint64
	purges   int
}

type garbage struct {
	index   uint64
	removed time.Time
}

func (s *shard) Removals() uint64 { s.mu.Lock(); defer s.mu.Unlock(); return s.removals }

func (s *shard) remove(run int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.removals++; s.dead[run].IsZero() {
		s.dead[run] = time.Now()
	}
}

func (s *shard) Purge(ctx context.Context, after format.SegmentID) (format.SegmentID, bool, error) {
	if after == runs {
		return after, false, nil
	}
	if !sleep.For(ctx, 4*time.Minute) {
		return after, false, ctx.Err()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.purges++; !s.dead[after].IsZero() {
		s.index++
		s.garbage, s.dead[after] = append(s.garbage, garbage{s.index, s.dead[after]}), time.Time{}
	}
	return after + 1, true, nil
}

func (s *shard) Garbage() (first, last uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.garbage) == 0 {
		return 0, 0
	}
	return s.garbage[0].index, s.index
}

// collect deletes the garbage that is due, and tells the age of the oldest removed record that is left.
func (s *shard) collect(e *Eraser) (oldest time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.garbage) > 0 && e.GarbageAge(s.garbage[0].index) >= held {
		s.garbage = s.garbage[1:]
	}
	for _, g := range s.garbage {
		oldest = max(oldest, time.Since(g.removed))
	}
	for _, at := range s.dead {
		if !at.IsZero() {
			oldest = max(oldest, time.Since(at))
		}
	}
	return oldest
}

func eraser(s *shard, store object.Store) *Eraser {
	return New(Options{Cluster: "c", ID: 1, Shard: s, Store: store, Deadline: deadline, Held: held, Purging: func() {},
		Logger: slog.New(slog.DiscardHandler), Now: time.Now})
}

// lead is one term.
func lead(ctx context.Context, e *Eraser, d time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	e.Run(ctx)
}

func TestDeadlineHoldsWhileLeadersChange(t *testing.T) {
	for seed := range uint64(5) {
		synctest.Test(t, func(t *testing.T) {
			s, store, rng := &shard{}, memory.New(memory.Options{}), rand.New(rand.NewPCG(seed, 0))
			var e *Eraser
			for start := time.Now(); time.Since(start) < 6*deadline; {
				if time.Since(start) < 4*deadline && rng.IntN(10) == 0 {
					s.remove(rng.IntN(runs))
				}
				e = eraser(s, store)
				lead(t.Context(), e, time.Duration(1+rng.IntN(9))*time.Minute+time.Second)
				oldest := s.collect(e)
				if oldest > deadline || e.Age() > deadline || e.Age() < oldest-checkMax {
					t.Fatalf("seed %d: the oldest removed record has waited for %v, and the metric says %v", seed, oldest, e.Age())
				}
			}
			if e.Age() != 0 || s.purges == 0 || s.purges > runs*9 {
				t.Errorf("seed %d: expected no age in the end, and two purges a day; found %v, and %d runs purged", seed, e.Age(), s.purges)
			}
		})
	}
}

func TestNothingRemovedCostsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, store := &shard{}, object.NewCounted(memory.New(memory.Options{}))
		before := store.Stats()
		lead(t.Context(), eraser(s, store), 2*deadline)
		if s.purges > 0 || store.Stats() != before {
			t.Errorf("expected no purge and no request, found %d and %+v", s.purges, store.Stats())
		}
	})
}

func TestReclaimAndDamagedProgressDoNotWait(t *testing.T) {
	for name, cause := range map[string]func(*testing.T, *Eraser){
		"reclaim": func(t *testing.T, e *Eraser) {
			if err := e.Reclaim(t.Context()); err != nil {
				t.Fatal(err)
			}
		},
		"damage": func(t *testing.T, e *Eraser) { objecttest.Put(t, e.o.Store, e.key(), []byte("{half")) },
		"empty":  func(t *testing.T, e *Eraser) { objecttest.Put(t, e.o.Store, e.key(), nil) },
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &shard{}
			e := eraser(s, memory.New(memory.Options{}))
			s.remove(runs - 1)
			cause(t, e)
			lead(t.Context(), e, 2*held)
			if oldest := s.collect(e); oldest > 0 {
				t.Errorf("%s: the record is still there after %v", name, oldest)
			}
		})
	}
}

func TestAgeIsNotZeroBetweenChecks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &shard{}
		e := eraser(s, memory.New(memory.Options{}))
		for round := range 2 {
			if age := e.Age(); age != 0 {
				t.Fatalf("round %d: expected no age while all is erased, found %v", round, age)
			}
			s.remove(0)
			if e.Age() == 0 {
				t.Fatalf("round %d: the age is 0 while a removed record is in the store", round)
			}
			lead(t.Context(), e, deadline)
			s.collect(e)
			lead(t.Context(), e, time.Second)
		}
	})
}

// corrupt is a store that finds each object to differ from its checksum.
type corrupt struct{ object.Store }

func (corrupt) GetRange(context.Context, string, int64, []byte) (int, error) {
	return 0, object.ErrCorrupt
}

func TestWrongProgressNeitherStopsNorHastensErasure(t *testing.T) {
	put := func(body string) func(*testing.T, *Eraser) {
		return func(t *testing.T, e *Eraser) { objecttest.Put(t, e.o.Store, e.key(), []byte(body)) }
	}
	for name, cause := range map[string]func(*testing.T, *Eraser){
		"corrupt":          func(_ *testing.T, e *Eraser) { e.o.Store = corrupt{e.o.Store} },
		"absurd time":      put(`{"pending":-9223372036854775808}`),
		"absurd segment":   put(`{"digest":1,"purging":1,"after":10}`),
		"purge of no time": put(`{"purging":1,"deleting":[{"since":1,"index":1000}]}`),
		// As after a recovery that has taken the shard's log back.
		"of a longer log": func(t *testing.T, e *Eraser) {
			then := time.Now().Add(-2 * held).UnixMilli()
			if err := eraser(&shard{}, e.o.Store).save(t.Context(), progress{Purging: then, Deleting: []deleting{{Since: then, Index: 1000, Purged: then}}}); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &shard{index: 1, garbage: []garbage{{1, time.Now()}}}
				e := eraser(s, memory.New(memory.Options{}))
				s.remove(0)
				cause(t, e)
				lead(t.Context(), e, held-time.Minute)
				if age := max(e.GarbageAge(1), e.GarbageAge(2)); age >= held {
					t.Errorf("garbage that readers and restores may need counts as %v old", age)
				}
				lead(t.Context(), e, deadline-held)
				if oldest := s.collect(e); oldest > 0 {
					t.Errorf("the record is still there after %v", oldest)
				}
			})
		})
	}
}
