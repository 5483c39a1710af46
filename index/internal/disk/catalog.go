package disk

import (
	"container/list"
	"slices"

	"thermocline/tiering/format"
)

// A class says why a file is kept. The numbers are in the files' names.
type class uint8

const (
	fetched class = iota
	reused
	sealed
	classes
)

// quarters are the classes' shares of the room.
var quarters = [classes]int64{fetched: 1, reused: 1, sealed: 2}

// catalog knows the files, and which of them goes next. It does no I/O, and the cache's mutex guards it.
type catalog struct {
	bySegment map[format.Name][]*file
	// byAge has the oldest file of each class at the back.
	byAge [classes]list.List
	bytes [classes]int64
	// leaving are dropped files that may still be on the disk.
	leaving []*file
}

func (c *catalog) held() int64 { return c.bytes[fetched] + c.bytes[reused] + c.bytes[sealed] }

func (c *catalog) add(f *file) {
	c.bySegment[f.segment] = append(c.bySegment[f.segment], f)
	c.enlist(f)
}

func (c *catalog) enlist(f *file) {
	f.place = c.byAge[f.class].PushFront(f)
	c.bytes[f.class] += f.charge()
	if f.class != sealed {
		return
	}

	for next := f.place.Next(); next != nil && next.Value.(*file).uploaded.After(f.uploaded); next = f.place.Next() {
		c.byAge[sealed].MoveAfter(f.place, next)
	}
}

func (c *catalog) unlist(f *file) {
	c.byAge[f.class].Remove(f.place)
	c.bytes[f.class] -= f.charge()
	f.place = nil
}

// drop takes a file out of use, and has it removed. It returns false if that was done before.
func (c *catalog) drop(f *file) bool {
	if f.place == nil {
		return false
	}
	c.unlist(f)
	c.leaving = append(c.leaving, f)

	others := slices.DeleteFunc(c.bySegment[f.segment], func(other *file) bool { return other == f })
	if len(others) == 0 {
		delete(c.bySegment, f.segment)
	} else {
		c.bySegment[f.segment] = others
	}
	return true
}

func (c *catalog) dropSegment(segment format.Name) {
	for _, f := range slices.Clone(c.bySegment[segment]) {
		c.drop(f)
	}
}

// noteRead keeps a fetched file for longer. A sealed one keeps its place, since the
// consumers that have yet to come need the newer ones.
func (c *catalog) noteRead(f *file) {
	if f.place == nil || f.class == sealed {
		return
	}

	c.unlist(f)
	f.class = reused
	c.enlist(f)
}

// shrink drops files until the rest fits into limit, which is not negative. The shares add up
// to the whole, so some class has more than its share until then.
func (c *catalog) shrink(limit int64) {
	for class := range classes {
		for c.held() > limit && c.bytes[class] > limit/4*quarters[class] {
			c.drop(c.byAge[class].Back().Value.(*file))
		}
	}
}

// all lists the files that are in use.
func (c *catalog) all() (files []*file) {
	for _, ofSegment := range c.bySegment {
		files = append(files, ofSegment...)
	}
	return files
}

// covering returns a complete file that has the segment's byte at a position, or nil.
func (c *catalog) covering(segment format.Name, at int64) *file {
	for _, f := range c.bySegment[segment] {
		if f.complete && f.at <= at && at < f.end() {
			return f
		}
	}
	return nil
}

// A part is a range of a segment that one file has.
type part struct {
	file     *file
	from, to int64
}

// plan finds the files that have the beginning and the end of a range, and narrows it to the rest.
// What files have in the middle of that is left out, because one GET costs less than two.
func (c *catalog) plan(segment format.Name, from, to int64) (parts []part, restFrom, restTo int64) {
	for from < to {
		f := c.covering(segment, from)
		if f == nil {
			break
		}
		next := min(f.end(), to)
		parts = append(parts, part{f, from, next})
		from = next
	}

	for from < to {
		f := c.covering(segment, to-1)
		if f == nil {
			break
		}
		next := max(f.at, from)
		parts = append(parts, part{f, next, to})
		to = next
	}
	return parts, from, to
}
