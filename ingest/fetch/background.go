package fetch

import (
	"context"
	"slices"
	"sync/atomic"

	"thermocline/index"
	"thermocline/ingest/wire"
	"thermocline/metadata"
)

// background has the cold reads and checks of one fetch. They outlast the pass that starts them,
// and a later pass uses their results. Only the fetch's goroutine calls its methods.
type background struct {
	ctx   context.Context
	wire  *wire.Server
	table *coldReads
	// done is signalled when a read or a check has finished.
	done   signal
	reads  []*coldRead
	checks *checks // nil until the first
}

// signal wakes a fetch. It also identifies the fetch among those that hold a cold read.
type signal chan struct{}

func (s signal) wake() {
	select {
	case s <- struct{}{}:
	default:
	}
}

func (h *Handler) newBackground(req *request) background {
	return background{ctx: req.ctx, wire: h.o.Wire, table: h.coldReads, done: make(signal, 1)}
}

// findRead returns the read that the fetch holds for a key, or nil.
func (b *background) findRead(key coldKey) *coldRead {
	for _, read := range b.reads {
		if read.key == key {
			return read
		}
	}
	return nil
}

// startRead starts a read or shares another fetch's. It returns nil if there is no room for one now.
func (b *background) startRead(key coldKey, loc *location, req index.ReadRequest) *coldRead {
	read := b.table.join(b.done, key, loc, req)
	if read != nil {
		b.reads = append(b.reads, read)
	}
	return read
}

// readResult returns what a read has brought. A failed read is let go, to make room for others.
func (b *background) readResult(read *coldRead) (data *index.Data, done bool, err error) {
	data, done, err = b.table.result(read)
	if err != nil {
		b.reads = slices.DeleteFunc(b.reads, func(r *coldRead) bool { return r == read })
		b.table.leave(b.done, read)
	}
	return data, done, err
}

// takeReads hands over the reads whose records are in results, and lets go of all others.
func (b *background) takeReads(results []result) []*coldRead {
	used := b.reads[:0]
	for _, read := range b.reads {
		if sends(results, read) {
			used = append(used, read)
		} else {
			b.table.leave(b.done, read)
		}
	}
	b.reads = nil
	return used
}

// keepReads lets go of all reads but those with these keys.
func (b *background) keepReads(keys []coldKey) {
	b.reads = slices.DeleteFunc(b.reads, func(read *coldRead) bool {
		if slices.Contains(keys, read.key) {
			return false
		}
		b.table.leave(b.done, read)
		return true
	})
}

func sends(results []result, read *coldRead) bool {
	for i := range results {
		if results[i].cold == read && results[i].bytes > 0 {
			return true
		}
	}
	return false
}

// checks ask a quorum or the store for what is needed to validate a client's offset.
type checks struct {
	all     map[checkKey]*check
	running atomic.Int32
}

// checkKey names a check of one partition's epoch, or of one shard's leadership.
type checkKey struct {
	partition *partitionRequest
	shard     metadata.ShardID
}

type check struct {
	done   atomic.Bool
	result checkResult // valid once done
}

type checkResult struct {
	epoch int32
	end   int64
	err   error
}

// check returns the result of the check with this key, or false while there is none. It starts
// run unless that has been done before, or too many checks are running: the next one that
// finishes wakes the fetch, and makes room.
func (b *background) check(key checkKey, run func(context.Context) checkResult) (checkResult, bool) {
	if b.checks == nil {
		b.checks = &checks{all: map[checkKey]*check{}}
	}

	c := b.checks.all[key]
	if c == nil && b.checks.running.Load() < maxColdPerFetch {
		c = b.startCheck(run)
		b.checks.all[key] = c
	}

	if c == nil || !c.done.Load() {
		return checkResult{}, false
	}
	return c.result, true
}

func (b *background) startCheck(run func(context.Context) checkResult) *check {
	c := &check{}
	checks, ctx, done := b.checks, b.ctx, b.done // The goroutine must not use b.
	checks.running.Add(1)

	b.wire.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, checkTimeout)
		defer cancel()
		c.result = run(ctx)
		c.done.Store(true)
		checks.running.Add(-1)
		done.wake()
	})
	return c
}
