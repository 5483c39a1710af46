package wal

import (
	"strings"
	"sync/atomic"
	"testing"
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
		{"a disk that stalls", twice, size, 5 * time.Second, size, true, shortBeat - quick},
		{"begun between two beats", twice, size, 5*time.Second + quick, size, true, shortBeat - 2*quick},
		{"ended in the next beat", twice, size, 5*time.Second - quick/2, size, true, 0},
		{"a sound disk", nil, size, 5 * time.Second, size, true, 0},
		{"a stall now and then", []time.Duration{0, 2 * time.Second, 4 * time.Second}, size, 5 * time.Second, size, true, 0},
		{"stalls of long ago", twice, size, time.Minute, size, true, 0},
		{"large groups take long", twice, groupBytes, 5 * time.Second, size, true, 0},
		{"full speed", twice, size, 5 * time.Second, 1 << 20, true, 0},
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

// Logs that began their groups at different moments come to begin them together.
func TestLogsKeepOneBeat(t *testing.T) {
	for size, beat := range map[int64]time.Duration{8 << 10: shortBeat, 200 << 10: longBeat} {
		for _, now := range []time.Duration{0, 300 * time.Microsecond, 1700 * time.Microsecond} {
			tempo := tempo{spacedUntil: time.Minute}
			for n := 0; now < time.Second; n++ {
				began, ended := now, now+250*time.Microsecond
				now = ended + tempo.committed(began, ended, size, n%3 == 0)
				if began > 2*rateWindow && (now%beat != 0 || now-began != beat) {
					t.Fatalf("groups of %d bytes: expected one at each multiple of %v, found %v and %v", size, beat, began, now)
				}
			}
		}
	}
}

func TestWriterPausesAfterStalls(t *testing.T) {
	var now, takes atomic.Int64
	w := newWriter(t, vfs.NewFaulty(vfs.NewMem(1), func(op vfs.Op) error {
		if op.Kind == vfs.OpSync {
			now.Add(takes.Load())
		}
		return nil
	}), Options{Clock: func() time.Duration { return time.Duration(now.Load()) }})
	records := func(s ShardID, index uint64) *Append {
		return &Append{Shard: s, Entries: []Entry{entry(index, 1, "x")}, Done: func(error) {}}
	}
	takes.Store(int64(stall))
	if err := wait(w, records(1, 1)); err != nil {
		t.Fatal(err)
	}
	second, queued := records(1, 2), make(chan struct{})
	second.Done = func(error) { // on the writer's goroutine: the next two share a group
		takes.Store(0)
		w.Submit(records(2, 1))
		w.Submit(records(3, 1))
		close(queued)
	}
	w.Submit(second)
	<-queued
	const pauses = 50
	began := time.Now()
	for i := range uint64(pauses + 1) {
		if err := wait(w, records(1, 3+i)); err != nil {
			t.Fatal(err)
		}
	}
	if took := time.Since(began); took < pauses*shortBeat {
		t.Errorf("expected %d pauses of %v at least, found %v in all", pauses, shortBeat, took)
	}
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
