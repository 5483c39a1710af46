package index

import (
	"cmp"
	"slices"
	"time"
)

// lister collects the pieces of one consumer that are needed now, or that the cache lacks.
type lister struct {
	data   *dataCache
	now    time.Time
	pieces []urgent
	// bytes counts those that the cache has too.
	bytes int64
	// missing tells that the cache lacks a needed piece, and due that it lacks one for read-ahead.
	missing, due bool
	sequential   bool
	// sealed tells of objects whether the cache on the disk has them whole.
	sealed map[string]bool
}

// urgent is a piece with the part of its stream's window that lies before it.
type urgent struct {
	*listed
	lead float64
}

func (a *readAhead) list(forecasts []*forecast, ahead bool, now time.Time) lister {
	l := lister{data: a.data, now: now, sealed: map[string]bool{}}
	most := max(min(aheadPieces, listedMax/max(len(forecasts), 1)), 2)

	for _, f := range forecasts {
		l.sequential = l.sequential || f.window > 0
		if ahead {
			l.stream(f, f.window, most)
		} else {
			l.stream(f, 0, 0)
		}
	}
	return l
}

// stream lists what one stream needs now, and up to so many pieces of its window.
func (l *lister) stream(f *forecast, window int64, most int) {
	// The end of the window only comes along with other pieces, and so does some more behind it. Else each
	// step of the reader would make a GET of that step's size.
	dueBefore := f.needed + max(window/2, window-getMax, min(window, 1))
	window = max(f.needed+window, dueBefore+min(2*(window-1), getUsual))
	lead := int64(0)

	for i := 0; lead < f.needed || lead < window && i < most; i++ {
		x, more := f.piece(i)
		if i >= f.reach && (lead >= window || i >= most) {
			break
		}

		// A stream's pieces that follow each other in an object stay in memory until it has read the last.
		// Where its share is much less than a GET, they would push out what the others have not read yet.
		inRow := more && i > 0 && f.pieces[i-1].key == x.key
		aboveShare := f.shareBytes < getUsual/2 && lead+int64(x.Length) > f.needed+f.shareBytes
		if inRow && aboveShare && lead >= dueBefore {
			break
		}

		for more {
			needed := lead < f.needed && i < f.reach
			due := !needed && lead < dueBefore && i < most/2
			found := l.piece(f, &listed{piece: x, needed: needed, due: due}, float64(lead)/float64(window+1))
			lead += int64(found.bytes)
			if found.bytes == x.Length {
				break
			}

			// It is a slice. Where the next one begins is known only once it is there.
			more = found.loaded && lead < window
			x = x.from(x.Position+found.bytes, found.next)
		}
		if !more {
			break
		}
	}
	l.bytes += lead
}

// piece lists a piece, or a slice of it. It returns what will be in memory then.
func (l *lister) piece(f *forecast, x *listed, lead float64) coverage {
	if f.files && l.isSealed(x.key) {
		return coverage{bytes: x.Length}
	}

	found := l.data.covers(&x.piece)
	f.fit(x) // Also if it is there, since it may be dropped before the read holds it.

	lacking := found.bytes == 0
	if lacking {
		found.bytes = x.Length
		l.missing = l.missing || x.needed
		l.due = l.due || x.due
	}

	if lacking || x.needed {
		x.at = l.now
		l.pieces = append(l.pieces, urgent{x, lead})
	}
	return found
}

// fit keeps a piece from taking more than its stream's share of the cache for long.
func (f *forecast) fit(x *listed) {
	bytes := int64(x.Length)
	switch {
	case bytes <= f.sliceBytes:
	case bytes <= f.wholeBytes: // It is due once its turn is next.
		x.due = x.due && x.FirstOffset == f.pieces[0].FirstOffset
	case bytes > extentMax: // It is one batch.
	case x.FirstOffset < f.req.Offset: // Slices come one after the other, which would be a long way to the offset.
	case bytes > f.sliceBytes*3/2:
		x.Length, x.slice = uint32(f.sliceBytes), true
	}
}

func (l *lister) isSealed(key string) bool {
	sealed, known := l.sealed[key]
	if !known && l.data.disk != nil {
		sealed = l.data.disk.HasSealed(key)
		l.sealed[key] = sealed
	}
	return sealed
}

// inOrder has the needed pieces in the order of the objects, so that their GETs leave no small remainders.
// The others follow, those first that would be missed first.
func (l *lister) inOrder() []urgent {
	slices.SortStableFunc(l.pieces, func(a, b urgent) int {
		switch {
		case a.needed && b.needed:
			return cmp.Or(cmp.Compare(a.Segment, b.Segment), cmp.Compare(a.Position, b.Position))
		case a.needed:
			return -1
		case b.needed:
			return 1
		}
		return cmp.Compare(a.lead, b.lead)
	})
	return l.pieces
}
