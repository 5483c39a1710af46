package tiering_test

import (
	"fmt"
	"math/rand"
	"regexp"
	"testing"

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
