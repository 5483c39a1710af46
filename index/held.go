package index

import "slices"

// A response may have a few kB of each of many spans, and a client that is busy does not read it for
// minutes. A few of those would hold the whole cache, and no other consumer would get anything.

// ref holds a span, which is then not dropped.
func (c *dataCache) ref(s *span) {
	if s.refs++; s.refs == 1 {
		c.pinned += s.charge
	}
}

// unpin gives a span back. One that failed is forgotten already.
func (c *dataCache) unpin(s *span) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if s.refs--; s.refs > 0 {
		return
	}

	c.pinned -= s.charge
	if s.loaded {
		c.enlist(s)
	}
}

func (c *dataCache) unpinAll(spans []*span) {
	for _, s := range spans {
		c.unpin(s)
	}
}

// chargeCopy takes n bytes of the cache for a copy if more than half of it is held, and tells whether it has.
// It takes them also where there is no room, since the copy is what makes room.
func (t *taker) chargeCopy(n int) bool {
	c := t.r.data
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.pinned <= c.max/2 {
		return false
	}

	c.room(int64(n), false)
	c.used += int64(n)
	return true
}

// ForResponse returns some of d's pieces in the form in which a response may keep them for long. They are
// copies if much of the cache is held. It is called after Sent, and the result is valid until Release.
func (d *Data) ForResponse(pieces [][]byte) [][]byte {
	bytes := 0
	for _, piece := range pieces {
		bytes += len(piece)
	}

	t := d.taker
	if t == nil || !t.chargeCopy(bytes) {
		return pieces
	}

	copied := slices.Concat(pieces...)
	t.release()
	t.copied, d.Pieces = bytes, nil
	return [][]byte{copied}
}
