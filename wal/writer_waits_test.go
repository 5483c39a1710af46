package wal

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/wal/vfs"
)

// A full volume stops all appends, so only an idle writer can notice that there is room again.
func TestAnIdleWriterWatchesItsVolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const capacity = 12 << 20
		mem := vfs.NewMem(1)
		mem.SetCapacity(capacity)
		w := newWriter(t, mem, Options{FileBytes: 1 << 20, Headroom: 1 << 20})
		<-time.After(3 * closeAfter)
		synctest.Wait()
		total, free, _ := mem.Space("wal")
		for _, size := range []int64{int64(total-free) + 1, capacity} {
			mem.SetCapacity(size)
			<-time.After(lookWhileIdle)
			synctest.Wait()
			if full := w.Usage().VolumeFull; full != (size < capacity) {
				t.Errorf("a volume of %d bytes counts as full: %v", size, full)
			}
		}
	})
}

func TestAWriterLingersOnlyForSharedGroups(t *testing.T) {
	const shards, rounds = 30, 40
	for _, withEntries := range []ShardID{1, shards} {
		var now atomic.Int64
		w := newWriter(t, vfs.NewMem(1), Options{Linger: time.Millisecond, Clock: func() time.Duration { return time.Duration(now.Add(int64(2 * time.Millisecond))) }})
		var wg sync.WaitGroup
		// Each append is submitted by the one before it, so all shards share each group.
		var submit func(shard ShardID, round uint64)
		submit = func(shard ShardID, round uint64) {
			a := &Append{Shard: shard, Hard: &HardState{Term: round}}
			if shard <= withEntries {
				a.Entries = []Entry{entry(round, 1, "x")}
			}
			a.Done = func(err error) {
				if err != nil {
					t.Error(err)
				}
				if round < rounds {
					submit(shard, round+1)
				}
				wg.Done()
			}
			wg.Add(1)
			w.Enqueue(a)
		}
		wg.Add(1)
		w.Submit(&Append{Shard: 1, Hard: &HardState{Term: 1}, Done: func(error) {
			for shard := range ShardID(shards) {
				submit(shard+1, 1)
			}
			wg.Done()
		}})
		wg.Wait()
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		if d := w.linger.delay(w.linger.began, 1); (d > 0) != (withEntries > 1) {
			t.Errorf("%d appends of each group have entries, and the delay is %v", withEntries, d)
		}
	}
}

func TestLingerSoonForgetsAStall(t *testing.T) {
	const quick = 300 * time.Microsecond
	g, now := linger{most: 2 * time.Millisecond}, time.Duration(0)
	write := func(groups int, took time.Duration) {
		for range groups {
			g.wrote(now, now+took, 3)
			now += took
		}
	}
	write(1000, quick)
	write(1, 100*time.Millisecond)
	write(30, quick)
	if d := g.delay(now, 1000); d == 0 || d > lingerFactor*quick {
		t.Errorf("expected a delay of up to %v, found %v", lingerFactor*quick, d)
	}
}
