package tiering

import (
	"errors"
	"io"

	"thermocline/tiering/format"
)

// living leaves out of a run's entries, or of what stands for pages, those that
// nobody can read any more: of partitions that have been deleted, and what ends at or
// below the first offset that a partition needs. An entry does not tell where it ends,
// but no later than the partition's next one begins, in this run or in a later one:
// so some that are dead stay until the next time, and never the other way round.
type living struct {
	in    entries
	later fences // of the runs that stay
	shard Source
	// left, if set, is told of each entry that is left out.
	left func(e *entry)
	// keep, if set, tells which entries of deleted partitions stay.
	keep func(e *entry) bool

	head    entry // the entry after the one that was returned last
	full    bool  // head is there
	ended   bool
	fence   format.Fence
	fenced  bool // fence is there
	noFence bool
	bounds  Bounds
	of      format.PartitionRef // whose bounds they are
	known   bool
}

func (l *living) next() (entry, error) {
	for {
		e, err := l.take()
		if err != nil {
			return e, err
		}
		if e.Partition == format.LostSegments {
			return e, nil // whatever it holds may come back
		}
		dead, err := l.dead(&e)
		if err != nil || !dead {
			return e, err
		}
		if !l.bounds.Exists && l.keep != nil && l.keep(&e) {
			return e, nil
		}
		if l.left != nil {
			l.left(&e)
		}
	}
}

// take returns the next entry, and looks at the one behind it.
func (l *living) take() (e entry, err error) {
	if !l.full && !l.ended {
		if err = l.look(); err != nil {
			return e, err
		}
	}
	if l.ended {
		return e, io.EOF
	}
	e = l.head
	return e, l.look()
}

func (l *living) look() (err error) {
	l.head, err = l.in()
	l.full = err == nil
	if errors.Is(err, io.EOF) {
		l.ended, err = true, nil
	}
	return err
}

func (l *living) dead(e *entry) (bool, error) {
	if !l.known || l.of != e.Partition {
		l.bounds, l.of, l.known = l.shard.Bounds(e.Partition), e.Partition, true
	}
	if !l.bounds.Exists {
		return true, nil
	}
	if e.FirstOffset >= l.bounds.From {
		return false, nil
	}
	if l.full && l.head.Partition == e.Partition {
		return l.head.FirstOffset <= l.bounds.From, nil
	}
	end, err := l.after(e)
	return end <= l.bounds.From, err
}

// after returns where the partition goes on behind an entry, the last one here.
func (l *living) after(e *entry) (int64, error) {
	for !l.noFence {
		if !l.fenced {
			f, err := l.later()
			if errors.Is(err, io.EOF) {
				l.noFence = true
				break
			}
			if err != nil {
				return 0, err
			}
			l.fence, l.fenced = f, true
		}
		if f := &l.fence; f.Partition > e.Partition || f.Partition == e.Partition && f.FirstOffset > e.FirstOffset {
			if f.Partition == e.Partition {
				return f.FirstOffset, nil
			}
			break
		}
		l.fenced = false
	}
	return l.bounds.TieredEnd, nil
}
