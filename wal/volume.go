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
	// lookAtVolume is the longest time between two looks at the volume's free space.
	lookAtVolume = 100 * time.Millisecond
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
	log     *Log
	full    atomic.Bool
	free    int64 // at the last look
	ballast bool
	// The last look was at this time, and after so many bytes of groups.
	looked  time.Duration
	written int64
}

// step looks at the volume, if it is time.
func (v *volume) step() {
	l, h := v.log, v.log.o.Headroom
	if h == 0 || l.usable() != nil {
		return
	}
	now, written := l.o.Clock(), l.stats.bytes.Load()
	if v.ballast && now-v.looked < lookAtVolume/2 && written-v.written < h/4 {
		return
	}
	v.looked, v.written = now, written
	if !v.look() {
		return
	}
	if v.free < h || v.full.Load() && v.free < 3*h {
		v.shrink()
	}
	switch {
	case v.free < h:
		v.exhausted()
	case v.free >= 3*h:
		if v.full.Swap(false) {
			l.o.Logger.Info("wal: the volume has room again", "free", v.free)
		}
		v.ballast = v.ballast || v.writeBallast() == nil
	}
}

func (v *volume) look() bool {
	_, free, err := v.log.fs.Space(v.log.dir)
	if err == nil {
		v.free = int64(min(free, 1<<62))
	}
	return err == nil
}

// shrink gives back the files in which next to nothing lives.
func (v *volume) shrink() {
	l := v.log
	for l.active != nil && l.files[0].live <= spareLive && v.free > 2*spareLive {
		// The only file goes too, if it is what fills the volume.
		if len(l.files) == 1 && (l.active.off <= l.o.Headroom+2*spareLive || l.rotate(groupOverhead) != nil) {
			break
		}
		if l.emptyWhole() != nil {
			return // the log is out of service, and says why
		}
	}
	if l.giveSpace() {
		v.look()
	}
}

// exhausted notes that the volume is full, and tells whether there was a ballast to drop.
func (v *volume) exhausted() bool {
	l := v.log
	if l.o.Headroom == 0 || v.full.Swap(true) {
		return false
	}
	l.o.Logger.Error("wal: the volume is full: this broker takes no records until there is room, and goes on serving what it has", "needed_free_bytes", 3*l.o.Headroom)
	v.ballast = false
	dropped := l.fs.Remove(path.Join(l.dir, ballastName)) == nil
	v.look()
	return dropped
}

// writeBallast needs no sync: the file system sets the room aside when it takes the bytes.
func (v *volume) writeBallast() error {
	l := v.log
	file, err := l.fs.Create(path.Join(l.dir, ballastName))
	if err != nil {
		return err
	}
	_, err = file.WriteAtv(slices.Repeat([][]byte{zeroes[:]}, int(l.o.Headroom/blockSize)), 0)
	return errors.Join(err, file.Close())
}

// admit refuses a group of that size with payloads in it, if the volume cannot spare it.
func (v *volume) admit(size int64) error {
	if !v.full.Load() || 4*size <= v.free-v.log.o.Headroom/4 {
		return nil
	}
	if f := v.log.active; f != nil && f.off+size+v.log.o.Headroom/4 <= f.size {
		return nil // the file has that room already
	}
	return fmt.Errorf("no room for %d bytes on a volume that has %d free: %w", size, v.free, ErrFull)
}
