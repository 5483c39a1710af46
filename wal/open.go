package wal

import (
	"errors"
	"fmt"
	"io"
	"path"
	"slices"

	"thermocline/wal/vfs"
)

// Open takes the lock on dir, reads everything that the log holds there and
// returns it, by shard. What it returns is durable: the last group was written anew. A
// torn tail, which holds nothing that was acked, is cut and logged; entries whose
// payloads are damaged are returned like others, and listed by Damaged; damage that
// leaves open what the log held is a *CorruptionError and changes nothing. Snapshot
// files that no pointer names are removed.
func Open(fs vfs.FS, dir string, o Options) (*Log, map[ShardID]*RecoveredShard, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, nil, err
	}
	lock, err := lockDir(fs, dir)
	if err != nil {
		return nil, nil, err
	}
	r, err := readLog(fs, dir, o)
	if err != nil {
		return nil, nil, withClose(err, lock)
	}
	return resume(r, lock)
}

func lockDir(fs vfs.FS, dir string) (io.Closer, error) {
	if err := fs.MkdirAll(dir); err != nil {
		return nil, fmt.Errorf("wal: directory: %w", err)
	}
	lock, err := fs.Lock(path.Join(dir, lockName))
	if err != nil {
		return nil, fmt.Errorf("wal: %w", err)
	}
	return lock, nil
}

// resume makes a log of what was read, and clears away what the life before has left.
func resume(r *recovery, lock io.Closer) (*Log, map[ShardID]*RecoveredShard, error) {
	l := newLog(r.core, lock)
	for _, step := range []func() error{r.settle, r.makeDurable, l.recycler.dropEmpty, r.removeStale} {
		if err := step(); err != nil {
			return nil, nil, errors.Join(err, l.release())
		}
	}
	return l, r.recovered, nil
}

// readLog reads the files that are there. If they are not a whole log, outlines stand in
// for those that are gone: not at once, since a crash can leave that of a retired file.
func readLog(fs vfs.FS, dir string, o Options) (*recovery, error) {
	r, err := readFiles(fs, dir, o, nil)
	if !errors.Is(err, ErrCorrupt) {
		return r, err
	}
	if gone, _ := orphans(fs, dir); len(gone) > 0 {
		if r, err := readFiles(fs, dir, o, gone); err == nil {
			return r, nil
		}
	}
	return nil, err
}

func readFiles(fs vfs.FS, dir string, o Options, gone []uint64) (*recovery, error) {
	r := newRecovery(fs, dir, o)
	err := r.read(gone)
	if err == nil {
		err = r.checkWhole()
	}
	if err == nil {
		return r, nil
	}
	for _, s := range r.scanners {
		if s.readErr != nil && errors.Is(err, ErrCorrupt) {
			err = s.readErr // which may pass: no reason to give the log up
		}
	}
	return nil, errors.Join(err, r.closeFiles())
}

// listFiles returns the use numbers of the log's files in ascending order, and
// the free files. Use numbers may have gaps: a crash can use one up.
func listFiles(fs vfs.FS, dir string) (live []uint64, free []freeFile, err error) {
	names, err := fs.List(dir)
	if err != nil {
		return nil, nil, fmt.Errorf("wal: list: %w", err)
	}
	for _, n := range names {
		if use, ok := parseName(n, livePrefix); ok {
			live = append(live, use)
		} else if use, ok := parseName(n, freePrefix); ok {
			free = append(free, freeFile{name: n, use: use})
		}
	}
	slices.Sort(live)
	return live, free, nil
}
