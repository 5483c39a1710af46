package tiering_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/object/objecttest"
	"thermocline/tiering/tieringtest"
	"thermocline/wal/batch"
)

var secrets = regexp.MustCompile(`<\d+/\d+>`)

func secret(ref format.PartitionRef, offset int64) string { return fmt.Sprintf("<%d/%d>", ref, offset) }

// secretsIn finds the records that any object has, whether the directory leads to them or not.
func secretsIn(t *testing.T, store object.Store) map[string]bool {
	t.Helper()
	found := map[string]bool{}
	if err := store.List(ctx(t), "", "", func(i object.Info) bool {
		for _, s := range secrets.FindAll(objecttest.Get(t, store, i.Key), -1) {
			found[string(s)] = true
		}
		return true
	}); err != nil {
		t.Fatal(err)
	}
	return found
}

// Small partitions share segments with a large one that keeps all. However their records are removed, and
// in whatever order with merges, a purge leaves exactly the others in the store, and a second one nothing to do.
func TestPurgeLeavesNoRemovedRecord(t *testing.T) {
	const large, partitions = 0, 6
	for seed := range int64(12) {
		s, store, rng := tieringtest.New(1), memory.New(memory.Options{}), rand.New(rand.NewSource(seed))
		sealer := start(t, gathering(s, store))
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
		kept := map[string]bool{}
		remove := func(ref format.PartitionRef, below int64) {
			for offset := range below {
				delete(kept, secret(ref, offset))
			}
		}
		for step := range 90 {
			ref := format.PartitionRef(1 + rng.Intn(partitions))
			if step > 0 && s.Partition(ref) != nil && s.Partition(ref).Deleted {
				continue
			}
			s.Append([]format.PartitionRef{large, ref}, func(ref format.PartitionRef, next int64) batch.Batch {
				if ref == large {
					return makeBatch(next, 1, 3000, 1)
				}
				b := batch.NewBuilder(batch.BuilderOptions{BaseOffset: next})
				for i := range int64(1 + rng.Intn(4)) {
					b.Add(1, nil, []byte(secret(ref, next+i)))
					kept[secret(ref, next+i)] = true
				}
				return b.Build()
			})
			must(sealer.Roll(ctx(t)))
			switch p, n := s.Partition(ref), rng.Intn(40); {
			case n == 0:
				s.Delete(ref)
				remove(ref, p.Next)
			case n < 10: // in the middle of a batch too
				from := p.From + rng.Int63n(p.Next-p.From+1)
				s.SetLogStart(ref, from)
				remove(ref, from)
			case n < 14:
				must(sealer.Clean(ctx(t), map[format.PartitionRef]*tiering.Cleaning{ref: {UpTo: p.Next, Filter: func(b batch.Batch) (batch.Batch, error) {
					return batch.Retain(b, batch.KeepHorizon, func(r batch.Record) bool {
						if rng.Intn(3) == 0 {
							delete(kept, string(r.Value))
						}
						return kept[string(r.Value)]
					})
				}}}))
			}
			if step%30 != 29 && rng.Intn(20) > 0 {
				continue
			}
			must(sealer.Reclaim(ctx(t)))
			settle(t, sealer)
			checkGarbage(t, s, store)
			found := secretsIn(t, store)
			for record := range found {
				if !kept[record] {
					t.Fatalf("seed %d, step %d: the removed record %s is in the store", seed, step, record)
				}
			}
			if len(found) != len(kept) {
				t.Fatalf("seed %d, step %d: expected %d records in the store, found %d", seed, step, len(kept), len(found))
			}
			before := sealer.Stats().GatheredBytes
			must(sealer.Reclaim(ctx(t)))
			if again := sealer.Stats().GatheredBytes - before; again > 0 {
				t.Fatalf("seed %d, step %d: a second purge has moved %d bytes", seed, step, again)
			}
		}
	}
}

// interfering is a store that calls its hooks, if they are set, before the requests for segments.
type interfering struct {
	object.Store
	put, get atomic.Pointer[func() error]
}

