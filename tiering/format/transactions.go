package format

import (
	"cmp"
	"slices"
)

// Of a partition index: where the batches' attributes are, or-ed, and the bit of a
// transactional one.
const (
	attributesAt      = 84
	transactionalFlag = 1 << 4
)

// Transactions is what a segment tells of one partition's transactions.
//
// What became of a transaction is told where its marker lies. Whoever reads offsets up to
// some bound goes from segment to segment until one has nothing Open that began below it:
// what was Aborted on the way is all there is, and everything else was committed.
type Transactions struct {
	// Last is the partition's last offset inside.
	Last int64
	// Aborted and Open are a PartitionIndex's.
	Aborted []AbortedTransaction
	Open    []OpenTransaction
}

// AnyTransaction stands among the open ones of a merged segment for those that could not be
// found out. It begins at offset 0, and so leads every reader on to the next segment.
func AnyTransaction() OpenTransaction { return OpenTransaction{ProducerID: -1} }

// AbortedAt finds the aborted transaction whose marker lies at an offset.
func (t *Transactions) AbortedAt(marker int64) (AbortedTransaction, bool) {
	i, ok := slices.BinarySearchFunc(t.Aborted, marker, func(a AbortedTransaction, at int64) int { return cmp.Compare(a.LastOffset, at) })
	if !ok {
		return AbortedTransaction{}, false
	}
	return t.Aborted[i], true
}

// OpenAt lists what is open, or may be, after an offset inside the segment: what was
// committed between there and Last is left out.
func (t *Transactions) OpenAt(offset int64) []OpenTransaction {
	var open []OpenTransaction
	for _, o := range t.Open {
		if o.FirstOffset <= offset {
			open = append(open, o)
		}
	}
	for _, a := range t.Aborted {
		if a.FirstOffset <= offset && a.LastOffset > offset {
			open = append(open, OpenTransaction{ProducerID: a.ProducerID, FirstOffset: a.FirstOffset})
		}
	}
	return open
}

// Transactions reads out of the partitions' indexes what they tell of transactions. A
// partition without any transactional batch or open transaction is not in the result:
// nothing has ended in it.
func (s *Segment) Transactions(indexes []byte) (map[PartitionRef]*Transactions, error) {
	const what = "partition indexes"
	if int64(len(indexes)) != s.indexLen {
		return nil, corrupt("%s: expected %d bytes, found %d", what, s.indexLen, len(indexes))
	}
	if err := checkCRC(what, indexes, s.f.indexCRC); err != nil {
		return nil, err
	}
	out := map[PartitionRef]*Transactions{}
	for i := range s.Partitions {
		r := s.row(i)
		p := indexes[r.position-s.indexAt:][:r.length]
		if len(p) > partitionFixed && p[4] == 1 && le.Uint16(p[attributesAt:])&transactionalFlag == 0 {
			continue // most have none, and need not be parsed
		}
		x, err := ParsePartitionIndex(p)
		if err != nil {
			return nil, err
		}
		out[r.ref] = &Transactions{Last: x.LastOffset, Aborted: x.Aborted, Open: x.Open}
	}
	return out, nil
}

// ReadTransactions reads what a segment tells of its partitions' transactions. read fills
// p from the object, from a position on, and returns once check is content: it is called
// once, or twice where the indexes are long.
func ReadTransactions(ref SegmentRef, read func(at int64, p []byte, check func([]byte) error) error) (out map[PartitionRef]*Transactions, err error) {
	var s *Segment
	n := min(ref.Size, indexesPerFooter*int64(ref.FooterLen)+StretchBytes)
	err = read(ref.Size-n, make([]byte, n), func(p []byte) (err error) {
		if s, err = ParseSegment(p[n-int64(ref.FooterLen):], ref.Size); err != nil {
			return err
		}
		if from := s.indexAt - (ref.Size - n); from >= 0 {
			out, err = s.Transactions(p[from : from+s.indexLen])
		}
		return err
	})
	if err != nil || out != nil {
		return out, err
	}
	err = read(s.indexAt, make([]byte, s.indexLen), func(p []byte) (err error) {
		out, err = s.Transactions(p)
		return err
	})
	return out, err
}

// indexesPerFooter is what a partition with little in a segment takes in the indexes, as
// a multiple of what it takes behind them.
const indexesPerFooter = 5
