package wal

import "fmt"

// recycler makes room within the budget: it begins new files (rotate.go), has the oldest one
// emptied, and retires it. It works between groups, and knows nothing of appends. Its rules:
//
//   - Only the oldest file goes, or one without groups.
//   - It goes when nothing lives in it and the log has said, durably, that it can do without.
//   - A file gets groups only once the one before has named it.
type recycler struct {
	*core
	emptying emptying
	changer  *changer // nil without a Writer: then changes of file are made on the spot
	// vain is how many bytes lived when a round of recycling made no room for data;
	// 0 when the last one did.
	vain int64
}

func newRecycler(c *core) *recycler {
	r := &recycler{core: c}
	r.emptying = emptying{log: c, shards: &c.shardTable, rotate: r.rotate}
	return r
}

// Recycling before the budget demands it: a file that was written before is
// synced in half the time, and a log that trims needs few of them.
const (
	// spareFrom is how many files the log has before the oldest is recycled
	// early: reads of entries that were just trimmed find them for a while.
	spareFrom = 4
	// spareLive is what may live in it, to be rewritten: hard states and
	// pointers of idle shards.
	spareLive = 64 << 10
)

// oldestIsSpare tells whether a file is to be had for next to nothing.
func (t *fileTable) oldestIsSpare() bool {
	return len(t.files) > spareFrom && t.files[0].live <= spareLive
}

// maintain is Log.Maintain.
func (r *recycler) maintain(max int64) (more bool, err error) {
	if err := r.usable(); err != nil {
		return false, err
	}
	if !r.pressed() {
		return false, nil
	}
	if _, err := r.emptyOldest(min(max, copyStep)); err != nil {
		return false, err
	}
	if r.tight() {
		// The copies filled a file: another one would exceed the budget, so this
		// is no time for small steps.
		if err := r.makeRoom(0, false); err != nil {
			return false, err
		}
	}
	return r.pressed(), nil
}

// pressed tells whether recycling should go ahead: a file is to be had for next
// to nothing, or two more files do not fit and there is dead space to be gained
// by it.
func (r *recycler) pressed() bool {
	if r.active != nil && len(r.free) == 0 && r.oldestIsSpare() {
		return true
	}
	reach := r.reach()
	return r.active != nil && len(r.files) > 1 && reach+2*r.o.FileBytes > r.o.MaxBytes &&
		reach-r.liveBytes() >= 2*r.o.FileBytes
}

// makeRoom opens a new active file for a group of need bytes, and empties the
// oldest ones until another rotation fits into the budget.
func (r *recycler) makeRoom(need int64, data bool) error {
	if data && r.vain > 0 && r.liveBytes() > r.vain-r.o.FileBytes/4 {
		return r.noRoom(need)
	}
	// What lives in an emptied file goes into the active one, which may fill up,
	// and so on round the log. After one round nothing more is to be gained.
	rotated := false
	for tries := len(r.files) + 2; tries > 0; {
		switch {
		case r.active != nil && r.tight():
			if err := r.emptyWhole(); err != nil {
				return err
			}
			tries--
		case r.active != nil && r.active.room() >= need:
			r.vain = 0
			return r.dropEmpty()
		case rotated:
			// Recycling has written into the file that was opened for the group, and would do
			// so with each further one. This time the group comes first.
			r.vain = 0
			return r.rotate(need)
		default:
			if err := r.rotate(need); err != nil {
				return err
			}
			rotated = true
		}
	}
	if r.active.room() >= need {
		return nil
	}
	if data {
		// To try again is to rewrite the whole log again: first something must die.
		r.vain = r.liveBytes()
		return r.noRoom(need)
	}
	return r.rotate(need)
}

func (r *recycler) noRoom(need int64) error {
	return fmt.Errorf("no room for a group of %d bytes with %d of %d bytes live: %w", need, r.liveBytes(), r.o.MaxBytes, ErrFull)
}

// emptyWhole empties the oldest file at once.
func (r *recycler) emptyWhole() error {
	files := len(r.files)
	if err := r.changer.wait(); err != nil || len(r.files) < files {
		return err // it went meanwhile
	}
	for {
		if done, err := r.emptyOldest(copyStep); done || err != nil {
			return err
		}
		if r.retirable() {
			return r.retire(0)
		}
		if len(r.emptying.todo) == 0 {
			// Nobody else is going to say that the log can do without the file.
			if r.active.room() < groupOverhead {
				if err := r.rotate(groupOverhead); err != nil {
					return err
				}
			}
			if err := r.writeFiles(r.active); err != nil {
				return err
			}
		}
	}
}

// emptyOldest rewrites up to max live bytes of the oldest file into the active
// one; when nothing lives in it any more it is retired, and done is true. There
// must be a younger file.
func (r *recycler) emptyOldest(max int64) (done bool, err error) {
	f := r.files[0]
	if empty, err := r.emptying.step(f, max); !empty || err != nil {
		return false, err
	}
	if r.told.oldest <= f.use {
		r.leaving = f.use // the next group says so, and then the file may go
		return false, nil
	}
	r.emptying.done = true
	if r.changer != nil {
		return false, nil // which retires it in its own time
	}
	return true, r.retire(0)
}

// retirable tells whether the oldest file is only waiting for its free name.
func (r *recycler) retirable() bool {
	return r.emptying.done && r.emptying.file == r.files[0]
}

// watchVolume looks at the volume, if it is time, and gives back what it needs.
func (r *recycler) watchVolume() {
	if r.usable() == nil {
		r.volume.step(r.shrink)
	}
}

// shrink gives back the files in which next to nothing lives.
func (r *recycler) shrink() {
	v := &r.volume
	for r.active != nil && r.files[0].live <= spareLive && v.free > 2*spareLive {
		// The only file goes too, if it is what fills the volume.
		if len(r.files) == 1 && (r.active.off <= r.o.Headroom+2*spareLive || r.rotate(groupOverhead) != nil) {
			break
		}
		if r.emptyWhole() != nil {
			return // the log is out of service, and says why
		}
	}
	if r.giveSpace() {
		v.look()
	}
}
