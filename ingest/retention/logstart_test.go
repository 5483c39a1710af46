package retention

import (
	"context"
	"math/rand/v2"
	"testing"
	"time"

	"thermocline/index"
	"thermocline/ingest/partition"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// moment draws a record's timestamp: in order, out of it, equal, missing, ahead.
func moment(rng *rand.Rand, now int64) int64 {
	const hour = 3_600_000
	switch rng.IntN(12) {
	case 0:
		return -1
	case 1:
		return now + rng.Int64N(3*24*hour) // may be allowed for now
	case 2:
		return now + 400*24*hour
	case 3, 4:
		return now - rng.Int64N(20*24*hour)
	case 5:
		return now - now%(24*hour)
	}
	return now - rng.Int64N(hour)
}

func randomLimits(rng *rand.Rand) Limits {
	l := Limits{Age: -1, Bytes: -1, Ahead: -1}
	if rng.IntN(4) > 0 {
		l.Age = rng.Int64N(10 * 24 * 3_600_000)
	}
	if rng.IntN(2) == 0 {
		l.Bytes = rng.Int64N(4000)
	}
	if rng.IntN(2) == 0 {
		l.Ahead = rng.Int64N(2 * 24 * 3_600_000)
	}
	return l
}

// TestLogsBeginWhereTheyShould compares looks at random partitions, in any mixture
// of tail, segments and runs, with a walk over everything that was ever written.
func TestLogsBeginWhereTheyShould(t *testing.T) {
	moved, kept := 0, 0
	for seed := range uint64(12) {
		w := newWorld(t, seed)
		keys := []partition.Key{key(1, 0), key(1, 1), key(2, 0)}
		for _, k := range keys {
			w.create(k, randomLimits(w.rng))
		}
		for range 250 {
			k := keys[w.rng.IntN(len(keys))]
			switch w.rng.IntN(20) {
			case 0, 1, 2:
				w.seal()
			case 3:
				limits := randomLimits(w.rng)
				limits.MirrorEnded = w.rng.Int64N(2) * w.unix()
				w.limits[k.Topic] = limits
			case 4:
				w.must(&partition.DeleteRecords{Key: k, Offset: -1 + w.rng.Int64N(2)*(w.logEnd(k)/2+1)})
			case 5, 6, 7, 8:
				w.pass(time.Duration(w.rng.Int64N(int64(30 * time.Hour))))
			case 9, 10, 11:
				v, _ := w.set.View(k)
				want := w.begins(k)
				l := look{store: w.reader, limits: w.limits[k.Topic], now: w.unix(), view: &v, measure: true}
				if err := l.run(context.Background()); err != nil {
					t.Fatal(err)
				}
				if l.start != want {
					t.Fatalf("seed %d, %v, limits %+v: expected the log (%d to %d, tail from %d) to begin at %d, found %d",
						seed, k, l.limits, v.LogStart, v.LogEnd, v.TieredEnd, want, l.start)
				}
				if want > v.LogStart {
					moved++
				} else {
					kept++
				}
				if l.start > v.LogStart || l.freed != 0 {
					w.must(&partition.MoveLogStarts{Starts: []partition.LogStart{{Ref: v.Ref, Offset: l.start, Freed: l.freed}}})
				}
				if v, _ := w.set.View(k); v.ColdBytes != w.coldBytes(k) {
					t.Fatalf("seed %d, %v: expected %d bytes in the store, found %d", seed, k, w.coldBytes(k), v.ColdBytes)
				}
			default:
				times := make([]int64, 1+w.rng.IntN(3))
				for i := range times {
					times[i] = moment(w.rng, w.unix())
				}
				w.write(k, w.rng.IntN(300), times...)
			}
		}
	}
	if moved < 50 || kept < 50 {
		t.Errorf("%d logs got another start, %d kept theirs: the test does not test", moved, kept)
	}
}

func (w *world) logEnd(k partition.Key) int64 { v, _ := w.set.View(k); return v.LogEnd }

// coldBytes are those of a partition's extents in the store that are not wholly dead.
func (w *world) coldBytes(k partition.Key) (bytes int64) {
	v, _ := w.set.View(k)
	all := w.model[k].batches
	for i := range all {
		alive := false
		for j := range all {
			alive = alive || all[j].extent == all[i].extent && all[j].last >= v.LogStart
		}
		if all[i].stored > 0 && alive {
			bytes += all[i].bytes
		}
	}
	return bytes
}

// A lender compacts in the middle of a look: what is left does not go for the size of what was.
func TestLenderCompactsDuringALook(t *testing.T) {
	w, k := newWorld(t, 1), key(1, 0)
	w.create(k, Limits{Age: -1, Bytes: 5000, Ahead: -1})
	for range 10 {
		w.write(k, 1000, w.unix())
		w.seal()
	}
	v, _ := w.set.View(k)
	theLast := func(b batch.Batch) (batch.Batch, error) {
		if b.BaseOffset() < 9 {
			return nil, nil
		}
		return b, nil
	}
	if err := w.sealer.Clean(t.Context(), map[format.PartitionRef]*tiering.Cleaning{v.Ref: {UpTo: 10, Filter: theLast}}); err != nil {
		t.Fatal(err)
	}
	next := v.Manifest
	r := index.NewReader(w.store, index.Options{Cluster: "c", Lender: func(context.Context, uint32) (m *format.Manifest, _ error) {
		m, next = next, w.set.Manifest()
		return m, nil
	}})
	defer r.Close()
	v.Manifest, v.Loans = &format.Manifest{Shard: 2}, []format.Loan{{Shard: 1, Ref: v.Ref, End: 10}}
	l := look{store: r, limits: w.limits[k.Topic], now: w.unix(), view: &v, measure: true}
	if err := l.run(t.Context()); err != nil || l.start > 9 {
		t.Errorf("the log begins at %d, behind its only record: %v", l.start, err)
	}
}
