package wal

import "slices"

// rotate makes the next file the active one: the one that was made ready, unless it
// is too short, or one that is made now. The file before has to name it first.
func (r *recycler) rotate(need int64) error {
	if err := r.changer.wait(); err != nil {
		return err
	}
	if r.next != nil && r.next.length < fileFor(need) {
		r.enter(r.next) // for a group that names the one after it, and nothing else
	}
	if r.next == nil {
		f, from, err := r.claim(need)
		if err != nil {
			return r.fail("new file", err)
		}
		if err := r.publish(f, from, nil); err != nil {
			return r.fail("new file", withClose(err, f.file))
		}
		r.mu.Lock()
		r.next = f
		r.mu.Unlock()
	}
	last := r.active
	if last == nil {
		last = r.found
	}
	if last != nil && r.told.next != r.next.use {
		if err := r.writeFiles(last); err != nil {
			return err
		}
	}
	r.enter(r.next)
	return nil
}

// fileFor is how long a file has to be for a group of need bytes.
func fileFor(need int64) int64 { return blockSize + roundUp(need) + blockSize }

// dropEmpty retires files before the active one that have no group: the life before
// this one made them ready and wrote nothing. Else a broker that is started again and
// again would use up the budget. An older file may name them until the active one has
// told the log's files.
func (r *recycler) dropEmpty() error {
	if r.active == nil || r.active.off == blockSize {
		return nil
	}
	empty := func(f *logFile) bool { return f != r.active && f.off == blockSize }
	if !slices.ContainsFunc(r.files, empty) {
		return nil
	}
	err := r.changer.wait()
	for i := slices.IndexFunc(r.files, empty); i >= 0 && err == nil; i = slices.IndexFunc(r.files, empty) {
		err = r.retire(i)
	}
	return err
}

// retire takes file i, with nothing live in it, out of the log: the oldest, or
// one without groups. It is marked as gone before anything can be written to it
// again.
func (r *recycler) retire(i int) error {
	if err := r.freeName(r.files[i]); err != nil {
		return r.fail("recycling", err)
	}
	return r.retired(i)
}

// retired takes file i, which has its free name, out of the state.
func (r *recycler) retired(i int) error {
	f := r.files[i]
	r.mu.Lock()
	if r.emptying.file == f {
		r.emptying.file = nil
	}
	f.gone.Store(true)
	for _, s := range r.order {
		s.forget()
	}
	r.files = append(r.files[:i], r.files[i+1:]...)
	r.free = append(r.free, freeFile{name: freeName(f.use), use: f.use, size: f.size})
	r.mu.Unlock()
	if err := f.close(); err != nil {
		return r.fail("close of "+f.name, err)
	}
	if err := r.dropFree(); err != nil {
		return r.fail("recycling", err)
	}
	return nil
}
