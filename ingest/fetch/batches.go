package fetch

import (
	"encoding/binary"

	"thermocline/wal/batch"
)

// batchHead has what eachBatch reads from a batch's header.
type batchHead struct {
	at, size int // in bytes, within all pieces
	codec    batch.Codec
	last     int64 // the last record's offset
}

// eachBatch calls fn with each whole batch in pieces, which may cut batches anywhere,
// until it returns false.
func eachBatch(pieces [][]byte, fn func(batchHead) bool) {
	const lengthAt, attributesAt, deltaAt = 8, 21, 23
	var head [deltaAt + 4]byte
	first, all := 0, 0 // where pieces[0] starts, and where the last one ends
	for _, p := range pieces {
		all += len(p)
	}
	for at := 0; at+len(head) <= all; {
		for first+len(pieces[0]) <= at {
			first += len(pieces[0])
			pieces = pieces[1:]
		}
		n := copy(head[:], pieces[0][at-first:])
		for i := 1; n < len(head); i++ {
			n += copy(head[n:], pieces[i])
		}
		size := 12 + int(binary.BigEndian.Uint32(head[lengthAt:]))
		last := int64(binary.BigEndian.Uint64(head[:])) + int64(binary.BigEndian.Uint32(head[deltaAt:]))
		if at+size > all || !fn(batchHead{at, size, batch.Codec(head[attributesAt+1] & 7), last}) {
			return
		}
		at += size
	}
}

// cutBatches returns the whole batches that fit into maxBytes, and their size. With minOne the
// first batch is returned whatever its size.
func cutBatches(pieces [][]byte, maxBytes int, minOne bool) ([][]byte, int) {
	end := 0
	eachBatch(pieces, func(b batchHead) bool {
		if forced := minOne && b.at == 0; !forced && b.at+b.size > maxBytes {
			return false
		}
		end = b.at + b.size
		return true
	})
	var out [][]byte
	for left := end; left > 0; pieces = pieces[1:] {
		p := pieces[0][:min(len(pieces[0]), left)]
		out = append(out, p)
		left -= len(p)
	}
	return out, end
}
