package batch

import (
	"fmt"
	"math"
)

// DeleteHorizon is the time from which a log cleaner may drop the batch's
// tombstones, or its marker, in milliseconds; ok is false when none is set yet.
// It lies where the first timestamp does, and the records' deltas count from it
// (KIP-534).
func (b Batch) DeleteHorizon() (ms int64, ok bool) {
	if b.Attributes()&attrDeleteHorizon == 0 {
		return 0, false
	}
	return b.FirstTimestamp(), true
}

// KeepHorizon tells Retain to leave a batch's delete horizon as it is.
const KeepHorizon = -1

// Retain makes b again with those of its records for which keep returns true, in
// the same codec. Offsets, sequence, leader epoch and producer stay; count, maximum
// timestamp and CRC become right. horizon is the new delete horizon in milliseconds,
// or KeepHorizon. Without any record left the batch is a header that still covers
// its offsets, as Kafka's cleaner leaves it, but without a maximum timestamp: nobody
// is to look for it here.
func Retain(b Batch, horizon int64, keep func(Record) bool) (Batch, error) {
	out := limitedBuffer{b: make([]byte, HeaderLen, len(b)), limit: MaxBatchBytes}
	copy(out.b, b[:HeaderLen])
	enc, err := openEncoder(b.Codec(), 0, &out)
	if err != nil {
		return nil, err
	}
	defer enc.release()
	r := retaining{enc: enc, base: b.FirstTimestamp(), max: -1}
	if horizon != KeepHorizon {
		r.base = horizon
	}
	err = walk(b, func(it *iterator) bool {
		if keep(it.rec) {
			r.add(it)
		}
		return r.err == nil
	})
	if err == nil {
		err = r.err
	}
	if err == nil && r.count > 0 {
		err = enc.Close()
	}
	if err != nil {
		return nil, fmt.Errorf("batch at offset %d, written again: %w", b.BaseOffset(), err)
	}
	if r.count == 0 {
		return emptied(b), nil
	}
	nb := Batch(out.b)
	if horizon != KeepHorizon {
		nb.putI16(offAttributes, nb.Attributes()|attrDeleteHorizon)
	}
	nb.putI64(offFirstTimestamp, r.base)
	nb.putI64(offMaxTimestamp, r.max)
	nb.putI32(offCount, r.count)
	nb.seal()
	return nb, nil
}

// WithoutHorizon returns b, or a copy without its delete horizon. The first timestamp stays, since those of the records count from it.
func WithoutHorizon(b Batch) Batch {
	if _, has := b.DeleteHorizon(); !has {
		return b
	}

	out := Batch(append([]byte(nil), b...))
	out.putI16(offAttributes, out.Attributes()&^attrDeleteHorizon)
	out.seal()
	return out
}

// emptied is b's header alone: no records, no codec, no horizon, no timestamps.
func emptied(b Batch) Batch {
	nb := Batch(append([]byte(nil), b[:HeaderLen]...))
	nb.putI16(offAttributes, nb.Attributes()&^(attrCodecMask|attrDeleteHorizon))
	nb.putI64(offFirstTimestamp, -1)
	nb.putI64(offMaxTimestamp, -1)
	nb.putI32(offCount, 0)
	nb.seal()
	return nb
}

// retaining writes records of one batch into the next.
type retaining struct {
	enc     encoder
	base    int64 // what the new batch's timestamp deltas count from
	max     int64
	count   int32
	scratch []byte
	err     error
}

// add writes the record that it stands at. All but its timestamp delta is taken
// over as it is: offsets count from the same base.
func (r *retaining) add(it *iterator) {
	r.count++
	r.max = max(r.max, it.rec.Timestamp)
	delta := it.rec.Timestamp - r.base
	if r.base < 0 && it.rec.Timestamp > math.MaxInt64+r.base { // the gate lets no such batch in
		r.err = fmt.Errorf("timestamp %d cannot be told from %d: %w", it.rec.Timestamp, r.base, ErrCorrupt)
		return
	}
	rest := it.body[1+varintSize(it.body[1:]):]
	r.scratch = appendVarint(r.scratch[:0], int64(1+varintLen(delta)+len(rest)))
	r.scratch = append(r.scratch, it.body[0])
	r.scratch = appendVarint(r.scratch, delta)
	if _, r.err = r.enc.Write(r.scratch); r.err == nil {
		_, r.err = r.enc.Write(rest)
	}
}