func interfere(hook *atomic.Pointer[func() error], key string) error {
	if fn := hook.Load(); fn != nil && strings.HasPrefix(key, format.Prefix(cluster, format.KindSegment)) {
		return (*fn)()
	}
	return nil
}

func (s *interfering) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	if err := interfere(&s.put, key); err != nil {
		return err
	}
	return s.Store.Put(ctx, key, body, o)
}

func (s *interfering) GetRange(ctx context.Context, key string, at int64, p []byte) (int, error) {
	if err := interfere(&s.get, key); err != nil {
		return 0, err
	}
	return s.Store.GetRange(ctx, key, at, p)
}

// A segment that a purge could not see or read does not keep its removed records.
func TestPurgeReachesLateSegments(t *testing.T) {
	must := func(t *testing.T, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for name, purge := range map[string]func(*testing.T, *tieringtest.Shard, *tiering.Sealer, *interfering){
		"being uploaded": func(t *testing.T, s *tieringtest.Shard, sealer *tiering.Sealer, store *interfering) {
			uploading, rolled := make(chan struct{}), make(chan error, 1)
			store.put.Store(new(func() error {
				store.put.Store(nil)
				close(uploading)
				<-time.After(200 * time.Millisecond)
				return nil
			}))
			go func() { rolled <- sealer.Roll(t.Context()) }()
			<-uploading
			s.Delete(1)
			must(t, sealer.Reclaim(ctx(t)))
			must(t, <-rolled)
		},
		"missing for a while": func(t *testing.T, s *tieringtest.Shard, sealer *tiering.Sealer, store *interfering) {
			must(t, sealer.Roll(ctx(t)))
			must(t, sealer.Reclaim(ctx(t)))
			s.Delete(1)
			store.get.Store(new(func() error { return object.ErrNotFound }))
			must(t, sealer.Reclaim(ctx(t)))
			store.get.Store(nil)
			must(t, sealer.Reclaim(ctx(t)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, store := tieringtest.New(1), &interfering{Store: memory.New(memory.Options{})}
			sealer := start(t, gathering(s, store))
			s.Append([]format.PartitionRef{0, 1}, func(ref format.PartitionRef, next int64) batch.Batch {
				return batch.NewBuilder(batch.BuilderOptions{BaseOffset: next}).Add(1, nil, []byte(secret(ref, next))).Build()
			})
			purge(t, s, sealer, store)
			settle(t, sealer)
			checkGarbage(t, s, store)
			if found := secretsIn(t, store); len(found) != 1 || !found[secret(0, 0)] {
				t.Errorf("expected only %s in the store, found %v", secret(0, 0), found)
			}
		})
	}
}

// However many reads fail before the store is back, a purge that reports success has erased the record.
func TestPurgeFailsOrErasesAfterAnOutage(t *testing.T) {
	for failures := range int64(12) {
		s, store := tieringtest.New(1), &interfering{Store: memory.New(memory.Options{})}
		sealer := start(t, gathering(s, store))
		s.Append([]format.PartitionRef{1}, func(ref format.PartitionRef, _ int64) batch.Batch {
			return batch.NewBuilder(batch.BuilderOptions{}).Add(1, nil, []byte(secret(ref, 0))).Add(1, nil, []byte(secret(ref, 1))).Build()
		})
		if err := errors.Join(sealer.Roll(ctx(t)), sealer.Reclaim(ctx(t))); err != nil {
			t.Fatal(err)
		}
		s.SetLogStart(1, 1)
		var reads atomic.Int64
		store.get.Store(new(func() error {
			if reads.Add(1) <= failures {
				return object.ErrUnavailable
			}
			return nil
		}))
		err := sealer.Reclaim(ctx(t))
		if store.get.Store(nil); err != nil {
			err = sealer.Reclaim(ctx(t))
		}
		settle(t, sealer)
		checkGarbage(t, s, store)
		if found := secretsIn(t, store); err != nil || len(found) != 1 || !found[secret(1, 1)] {
			t.Errorf("%d reads fail: expected only %s in the store, found %v, %v", failures, secret(1, 1), found, err)
		}
	}
}
