package wal

import (
	"errors"
	"path"
	"syscall"
)

// changer does ahead of need what appends would have to wait for when the log
// changes its file: it makes the next file ready, with header, name and both synced,
// and gives dead ones their free names. One job at a time runs beside the log, on
// the disk alone; the log's owner starts it and takes over what came of it.
type changer struct {
	recycler *recycler
	start    func(work func()) // runs a job, on a goroutine or at once
	done     chan error        // of the job under way
	take     func() error      // takes over what it did; nil when there is none
	drop     func()            // undoes what it did for want of room; nil if it takes none
	full     *logFile          // the active file when there was no room for a next one
}

func newChanger(r *recycler, start func(work func())) *changer {
	c := &changer{recycler: r, start: start, done: make(chan error, 1)}
	r.changer = c
	return c
}

// step takes over a job that has ended, and starts the next one when it is wanted.
func (c *changer) step() error {
	select {
	case err := <-c.done:
		if err := c.end(err); err != nil {
			return err
		}
	default:
	}
	r := c.recycler
	if c.take != nil || r.usable() != nil || r.active == nil {
		return nil
	}
	if r.retirable() {
		f := r.files[0]
		c.take = func() error { return r.retired(0) }
		c.start(func() { c.done <- r.freeName(f) })
		return nil
	}
	if r.next != nil || r.active == c.full || r.tight() || len(r.free) == 0 && r.active.room() > r.lateRoom() {
		return nil
	}
	f, from, err := r.claim(0)
	if errors.Is(err, syscall.ENOSPC) {
		c.full = r.active
		return nil
	}
	if err != nil {
		return r.fail("new file", err)
	}
	c.take = func() error {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.next = f
		return nil
	}
	c.drop = func() {
		// What is left of it is a free file at the next start.
		_, _ = f.file.Close(), r.fs.Remove(path.Join(r.dir, from))
		c.full = r.active
	}
	c.start(func() { c.done <- r.publish(f, from, nil) })
	return nil
}

// wait ends the job under way, if there is one. A nil changer has none.
func (c *changer) wait() error {
	if c == nil || c.take == nil {
		return nil
	}
	return c.end(<-c.done)
}

func (c *changer) end(err error) error {
	take, drop := c.take, c.drop
	c.take, c.drop = nil, nil
	if drop != nil && errors.Is(err, syscall.ENOSPC) {
		drop() // the log asks for the file again when it cannot do without
		return nil
	}
	if err != nil {
		return c.recycler.fail("change of file", err)
	}
	return take()
}
