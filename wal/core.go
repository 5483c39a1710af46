package wal

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"thermocline/wal/vfs"
)

// core is what the log holds, and the one way to add to it: begin a group, add records to g,
// write. It knows nothing of who does so (committer, recycler, recovery), and never changes
// its file: whoever begins a group has seen to room for it. Its rules:
//
//   - At most one group is written and not synced.
//   - A record counts only once it is durable, but for lazy commit indexes, which may be lost.
//   - After a failed write or sync nothing is written any more.
//   - The log's owner alone changes state. It holds mu for writing while it does, and reads
//     without it; everybody else holds it for reading.
type core struct {
	o Options

	mu sync.RWMutex
	shardTable
	fileTable
	damages damages
	volume  volume

	g    group
	lazy []*shardState // with a hard state that no file holds yet

	end      Position // synced end of the last group
	unclosed bool     // nothing names the synced end yet
	outruns  bool     // it is faster than half of Options.FillPerSecond: zeroes would only take the disk from it

	failed atomic.Pointer[error]
	closed bool
	stats  stats
}

func newCore(fs vfs.FS, dir string, o Options) *core {
	c := &core{o: o, damages: damages{known: map[Damage]bool{}, found: make(chan struct{}, 1)}}
	c.fileTable = fileTable{fs: fs, dir: dir, o: &c.o, mu: &c.mu, stats: &c.stats, nextUse: 1}
	c.shards = map[ShardID]*shardState{}
	c.volume.files = &c.fileTable
	return c
}

// Err returns why the log is out of service, or nil.
func (c *core) Err() error {
	if p := c.failed.Load(); p != nil {
		return *p
	}
	return nil
}

func (c *core) usable() error {
	if c.closed {
		return ErrClosed
	}
	return c.Err()
}

// fail takes the log out of service for good: after a failed write or fdatasync
// nobody knows what the disk holds, and a second try may report success for
// pages that the kernel has dropped.
func (c *core) fail(what string, err error) error {
	err = fmt.Errorf("%w: %s: %w%s", ErrFailed, what, err, remedy(err))
	c.failed.CompareAndSwap(nil, &err)
	return c.Err()
}

// begin starts a group in the active file.
func (c *core) begin(meta int64) {
	use, start := c.checkBase(c.active)
	c.g.begin(c.active, use, start, meta)
	c.tellFiles()
}

// addLazy puts the waiting hard states into the group.
func (c *core) addLazy() {
	c.g.lazy = true
	for _, s := range c.lazy {
		c.g.add(s, hardRecord(s.id, s.hard, 0, c.g.body[:0]), nil)
	}
}

// write puts the group on the disk, and takes its records into the state once
// they are durable: a reader never finds an entry that may not be there.
func (c *core) write(flags uint8) error {
	defer c.g.release()
	c.g.finish(flags, c.end)
	f := c.g.file
	total := roundUp(c.g.off+c.g.size) - c.g.off
	if c.g.off+total > f.length {
		return c.fail("group", fmt.Errorf("expected to end within %d bytes of %s, found %d", f.length, f.name, c.g.off+total))
	}
	began := c.now()
	total, err := c.put(f, total)
	if err != nil {
		return err
	}
	if err := c.sync(f, began); err != nil {
		return c.fail("fdatasync of "+f.name, err)
	}
	f.outline.add(c.g.heads) // before anybody is answered: a killed process has outlined all that it acked
	c.mu.Lock()
	defer c.mu.Unlock()
	c.end = c.g.start + Position(c.g.off+c.g.size)
	f.off = c.nextOffset(c.g.off + c.g.size)
	f.size = max(f.size, c.g.off+total)
	c.unclosed = flags&groupClosing == 0
	c.stats.groups.Add(1)
	c.stats.bytes.Add(total)
	if c.g.lazy {
		for _, s := range c.lazy {
			s.lazyHard = false
		}
		c.lazy = c.lazy[:0]
	}
	for i := range c.g.records {
		p := &c.g.records[i]
		c.damages.noteRecord(&p.rec, f, p.off)
		if p.rec.kind == kindFiles {
			c.told = fileSet{oldest: p.rec.index, next: p.rec.term}
		} else if p.rec.kind == kindRemove {
			p.shard.remove()
			c.dropShard(p.shard)
			c.lazy = slices.DeleteFunc(c.lazy, func(s *shardState) bool { return s == p.shard })
		} else if err := p.shard.apply(&p.rec, f, p.off); err != nil {
			return c.fail("state", fmt.Errorf("shard %d: expected %w", p.shard.id, err))
		}
	}
	return nil
}

// put writes the group's pieces, total bytes, with zeroes behind them if the file is
// to grow by more, and returns how many bytes lie there. A volume that has no room
// for the zeroes has none of the log's to spare, which is no failure.
func (c *core) put(f *logFile, total int64) (int64, error) {
	group := len(c.g.pieces)
	want := total
	if !c.volume.full.Load() && !c.outruns {
		want += c.g.grow(f, total)
	}
	n, err := vfs.WriteBeforeSync(f.file, c.g.pieces, c.g.off)
	for errors.Is(err, syscall.ENOSPC) && int64(n) < total && (c.giveSpace() || c.volume.exhausted()) {
		// The file system refused to take the bytes; nothing that it took is lost.
		want = total
		n, err = f.file.WriteAtv(c.g.pieces[:group], c.g.off)
	}
	switch {
	case errors.Is(err, syscall.ENOSPC) && int64(n) >= total:
		return int64(n) / blockSize * blockSize, nil
	case err == nil && int64(n) != want:
		err = io.ErrShortWrite
	}
	if err != nil {
		return 0, c.fail(fmt.Sprintf("write of %s at %d: expected %d bytes, found %d", f.name, c.g.off, want, n), err)
	}
	return want, nil
}
