package replay

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
	"thermocline/ingest/partition"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/wal/batch"
	"thermocline/wal/sleep"
)

// Most of the read lies behind the transaction whose marker is lost, and the batch before has several records.
func TestWhatLiesBeforeAnUndecidedTransactionComesOnce(t *testing.T) {
	l := newLiving(t)
	l.write(0, nil, 1, 2, 3)
	l.begin(0, 9, 10)
	for at := range int64(6) {
		l.write(0, nil, 20+at)
	}
	l.upload(true)
	l.end(0, 9, true)
	marker := l.upload(true)
	l.snapshot()

	got, r := l.committedWithout(marker)
	if lost := r.Lost(); !slices.Equal(got, []string{"0/00@1", "0/01@2", "0/02@3"}) || len(lost) != 1 || lost[0].From != 3 {
		t.Errorf("%q, lost %+v", got, lost)
	}
}

// beginBehindFaults begins to read a partition of one batch, from a store that has no faults yet.
func beginBehindFaults(t *testing.T) (*reading, *faulty.Store) {
	l := newLiving(t)
	l.write(0, nil, 10, 11)
	l.upload(true)
	l.snapshot()

	store := faulty.New(l.store, 1)
	l.store = store
	run := l.several(Options{From: Always, To: Forever}, "events")
	t.Cleanup(run[0].reader.Close)

	topics, err := run.begin(t.Context())
	l.must(err)
	return topics[0][0], store
}

// An object is lost, and the store goes away before the directory has told where the loss ends.
func TestADirectoryThatMayComeBackIsNoLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, store := beginBehindFaults(t)
		p.p.Manifest = &format.Manifest{Shard: 1}
		p.p.Manifest.Fence.Key = format.Name{Kind: format.KindFence, Shard: 1, Term: term}.Key()
		p.p.Manifest.Fence.Size, p.p.Manifest.Fence.Blocks = 1<<20, []format.FenceKey{{Partition: p.p.Ref}}
		store.SetAway(true)

		if _, err := p.skip(t.Context(), 0, object.ErrNotFound); !errors.Is(err, object.ErrUnavailable) || len(p.r.Lost()) > 0 {
			t.Errorf("expected the store's error, found %v and the loss of %+v", err, p.r.Lost())
		}
	})
}

// A fetch does not wait for records that are late, so a merge would ask for them again without a pause.
func TestARefillWaitsForALateStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, store := beginBehindFaults(t)
		store.SetLink(faulty.Link{FirstByte: 2500 * time.Millisecond})

		m := &merge{spool: newSpool(mergeBytes, 1), fetcher: index.NewFetcher(p.r.reader)}
		defer m.fetcher.Close()
		in := &input{reading: p}
		m.noteIfLow(in)

		if err := errors.Join(m.refill(t.Context()), m.spool.close()); err != nil || in.more() {
			t.Errorf("expected all records, found those below offset %d and the error %v", in.at, err)
		}
	})
}

func TestAHangingSegmentHoldsUpOnlyItsOwnPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const records = 20
		l := newLiving(t)
		for at := range int64(records) {
			l.write(0, make([]byte, readBytes), at)
		}
		l.upload(true)
		l.write(1, nil, 5)
		hanging := l.upload(true)
		l.snapshot()

		store := faulty.New(l.store, 1)
		store.SetObject(hanging, faulty.Ailment{Hangs: true})
		l.store = store

		for _, c := range []struct {
			from, to  int64
			partition int
			want      int
		}{{Always, Forever, 0, records}, {3, Forever, 0, records - 3}, {Always, 1, 0, 1}, {Always, Forever, 1, 0}} {
			topic, err := Find(t.Context(), store, "events", time.Time{})
			l.must(err)
			topic.Partitions = topic.Partitions[c.partition:][:1]

			got, began := 0, time.Now()
			err = NewSeveral(store, []*Topic{topic}, func(*Topic) Options { return Options{From: c.from, To: c.to} }).Run(t.Context(), func() (TopicSink, func() error) {
				return func(string, int32, int64, *batch.Record) error { got++; return nil }, func() error { return nil }
			})

			limit := 5 * time.Second
			if c.want == 0 {
				limit = 65 * time.Second
			}
			if took := time.Since(began); got != c.want || took > limit || errors.Is(err, object.ErrUnavailable) != (c.want == 0) {
				t.Errorf("%+v: found %d records after %v: %v", c, got, took, err)
			}
		}
	})
}

// The first segment is slow. The second is missing, which the store may be slow to say too.
func TestASlowSegmentBesideALostOneIsWaitedFor(t *testing.T) {
	for _, slowToo := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			l := newLiving(t)
			keys := l.segmentsAt(10, 20, 30)
			_, err := l.store.Delete(t.Context(), keys[1:2])
			l.must(err)

			late := map[string]bool{keys[0]: true, keys[1]: slowToo}
			got, r := l.replay(Options{From: Always, To: 35}, func() { l.store = lateStore{l.store, late} })
			if lost := r.Lost(); !slices.Equal(got, []string{"0/00@10", "0/02@30"}) || len(lost) != 1 || lost[0].From != 1 || lost[0].To != 2 {
				t.Errorf("expected all but offset 1, found %q and the loss of %+v", got, lost)
			}
		})
	}
}

func TestASilentStoreEndsAReplayWithinAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLiving(t)
		keys := l.segmentsAt(10, 20, 30, 40)
		store := faulty.New(l.store, 1)
		l.store = store
		run := l.several(Options{From: Always, To: Forever}, "events")

		began := time.Now()
		err := run.Run(t.Context(), func() (TopicSink, func() error) {
			return func(string, int32, int64, *batch.Record) error {
				store.SetObject(keys[3], faulty.Ailment{Hangs: true})
				return nil
			}, func() error { return nil }
		})
		if took := time.Since(began); !errors.Is(err, object.ErrUnavailable) || took > 65*time.Second {
			t.Errorf("expected the store's error after a minute, found %v after %v", err, took)
		}
	})
}

// lateStore responds after 4 s to the GETs of some objects.
type lateStore struct {
	object.Store
	late map[string]bool
}

func (s lateStore) GetRange(ctx context.Context, key string, offset int64, p []byte) (int, error) {
	if s.late[key] && !sleep.For(ctx, 4*time.Second) {
		return 0, ctx.Err()
	}
	return s.Store.GetRange(ctx, key, offset, p)
}

func TestASlowStoreEndsNoReplay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLiving(t)
		l.write(0, nil, 10)
		l.upload(true)
		l.snapshot()

		slow := faulty.New(l.store, 1)
		l.store = slow
		got, _ := l.replay(Options{From: Always, To: Forever}, func() {
			slow.SetLink(faulty.Link{FirstByte: 5 * time.Second, BytesPerSecond: 1 << 20})
		})
		if len(got) != 1 {
			t.Errorf("found %q", got)
		}
	})
}

// A merge's fetches pass over a slow directory, so only the read of the partition by itself waits for it.
func TestAMergeWaitsForASlowSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLiving(t)
		keys := l.segmentsAt(10, 20, 30)
		topic, err := Find(t.Context(), l.store, "events", time.Time{})
		l.must(err)

		var got []int64
		run := NewSeveral(lateStore{l.store, map[string]bool{keys[1]: true}}, []*Topic{topic}, func(*Topic) Options { return Options{From: Always, To: Forever} })
		_, err = run.Merge(t.Context(), toSink(func(_ string, _ int32, _ int64, r *batch.Record) error {
			got = append(got, r.Timestamp)
			return nil
		}))
		if err != nil || !slices.Equal(got, []int64{10, 20, 30}) {
			t.Errorf("expected all three records, found those of the times %v: %v", got, err)
		}
	})
}

// Else a store that hangs would end a replay only after two minutes.
func TestAReadThatTimesOutWithAnEarlierGetIsNotTriedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLiving(t)
		keys := l.segmentsAt(10)
		store := faulty.New(l.store, 1)
		l.store = store
		run := l.several(Options{From: Always, To: Forever}, "events")
		defer run[0].reader.Close()

		topics, err := run.begin(t.Context())
		l.must(err)
		p := topics[0][0]
		l.must(p.r.reader.Warm(t.Context(), p.p.Manifest))
		store.SetObject(keys[0], faulty.Ailment{Hangs: true})

		began := time.Now()
		go func() { _, _ = p.r.reader.Read(t.Context(), p.request()) }()
		<-time.After(30 * time.Second)

		if _, err := p.readPatiently(t.Context()); err == nil || time.Since(began) > 65*time.Second {
			t.Errorf("expected an error after a minute, found %v after %v", err, time.Since(began))
		}
	})
}

func TestTheWaitForAHangingSegmentDoesNotGrowWithThePartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions = 10 * atOnce
		l := newLiving(t)
		for n := range int32(partitions) {
			if n >= 2 {
				l.do(&partition.CreatePartition{Key: key(n), Name: "events"})
			}
			l.write(n, nil, 10, 20, 30)
		}
		hanging := l.upload(true)
		l.snapshot()

		store := faulty.New(l.store, 1)
		store.SetObject(hanging, faulty.Ailment{Hangs: true})
		l.store = store

		for _, o := range []Options{{From: Always, To: 25}, {From: 15, To: 25}, {From: 15, To: Forever}} {
			run, began := l.several(o, "events"), time.Now()
			err := run.Run(t.Context(), toSink(discard))
			if took := time.Since(began); !errors.Is(err, object.ErrUnavailable) || took > 70*time.Second {
				t.Errorf("from %d to %d: expected the store's error after a minute, found %v after %v", o.From, o.To, err, took)
			}
		}
	})
}
