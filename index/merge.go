package index

import (
	"errors"
	"slices"
)

// The delay of a GET is worth megabytes, and a partition may have little in each segment.
// So a stream's GET takes along what lies next to it and is wanted too, by whomever: what
// streams will read, and their spans that still wait for a connection.

// errMerged ends a span whose pieces a larger one has taken over.
var errMerged = errors.New("fetched together with its neighbours")

// part is what a GET takes along as a whole: one piece, or those of a span that waits.
type part struct {
	pieces []piece
	span   *span
}

func (p part) from() int64 { return int64(p.pieces[0].Position) }

func (p part) to() int64 {
	last := &p.pieces[len(p.pieces)-1]
	return int64(last.Position) + int64(last.Length)
}

// adjoining returns own and as many of the others as lie together with it and make a GET
// of about size, in the object's order. Those behind own come first, as its reader needs them.
// Up to half as much again comes along, if that is all that would be left on its side.
func adjoining(own part, others []part, size int64) []part {
	begins, ends := make(map[int64]part, len(others)), make(map[int64]part, len(others))
	for _, p := range others {
		begins[p.from()], ends[p.to()] = p, p
	}
	total := own.to() - own.from()
	side := func(at map[int64]part, edge func(part) int64) (taken []part) {
		fitting, with := 0, total
		for p, ok := at[edge(own)]; ok; p, ok = at[edge(p)] {
			before := with
			if with += p.to() - p.from(); with > size*3/2 || with == before {
				return taken[:fitting]
			}
			if taken = append(taken, p); with-size < size-before {
				fitting, total = len(taken), with
			}
		}
		total = with
		return taken
	}
	behind := side(begins, part.to)
	front := side(ends, part.from)
	slices.Reverse(front)
	return slices.Concat(front, []part{own}, behind)
}

// merge registers a span of own and what adjoins it, in the place of the spans among them;
// nil if that adds nothing, or read-ahead has no room. near is what streams will read there.
func (c *dataCache) merge(own part, near []piece, size int64) *span {
	var others []part
	for i := range near {
		if _, known := c.pieces[near[i].dataKey()]; !known {
			others = append(others, part{pieces: near[i : i+1]})
		}
	}
	for s := range c.loading {
		if s.open && s.pieces[0].key == own.pieces[0].key {
			others = append(others, part{s.pieces, s})
		}
	}
	var pieces []piece
	var replaced []*span
	had := int64(0)
	for _, p := range adjoining(own, others, size) {
		if pieces = append(pieces, p.pieces...); p.span != nil {
			replaced, had = append(replaced, p.span), had+p.span.charge
		}
	}
	s := newSpan(pieces, forLater)
	if own.span != nil && len(pieces) == len(own.pieces) || !c.roomAhead(s.charge-had) {
		return nil
	}
	for _, old := range replaced {
		c.setUnread(old, 0)
		c.end(old, errMerged)
	}
	c.count.ahead.Add(max(s.charge-had, 0))
	c.register(s)
	return s
}

// follows tells whether x lies right behind the group.
func follows(group []piece, x *piece) bool {
	last := &group[len(group)-1]
	return last.key == x.key && last.Position+last.Length == x.Position
}
