package wal

import (
	"fmt"
	"path"
	"time"

	"thermocline/wal/vfs"
)

// fillStep is how much of a file is written ahead between two syncs: a disk
// takes about 2 ms for it, which is what a group commit may have to wait.
const fillStep = 1 << 20

// fillRest is how many times as long as a step took the fill rests: a
// disk that is busy or slow is left to those who wait for it.
const fillRest = 7

// DefaultFillPerSecond keeps ahead of a log that grows half as fast, and takes a
// small part of a slow disk's throughput. Faster logs outrun it: they get files
// that grow, until recycled ones come.
const DefaultFillPerSecond = 32 << 20

// reserveFree names a file to be written ahead, when the next rotation would
// find no free or spare one and the budget has room for it. Its number is used up.
func (c *core) reserveFree() (f freeFile, ok bool) {
	if c.usable() != nil || len(c.free) > 0 || c.next != nil || c.oldestIsSpare() || c.reach()+c.o.FileBytes > c.o.MaxBytes {
		return freeFile{}, false
	}
	f = freeFile{name: freeName(c.nextUse), use: c.nextUse, size: c.o.FileBytes}
	c.nextUse++
	c.mu.Lock()
	c.filling = f.size
	c.mu.Unlock()
	return f, true
}

// takeFilled adds a file that was written ahead to the free ones, or forgets
// about it.
func (c *core) takeFilled(f freeFile, err error) error {
	c.mu.Lock()
	c.filling = 0
	if err == nil {
		c.free = append(c.free, f)
		c.stats.filled.Add(1)
	}
	c.mu.Unlock()
	if err != nil || c.usable() != nil {
		return nil
	}
	if err := c.dropFree(); err != nil {
		return c.fail("free files", err)
	}
	return nil
}

// zero writes zeroes over the whole of a new file, durably, so that groups in
// it change no block's place: an fdatasync then need not wait for the file
// system's journal, which others write to as well.
func (t *fileTable) zero(f freeFile, perSecond int64, stop <-chan struct{}) error {
	name := path.Join(t.dir, f.name)
	file, err := t.fs.Create(name)
	if err != nil {
		return err
	}
	step := make([]byte, fillStep) // A buffer of this size is aligned, and so is written without a copy.
	least := time.Duration(float64(fillStep) / float64(perSecond) * float64(time.Second))
	pause := time.NewTimer(0)
	defer pause.Stop()
	for off := int64(0); off < f.size && err == nil; off += fillStep {
		if err = t.spare(f.size - off); err != nil {
			continue
		}
		select {
		case <-stop:
			err = ErrClosed
			continue
		case <-pause.C:
		}
		n, before := min(fillStep, f.size-off), t.o.Clock()
		_, err = vfs.WriteBeforeSync(file, [][]byte{step[:n]}, off)
		if err == nil {
			err = file.Sync()
		}
		pause.Reset(max(least, fillRest*(t.o.Clock()-before)))
	}
	if err = withClose(err, file); err != nil {
		if rerr := t.fs.Remove(name); rerr != nil {
			err = fmt.Errorf("%w; and it could not be removed: %w", err, rerr)
		}
	}
	return err
}

// spare tells whether the volume has room for the rest of a file that is written
// ahead, and as much as another file beside it: groups are never to find the last of
// it taken by what could wait.
func (t *fileTable) spare(rest int64) error {
	_, free, err := t.fs.Space(t.dir)
	if err != nil {
		return err
	}
	if least := uint64(rest + t.o.FileBytes); free < least {
		return fmt.Errorf("expected %d bytes free on the volume, found %d", least, free)
	}
	return nil
}

// filler writes one file at a time ahead of the log, for the Writer's goroutine,
// which starts and ends it.
type filler struct {
	log   *core
	start func(work func()) // on a goroutine of the Writer's
	stop  chan struct{}
	done  chan error // of the fill under way
	file  freeFile
	busy  bool
	after int64 // files begun when a fill failed: the next try is with the next one
}

func newFiller(l *core, start func(work func())) *filler {
	return &filler{log: l, start: start, stop: make(chan struct{}), done: make(chan error, 1), after: -1}
}

// step takes a file that is ready, and starts the next one when it is wanted.
func (w *filler) step() error {
	if w.log.o.FillPerSecond <= 0 {
		return nil
	}
	if w.busy {
		select {
		case err := <-w.done:
			if err := w.finish(err); err != nil {
				return err
			}
		default:
			return nil
		}
	}
	if w.log.outruns || w.after == w.log.stats.files.Load() {
		return nil
	}
	f, ok := w.log.reserveFree()
	if !ok {
		return nil
	}
	w.busy, w.file = true, f
	w.start(func() { w.done <- w.log.zero(f, w.log.o.FillPerSecond, w.stop) })
	return nil
}

func (w *filler) finish(err error) error {
	w.busy = false
	if err != nil {
		w.after = w.log.stats.files.Load()
		w.log.o.Logger.Warn("wal: preallocating a file failed: the log continues with files that grow", "file", w.file.name, "reason", err)
	}
	return w.log.takeFilled(w.file, err)
}

// close ends the fill under way.
func (w *filler) close() {
	close(w.stop)
	if w.busy {
		<-w.done
		w.busy = false
	}
}
