package wal

import (
	"errors"

	"thermocline/wal/vfs"
)

// Bugs are mistakes that tests plant, to see that they would be found. Each one
// breaks a rule of the log. All are off outside tests.
type Bugs struct {
	// AckBeforeSync: the log takes for synced what it has only written.
	AckBeforeSync bool
	// IgnoreSyncError takes a failed fdatasync for a good one.
	IgnoreSyncError bool
	// RetryAfterError tries a failed write or fdatasync again, and believes the
	// second answer, instead of taking the log out of service.
	RetryAfterError bool
	// RecycleWithoutRewrite recycles the oldest file with what lives in it.
	RecycleWithoutRewrite bool
	// ReuseUseNumber checks records against the same use number and start
	// position in every file, so that records of a file's earlier use pass.
	ReuseUseNumber bool
	// SkipRecoverySync hands out the last group without having written it anew.
	SkipRecoverySync bool
	// ShareBlocks starts a group right behind the last one, in a block that
	// holds acked bytes.
	ShareBlocks bool
	// IgnoreMissingFiles opens a log without a file that it needs.
	IgnoreMissingFiles bool
	// CutAnywhere takes every damage for a torn tail.
	CutAnywhere bool
}

// Plant is Open with bugs, for tests and the simulator. They work on the disk below the log and
// between the steps of its start, so nobody who reads the log has to think of them.
func Plant(fs vfs.FS, dir string, o Options, bugs Bugs) (*Log, map[ShardID]*RecoveredShard, error) {
	if bugs == (Bugs{}) {
		return Open(fs, dir, o)
	}
	fs, o.bugs = bugs.disk(fs), bugs
	o, err := o.withDefaults()
	if err != nil {
		return nil, nil, err
	}
	lock, err := lockDir(fs, dir)
	if err != nil {
		return nil, nil, err
	}
	r, err := bugs.readLog(fs, dir, o)
	if err != nil {
		return nil, nil, withClose(err, lock)
	}
	if bugs.SkipRecoverySync {
		r.last, r.unoutlined = tail{}, nil
	}
	l, recovered, err := resume(r, lock)
	if err == nil && bugs.RecycleWithoutRewrite {
		l.recycler.emptying.shards = &shardTable{}
	}
	return l, recovered, err
}

// readLog forgets what is missing or damaged before that is looked for.
func (b Bugs) readLog(fs vfs.FS, dir string, o Options) (*recovery, error) {
	if !b.IgnoreMissingFiles && !b.CutAnywhere {
		return readLog(fs, dir, o)
	}
	r := newRecovery(fs, dir, o)
	err := r.read(nil)
	if b.IgnoreMissingFiles {
		r.told = fileSet{}
	}
	if b.CutAnywhere {
		for _, d := range r.Damaged() {
			s := r.shards[d.Shard]
			s.log.cutFrom(d.Index, s.ptr.Trimmed)
		}
	}
	if err == nil || b.CutAnywhere && errors.Is(err, ErrCorrupt) {
		err = r.checkWhole()
	}
	if err != nil {
		return nil, errors.Join(err, r.closeFiles())
	}
	return r, nil
}

// disk is fs, or one that lies about what it has stored.
func (b Bugs) disk(fs vfs.FS) vfs.FS {
	if b.AckBeforeSync || b.IgnoreSyncError || b.RetryAfterError {
		return lyingDisk{fs, b}
	}
	return fs
}

type lyingDisk struct {
	vfs.FS
	bugs Bugs
}

// Create implements vfs.FS.
func (d lyingDisk) Create(name string) (vfs.File, error) { return d.file(d.FS.Create(name)) }

// Open implements vfs.FS.
func (d lyingDisk) Open(name string) (vfs.File, error) { return d.file(d.FS.Open(name)) }

func (d lyingDisk) file(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return lyingFile{f, d.bugs}, nil
}

type lyingFile struct {
	vfs.File
	bugs Bugs
}

// WriteAtv implements vfs.File.
func (f lyingFile) WriteAtv(bufs [][]byte, off int64) (int, error) {
	n, err := f.File.WriteAtv(bufs, off)
	if err != nil && f.bugs.RetryAfterError {
		return f.File.WriteAtv(bufs, off)
	}
	return n, err
}

// Sync implements vfs.File.
func (f lyingFile) Sync() error {
	if f.bugs.AckBeforeSync {
		return nil
	}
	err := f.File.Sync()
	if err != nil && f.bugs.RetryAfterError {
		return f.File.Sync()
	}
	if f.bugs.IgnoreSyncError {
		return nil
	}
	return err
}

// checkBase is the use number and start position that checksums in f cover.
func (c *core) checkBase(f *logFile) (uint64, Position) {
	if c.o.bugs.ReuseUseNumber {
		return 1, 0
	}
	return f.use, f.start
}

// nextOffset is where a group may start behind one that ends at off.
func (c *core) nextOffset(off int64) int64 {
	if c.o.bugs.ShareBlocks {
		return (off + 63) / 64 * 64
	}
	return roundUp(off)
}
