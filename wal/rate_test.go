package wal

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"thermocline/wal/vfs"
)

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
