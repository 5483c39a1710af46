package batch

import (
	"encoding/binary"
	"fmt"
	"math"
)

// SkipProducer is the producer of the marker that ends a stretch of offsets which a partition has skipped after
// a loss. No shard gives this id out.
const SkipProducer = 1 << 62

// CheckCopy validates a batch out of another broker's log, which may be what Gate takes
// from no client: a marker, one with the broker's time, one that a log cleaner has thinned
// out or emptied. It returns about how many bytes its records have when decompressed.
func CheckCopy(b Batch) (uncompressed int, err error) {
	if err := checkLength(b); err != nil {
		return 0, err
	}
	if err := b.CheckCRC(); err != nil {
		return 0, err
	}
	switch {
	case !b.Codec().valid():
		return 0, fmt.Errorf("batch codec: expected at most %d, found %d: %w", Zstd, b.Codec(), ErrCodec)
	case b.MaxTimestamp() < -1: // Kafka writes -1 for records before 1970, and the directory has a use for the rest.
		return 0, fmt.Errorf("batch max timestamp: expected at least -1, found %d: %w", b.MaxTimestamp(), ErrTimestamp)
	case b.IsTransactional() && (b.ProducerID() < 0 || b.ProducerEpoch() < 0):
		return 0, fmt.Errorf("transactional batch of producer %d, epoch %d: %w", b.ProducerID(), b.ProducerEpoch(), ErrInvalidRecord)
	}
	err = walk(b, func(it *iterator) bool {
		uncompressed += len(it.body)
		return true
	})
	return uncompressed, err
}

// Gap returns a batch without records that covers the offsets [from, to), or the first
// 2³¹-1 of them. It looks like one that a log cleaner has emptied.
func Gap(from, to int64, leaderEpoch int32) Batch {
	b := NewBuilder(BuilderOptions{BaseOffset: from, LeaderEpoch: leaderEpoch}).Add(-1, nil, nil).Build()
	b.putI32(offLastOffsetDelta, int32(min(to-from, math.MaxInt32)-1))
	return emptied(b)
}

// IsGap tells whether b says nothing but that its offsets have no records.
func (b Batch) IsGap() bool {
	return b.Count() == 0 && b.ProducerID() == NoProducer && b.LastOffsetDelta() < math.MaxInt32
}

// EndsTransaction tells whether b is a marker that ends its producer's transaction, and
// how. One that a log cleaner has emptied ends nothing.
func (b Batch) EndsTransaction() (commit, ends bool) {
	if !b.IsControl() || !b.IsTransactional() {
		return false, false
	}
	err := Iterate(b, func(r Record) bool {
		if len(r.Key) >= 4 { // version, then type: 0 aborts, 1 commits
			kind := binary.BigEndian.Uint16(r.Key[2:])
			commit, ends = kind == 1, kind <= 1
		}
		return false
	})
	return commit, ends && err == nil
}
