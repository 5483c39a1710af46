package wal

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/wal/vfs"
)

func TestGroupsAreSpacedOnlyWhereItPays(t *testing.T) {
	const quick, size = 200 * time.Microsecond, 100 << 10
	twice := []time.Duration{0, 100 * time.Millisecond}
	for _, c := range []struct {
		name    string
		stalls  []time.Duration
		stalled int64 // bytes of the groups that took long
		at      time.Duration
		size    int64
		shared  bool
		want    time.Duration
	}{
		{"a disk that stalls", twice, size, 5 * time.Second, size, true, spacing - quick},
		{"a sound disk", nil, size, 5 * time.Second, size, true, 0},
		{"a stall now and then", []time.Duration{0, 2 * time.Second, 4 * time.Second}, size, 5 * time.Second, size, true, 0},
		{"stalls of long ago", twice, size, time.Minute, size, true, 0},
		{"large groups take long", twice, groupBytes, 5 * time.Second, size, true, 0},
		{"full speed", twice, size, 5 * time.Second, 1 << 20, true, 0},
		{"single records", twice, size, 5 * time.Second, 4 << 10, true, 0},
		{"one partition", twice, size, 5 * time.Second, size, false, 0},
	} {
		var tempo tempo
		for _, at := range c.stalls {
			if pause := tempo.committed(at, at+2*stall, c.stalled, true); pause != 0 {
				t.Errorf("%s: a pause of %v on top of a stall", c.name, pause)
			}
		}
		if got := tempo.committed(c.at, c.at+quick, c.size, c.shared); got != c.want {
			t.Errorf("%s: expected a pause of %v, found %v", c.name, c.want, got)
		}
	}
	records := []Entry{entry(1, 1, "x")}
	group := []*Append{{Shard: 2}, {Shard: 1, Entries: records}, {Shard: 1, Entries: records}, {Shard: 3, Entries: records}}
	if shared(group[:3]) || !shared(group) {
		t.Error("expected a group to be shared by the shards that have payloads in it")
	}
}

func TestWriterPausesAfterStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var takes atomic.Int64
		w := newWriter(t, vfs.NewFaulty(vfs.NewMem(1), func(op vfs.Op) error {
			if op.Kind == vfs.OpSync {
				<-time.After(time.Duration(takes.Load()))
			}
			return nil
		}), Options{})
		records := func(s ShardID, index uint64) *Append {
			return &Append{Shard: s, Entries: []Entry{entry(index, 1, strings.Repeat("x", spacedFrom))}, Done: func(error) {}}
		}
		write := func(s ShardID, index uint64) {
			if err := wait(w, records(s, index)); err != nil {
				t.Fatal(err)
			}
		}
		takes.Store(int64(stall))
		write(1, 1)
		w.Submit(records(1, 2))
		synctest.Wait() // it stalls again, and the next two share a group
		takes.Store(0)
		w.Submit(records(1, 3))
		write(2, 1)
		began := time.Now()
		if write(2, 2); time.Since(began) != spacing {
			t.Errorf("expected the next group after %v, found %v", spacing, time.Since(began))
		}
	})
}

// Zeroes double what a growing log writes, which only a slow one can afford.
func TestFastLogWritesNoZeroes(t *testing.T) {
	const size, entries = 64 << 10, 200
	written := func(every time.Duration) float64 {
		var now, bytes atomic.Int64
		fs := vfs.NewFaulty(vfs.NewMem(1), func(op vfs.Op) error {
			if op.Kind == vfs.OpWrite {
				bytes.Add(int64(op.Len))
			}
			return nil
		})
		w := newWriter(t, fs, Options{FileBytes: 1 << 20, FillPerSecond: size, Clock: func() time.Duration { return time.Duration(now.Load()) }})
		for index := range uint64(entries) {
			now.Add(int64(every))
			if err := wait(w, &Append{Shard: 1, Entries: []Entry{entry(index+1, 1, strings.Repeat("x", size))}}); err != nil {
				t.Fatal(err)
			}
		}
		return float64(bytes.Load()) / (size * entries)
	}
	if slow, fast := written(10*time.Second), written(time.Second/10); slow < 1.7 || fast > 1.4 {
		t.Errorf("expected a slow log to write each byte about twice and a fast one once, found %.2f and %.2f", slow, fast)
	}
}
