package partition

import "strings"

// Tail appends to dst the rows of whole batches from the one that holds offset
// on: none that begins at or after upTo, and no more than maxBytes, but for the
// first if minOne. It appends nothing when offset is not in the tail.
func (v *View) Tail(offset int64, maxBytes int, minOne bool, upTo int64, dst []TailRef) []TailRef {
	t := &v.tail
	i := t.findOffset(offset)
	if i == t.rows || t.at(i).First > offset {
		return dst
	}
	for ; i < t.rows; i++ {
		r := t.at(i)
		if r.First >= upTo || (int(r.Len) > maxBytes && !minOne) {
			break
		}
		dst = append(dst, *r)
		maxBytes -= int(r.Len)
		minOne = false
	}
	return dst
}

// TailSince returns the batches of the tail, one or two, of which the first that
// has a record of timestamp ts or later, from the log start on and below upTo,
// has the first such record of the tail; none if there is no such record. A
// second batch is named when the first begins below the log start.
func (v *View) TailSince(ts, upTo int64) []TailRef {
	return v.pick(func(from int) int { return v.tail.findTime(from, ts, upTo) })
}

// TailMax returns the batches of the tail, one or two, that hold the first record
// with the largest timestamp from the log start on and below upTo.
func (v *View) TailMax(upTo int64) []TailRef {
	return v.pick(func(from int) int { return v.tail.findMax(from, upTo) })
}

// pick returns the row that find names. Of a batch across the log start nobody
// knows which records count: if the tail begins with one, and that is found, the
// best of the others goes with it.
func (v *View) pick(find func(from int) int) []TailRef {
	var rows []TailRef
	from := 0
	if v.tail.rows > 0 && v.tail.at(0).First < v.LogStart {
		if i := find(0); i != 0 {
			from = max(i, 1)
		} else {
			rows, from = append(rows, *v.tail.at(0)), 1
		}
	}
	if i := find(from); i >= 0 {
		rows = append(rows, *v.tail.at(i))
	}
	return rows
}

// EpochEnd answers OffsetForLeaderEpoch from what the tail knows: the largest
// epoch not above the asked one, and the offset at which it ends. ok is false
// when only the store may know, since the tail's first epoch is above it: end
// is then where that one begins. An epoch above the current one gives -1, -1.
func (v *View) EpochEnd(epoch int32) (found int32, end int64, ok bool) {
	switch {
	case epoch > v.Epoch:
		return -1, -1, true
	case epoch == v.Epoch:
		return v.Epoch, v.LogEnd, true
	}
	end = v.LogEnd
	for i := len(v.epochs) - 1; i >= 0; i-- {
		if v.epochs[i].epoch <= epoch {
			return v.epochs[i].epoch, end, true
		}
		end = v.epochs[i].first
	}
	return -1, end, false
}

// MayHaveGaps tells whether compaction may have left offsets without records.
func (v *View) MayHaveGaps() bool {
	return v.CleanedTo > 0 || strings.Contains(v.Config["cleanup.policy"], "compact")
}

// GapsBelow is the offset below which a gap is no loss. CleanedTo is not: a round may be under
// way, or have been cut off.
func (v *View) GapsBelow() int64 {
	if v.MayHaveGaps() {
		return v.TieredEnd
	}
	return 0
}
