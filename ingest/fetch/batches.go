package fetch

import "thermocline/wal/batch"

// batchHead has what eachBatch reads from a batch's header.
type batchHead struct {
	at, size    int   // in bytes, within all pieces
	first, last int64 // the offsets that it covers
	producer    int64

	control, transactional, empty bool
}

// eachBatch calls fn with each whole batch in pieces, which may cut batches anywhere,
// until it returns false.
func eachBatch(pieces [][]byte, fn func(batchHead) bool) {
	var head [batch.HeaderLen]byte
	first, all := 0, 0 // where pieces[0] starts, and where the last one ends
	for _, p := range pieces {
		all += len(p)
	}

	for at := 0; at+len(head) <= all; {
		for first+len(pieces[0]) <= at {
			first += len(pieces[0])
			pieces = pieces[1:]
		}

		// A header may lie in several pieces.
		n := copy(head[:], pieces[0][at-first:])
		for i := 1; n < len(head); i++ {
			n += copy(head[n:], pieces[i])
		}

		size := batch.Batch(head[:]).Size()
		if at+size > all || !fn(headOf(head[:], at, size)) {
			return
		}
		at += size
	}
}

func headOf(b batch.Batch, at, size int) batchHead {
	return batchHead{
		at:            at,
		size:          size,
		first:         b.BaseOffset(),
		last:          b.LastOffset(),
		producer:      b.ProducerID(),
		control:       b.IsControl(),
		transactional: b.IsTransactional(),
		empty:         b.Count() == 0,
	}
}

// slicePieces returns the bytes in ascending ranges of all pieces, and their size.
func slicePieces(pieces [][]byte, ranges [][2]int) (out [][]byte, size int) {
	first := 0 // where pieces[0] starts
	for i := 0; i < len(ranges); i++ {
		// Adjacent ranges are taken as one, so that pieces stay whole.
		from := ranges[i][0]
		for i+1 < len(ranges) && ranges[i+1][0] == ranges[i][1] {
			i++
		}

		size += ranges[i][1] - from
		for to := ranges[i][1]; from < to; {
			for first+len(pieces[0]) <= from {
				first = first + len(pieces[0])
				pieces = pieces[1:]
			}
			p := pieces[0][from-first : min(len(pieces[0]), to-first)]
			out = append(out, p)
			from = from + len(p)
		}
	}
	return out, size
}
