// Package memory keeps the process within what its brokers' settings promise.
package memory

import (
	"context"
	"math"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"thermocline/cmd/config"
	"thermocline/index"
	"thermocline/tiering"
	"thermocline/wal/sleep"
)

const (
	// beside is what a broker needs beside its caches, requests and merges.
	beside = 100 << 20
	// room is how much of the process's memory is free for the collector's
	// work at least, 1/room of what lives: with less it would never rest.
	room = 4
	// every is how often the limit is compared with what lives.
	every = 5 * time.Second
)

// promise is what a broker with these settings is to get along with, as the manual's
// section on sizing says.
func promise(c *config.Config) int64 {
	bytes := int64(c.TailCacheBytes+c.ColdCacheBytes+c.QueuedMaxBytes) + beside + tiering.MergeMemory
	switch disk := c.ColdDiskBytes(); {
	case disk == config.ColdDiskAutomatic:
		bytes += index.DiskUploadsQueueBytes
	case disk > 0:
		bytes += index.DiskQueueBytes
	}
	return bytes
}

// Limit makes the garbage collector keep the process within what its
// brokers' settings promise and their container allows, until ctx ends. A limit of the operator's (of this
// setting or GOMEMLIMIT) stands instead.
func Limit(ctx context.Context, brokers ...config.Config) {
	promised := int64(0)
	for i := range brokers {
		c := &brokers[i]
		if c.GCPercent > 0 {
			debug.SetGCPercent(c.GCPercent)
		}
		if c.MemoryLimit > 0 {
			debug.SetMemoryLimit(int64(c.MemoryLimit))
		}
		promised += promise(c)
	}
	if debug.SetMemoryLimit(-1) != math.MaxInt64 {
		return
	}
	promised = min(promised, container())
	debug.SetMemoryLimit(promised)
	go func() {
		tick := sleep.NewTicker(every)
		defer tick.Stop()
		live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		for now := promised; ; {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			metrics.Read(live)
			if next := limit(promised, int64(live[0].Value.Uint64())); next != now {
				now = next
				debug.SetMemoryLimit(now)
			}
		}
	}()
}

// limit is what was promised, or more where that much lives that the
// collector would take the processor from everybody else.
func limit(promised, live int64) int64 {
	return max(promised, live+live/room+beside)
}
