package disk

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"thermocline/wal/sleep"
	"thermocline/wal/vfs"
)

const (
	lockName = "cold.lock"
	// lookEvery is the pause between two looks at the volume's free room, and between two tries to open the directory.
	lookEvery = time.Second
)

// owner is the goroutine that creates and removes files.
type owner struct {
	*Cache
	sequence uint64 // of the newest file
	buf      []byte
	// volume ticks when the volume's free room is due to be read again.
	volume *time.Ticker

	// logEnd is where the log was last seen to end, and logWritten when that changed.
	logEnd     int64
	logWritten time.Time
}

func (o *owner) run(ctx context.Context) {
	lock, err := o.openDirectory()
	for err != nil {
		o.mu.Lock()
		o.openErr = err
		o.mu.Unlock()

		o.fail("opening the cold cache failed: the store is read instead; will retry", err)
		if !sleep.For(ctx, lookEvery) {
			return
		}
		lock, err = o.openDirectory()
	}
	defer func() { _ = lock.Close() }() // It holds no data.
	defer o.releaseQueue()

	o.buf = make([]byte, writeBytes)
	o.work.Go(func() { o.renewLeases(ctx) })
	if !o.o.RecentUploads {
		o.work.Go(func() { o.checkFiles(ctx) })
	}

	o.volume = time.NewTicker(lookEvery)
	defer o.volume.Stop()
	leases := time.NewTicker(o.o.Lease / looksPerLease)
	defer leases.Stop()

	o.fit()
	for ctx.Err() == nil {
		select {
		case fill := <-o.fills:
			o.settle(fill, o.keep(ctx, fill))
		case <-o.volume.C:
			o.fit()
		case <-leases.C:
			o.dropExpired()
		case <-o.dropped:
		case <-ctx.Done():
		}
		o.removeDropped()
	}
}

// openDirectory locks the directory, and takes up the files that an earlier start has left.
func (o *owner) openDirectory() (io.Closer, error) {
	if err := o.o.FS.MkdirAll(o.o.Dir); err != nil {
		return nil, err
	}
	lock, err := o.o.FS.Lock(o.path(lockName))
	if err != nil {
		return nil, err
	}
	names, err := listFiles(o.o.FS, o.o.Dir)
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}

	var found, unknown []*file
	for _, name := range names {
		f, ok := parseName(name)
		if ok {
			found = append(found, f)
		} else {
			unknown = append(unknown, &file{name: name, leased: o.started, doubted: true})
		}
	}
	slices.SortFunc(found, func(a, b *file) int { return cmp.Compare(a.sequence, b.sequence) })

	o.mu.Lock()
	defer o.mu.Unlock()
	for _, f := range found {
		f.complete = true
		f.leased = o.started
		f.doubted = true
		o.files.add(f)
		o.sequence = f.sequence
	}
	o.files.leaving = unknown
	o.open, o.openErr = true, nil
	return lock, nil
}

// listFiles lists the files of a cache, of any version.
func listFiles(fsys vfs.FS, dir string) ([]string, error) {
	names, err := fsys.List(dir)
	return slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, suffix) }), err
}

// releaseQueue ends the intake of fills, and releases those that wait.
func (o *owner) releaseQueue() {
	o.mu.Lock()
	o.open = false
	o.mu.Unlock()

	for len(o.fills) > 0 {
		o.settle(<-o.fills, false)
	}
}

// limit is what the files may take now.
func (o *owner) limit() int64 {
	var reserve int64
	if o.o.Reserve != nil {
		reserve = o.o.Reserve()
	}

	// A volume that does not tell its room is taken for full, since the log may need all of it.
	_, free, err := o.o.FS.Space(o.o.Dir)
	if err != nil {
		o.fail("reading the free room of the cold cache's volume failed: the cache is emptied", err)
	}
	spare := int64(min(free, 1<<62)) - reserve

	o.mu.Lock()
	defer o.mu.Unlock()
	o.stats.Limit = max(0, min(o.o.Bytes, o.files.held()+spare))
	return o.stats.Limit
}

// fit gives room back that others need.
func (o *owner) fit() {
	o.removeDropped()
	limit := o.limit()

	o.mu.Lock()
	o.files.shrink(limit)
	o.mu.Unlock()

	o.removeDropped()
}

// removeDropped removes the files that are out of use, and tells whether all are gone. One that
// stays is tried again at the next call.
func (o *owner) removeDropped() bool {
	o.mu.Lock()
	leaving := slices.Clone(o.files.leaving)
	o.mu.Unlock()

	var staying []*file
	for _, f := range leaving {
		err := o.o.FS.Remove(o.path(f.name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			o.fail("removing a file of the cold cache failed: nothing is added until it is gone; will retry", err)
			staying = append(staying, f)
		}
	}

	// Others only append, so what they have dropped meanwhile is at the end.
	o.mu.Lock()
	defer o.mu.Unlock()
	o.files.leaving = slices.Concat(staying, o.files.leaving[len(leaving):])
	return len(staying) == 0
}

// Discard removes the files of a cache that has been turned off, which erasure would not reach any more.
// It changes nothing in a directory without such files.
func Discard(fsys vfs.FS, dir string) error {
	names, err := listFiles(fsys, dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil || len(names) == 0 {
		return err
	}

	lock, err := fsys.Lock(path.Join(dir, lockName))
	if err != nil {
		return err
	}

	for _, name := range names {
		err = cmp.Or(err, fsys.Remove(path.Join(dir, name)))
	}
	return errors.Join(err, lock.Close())
}
