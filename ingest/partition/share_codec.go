package partition

import (
	"encoding/binary"
	"math"
	"slices"

	"thermocline/tiering/format"
)

func (s *Share) appendTo(b []byte) []byte {
	b = appendString(b, s.Group)
	b = binary.AppendUvarint(b, s.Epoch.index)
	b = binary.AppendUvarint(b, uint64(s.Epoch.item))
	b = binary.AppendVarint(b, s.Start)

	b = binary.AppendUvarint(b, uint64(len(s.Spans)))
	next := s.Start
	for _, span := range s.Spans {
		b = binary.AppendUvarint(b, uint64(span.First-next))
		b = binary.AppendUvarint(b, uint64(span.Last-span.First))
		b = binary.AppendVarint(b, int64(span.Deliveries))
		next = span.Last + 1
	}
	return b
}

func (d *decoder) share() Share {
	s := Share{Group: d.string(MaxShareGroupName, "share group")}
	s.Epoch.index = d.uvarint()
	s.Epoch.item = d.u32("share epoch")
	s.Start = d.varint()

	next := s.Start
	for n := d.upTo(MaxShareSpans, "spans"); n > 0 && d.err == nil; n-- {
		span := ShareSpan{First: next + int64(d.upTo(math.MaxInt64, "gap before a span"))}
		span.Last = span.First + int64(d.upTo(math.MaxInt64, "length of a span"))
		span.Deliveries = d.int16("deliveries")
		s.Spans = append(s.Spans, span)
		next = span.Last + 1
	}
	return s
}

func hasShares(f frozen) bool { return len(f.state.shares) > 0 }

func encodeShares(w *imageWriter, states []frozen) {
	states = slices.DeleteFunc(slices.Clone(states), func(f frozen) bool { return !hasShares(f) })
	w.uvarint(uint64(len(states)))

	last := format.PartitionRef(0)
	for _, f := range states {
		w.uvarint(uint64(f.state.ref - last))
		w.uvarint(uint64(len(f.state.shares)))
		for _, s := range f.state.shares {
			w.b = s.appendTo(w.b)
			w.flush()
		}
		last = f.state.ref
	}
	w.flush()
}

func (t *table) decodeShares(d *decoder) {
	ref := uint32(0)
	for n := d.u32("partitions with shares"); n > 0 && d.err == nil; n-- {
		ref = d.above(ref, "partition with shares")

		var list shares
		for n := d.upTo(maxPartitionShares, "shares"); n > 0 && d.err == nil; n-- {
			s := d.share()
			if !s.sound() || s.Start < 0 || len(list) > 0 && list[len(list)-1].Group >= s.Group {
				d.fail("partition %d: share of group %q", ref, s.Group)
			}
			list = append(list, &s)
		}

		if p := t.byRef[format.PartitionRef(ref)]; p != nil {
			t.setShares(p, list)
		} else {
			d.fail("shares of partition %d, which is not here", ref)
		}
	}
}
