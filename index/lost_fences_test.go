package index_test

import (
	"bytes"
	"errors"
	"math/rand"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/wal/batch"
)

func TestRecordsAreReadWithoutTheFenceObject(t *testing.T) {
	empty := func(_ *rand.Rand, _ format.PartitionRef, next int64) batch.Batch {
		return batch.NewBuilder(batch.BuilderOptions{BaseOffset: next}).Add(next, nil, nil).Build()
	}
	b := fill(t, 1, 25, 1500, empty)
	m := b.shard.Manifest()
	if len(m.Fence.Blocks) < 3 || len(m.Runs) < 2 || m.Runs[0].Pages < 3 {
		t.Fatalf("expected several blocks, runs and pages, found %+v and %+v", m.Fence.Blocks, m.Runs)
	}

	for name, with := range map[string][]byte{"missing": nil, "damaged": make([]byte, m.Fence.Size)} {
		replace(t, b.mem, format.ObjectKey(cluster, m.Fence.Key), with)
		r := b.reader(t, index.Options{BackoffMin: time.Millisecond, BackoffMax: time.Millisecond})

		// Retention leaves runs without an object.
		withEmptyRun := *m
		withEmptyRun.Runs = append([]format.RunRow{{}}, m.Runs...)

		for _, ref := range b.shard.Refs() {
			p := b.partition(ref)
			p.Manifest = &withEmptyRun
			if got := replay(t, r, p, 0, 1000, p.TieredEnd); !bytes.Equal(got, b.want(ref, 0, p.TieredEnd)) {
				t.Fatalf("%s: partition %d has other bytes", name, ref)
			}
		}
	}
}

// Without one of the runs, a derived block would pass over that one's records.
func TestTheFenceObjectIsNamedIfARunIsLostToo(t *testing.T) {
	b := fill(t, 12, 18, 2, small)
	m := b.shard.Manifest()
	fence := format.ObjectKey(cluster, m.Fence.Key)
	for _, key := range []string{fence, format.ObjectKey(cluster, m.Runs[1].Key), twinOf(t, m.Runs[1])} {
		replace(t, b.mem, key, nil)
	}

	_, _, err := readOn(t, b.reader(t, index.Options{}), b.partition(0), 0)
	if named, ok := errors.AsType[*index.ObjectError](err); !ok || named.Key != fence || !errors.Is(err, object.ErrNotFound) {
		t.Errorf("expected %s to be named, found %v", fence, err)
	}
}

// The store goes away after each of the GETs in turn. That is no loss, and leaves no block that lacks fences.
func TestADerivationThatIsCutShortIsMadeAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := fill(t, 12, 18, 2, small)
		p := b.partition(0)
		replace(t, b.mem, format.ObjectKey(cluster, p.Manifest.Fence.Key), nil)

		for served := int64(0); ; served++ {
			var gets atomic.Int64
			store := faulty.New(b.mem, 1)
			store.SetHook(func(faulty.Op) error {
				if gets.Add(1) > served {
					return errors.New("away")
				}
				return nil
			})

			r := newReader(t, store, index.Options{LoadTimeout: time.Second})
			_, _, err := readOn(t, r, p, 0)
			if err == nil {
				return
			}
			if !index.Retriable(err) {
				t.Fatalf("away after %d GETs: expected an error that may pass, found %v", served, err)
			}

			store.SetHook(nil)
			<-time.After(time.Minute) // Loads that were left behind end.
			if got, _, err := readOn(t, r, p, 0); err != nil || !bytes.Equal(got, b.want(0, 0, p.TieredEnd)) {
				t.Fatalf("away after %d GETs, and back: expected all records, found %d bytes: %v", served, len(got), err)
			}
		}
	})
}
