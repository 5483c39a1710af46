package wal

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"sync/atomic"
	"time"
)

const (
	// ballastName is a file of zeroes that keeps room for when the volume is full.
	ballastName = "ballast"
	// lookAtVolume is the longest time between two looks at the volume's free space, and
	// lookWhileIdle that of a log that writes nothing.
	lookAtVolume  = 100 * time.Millisecond
	lookWhileIdle = 250 * time.Millisecond
)

// volume keeps the log from the end of its volume, where a write would fail and take it
// out of service. With H for Options.Headroom, by the bytes that are free:
//
//	below H    dead and free files go. If that is not enough the volume is full: the
//	           ballast of H bytes goes too, and intake of client data is to stop
//	near H/4   payloads are refused, large ones first; votes and pointers pass
//	from 3H    it is not full any more, and the ballast is written again
//
// So there is room for what readers need written (elections, groups, offsets) and for what
// frees the log (tiering's commits, snapshots), also when another program has taken the
// last byte at once. It belongs to the log's owner; anybody may read full.
type volume struct {
	files   *fileTable
	full    atomic.Bool
	free    int64 // at the last look
	ballast bool
	// The last look was at this time, and after so many bytes of groups.
	looked  time.Duration
	written int64
}

// step looks at the volume, if it is time. shrink is to give back what the log can spare.
func (v *volume) step(shrink func()) {
	t, h := v.files, v.files.o.Headroom
	if h == 0 {
		return
	}
	now, written := t.o.Clock(), t.stats.bytes.Load()
	if v.ballast && now-v.looked < lookAtVolume/2 && written-v.written < h/4 {
		return
	}
	v.looked, v.written = now, written
	if !v.look() {
		return
	}
	if v.free < h || v.full.Load() && v.free < 3*h {
		shrink()
	}
	switch {
	case v.free < h:
		v.exhausted()
	case v.free >= 3*h:
		if v.full.Swap(false) {
			t.o.Logger.Info("wal: recovered from a full volume", "free", v.free)
		}
		v.ballast = v.ballast || v.writeBallast() == nil
	}
}

func (v *volume) look() bool {
	_, free, err := v.files.fs.Space(v.files.dir)
	if err == nil {
		v.free = int64(min(free, 1<<62))
	}
	return err == nil
}

// exhausted notes that the volume is full, and tells whether there was a ballast to drop.
func (v *volume) exhausted() bool {
	t := v.files
	if t.o.Headroom == 0 || v.full.Swap(true) {
		return false
	}
	t.o.Logger.Error("wal: the volume is full: this broker accepts no records until space is freed, and keeps serving reads", "needed_free_bytes", 3*t.o.Headroom)
	v.ballast = false
	dropped := t.fs.Remove(path.Join(t.dir, ballastName)) == nil
	if empty, err := t.fs.Create(path.Join(t.dir, ballastName)); err == nil { // Else a restart forgets it.
		_ = empty.Close()
	}
	v.look()
	return dropped
}

// recall has a volume stay full over a restart, which an empty ballast tells. Else the room that
// the ballast has left would pass for free, and be used up within seconds.
func (v *volume) recall() (full bool) {
	t := v.files
	file, err := t.fs.Open(path.Join(t.dir, ballastName))
	if err != nil {
		return false
	}
	defer func() { _ = file.Close() }()

	size, err := file.Size()
	full = err == nil && size == 0 && v.look() && v.free < 3*t.o.Headroom
	v.full.Store(full)
	return full
}

// writeBallast needs no sync: the file system sets the room aside when it takes the bytes.
func (v *volume) writeBallast() error {
	t := v.files
	file, err := t.fs.Create(path.Join(t.dir, ballastName))
	if err != nil {
		return err
	}
	_, err = file.WriteAtv(slices.Repeat([][]byte{zeroes[:]}, int(t.o.Headroom/blockSize)), 0)
	return errors.Join(err, file.Close())
}

// admit refuses a group of that size with payloads in it, if the volume cannot spare it.
func (v *volume) admit(size int64) error {
	if !v.full.Load() || 4*size <= v.free-v.files.o.Headroom/4 {
		return nil
	}
	if f := v.files.active; f != nil && f.off+size+v.files.o.Headroom/4 <= f.size {
		return nil // the file has that room already
	}
	return fmt.Errorf("no room for %d bytes on a volume that has %d free: %w", size, v.free, ErrFull)
}
