package replay

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/klauspost/compress/s2"

	"thermocline/wal/batch"
)

// backlog has one partition's records that were read and wait for their turn in a merge.
//
// A read brings a megabyte, which may decompress to hundreds, and a merge needs one of every partition.
// Taking less at a time would fetch and decompress the same bytes over and over. So each read is cut
// into small chunks, which the spool keeps compressed, and only one chunk of each partition is unpacked.
// A record that is larger than a chunk has one to itself, and is unpacked only when its turn has come.
//
// In a chunk, a record is its timestamp, offset, key, value, number of headers, and their keys and values.
// Numbers are varints. Bytes follow their length, which is -1 for null.
type backlog struct {
	// reads are never empty, and the oldest is first.
	reads []*spooled
	// unpacked is what is left of the current chunk.
	unpacked []byte
}

func (b *backlog) empty() bool { return len(b.unpacked) == 0 && len(b.reads) == 0 }

// add appends the records that read puts.
func (b *backlog) add(spool *spool, read func(put Sink) error) error {
	w := chunkWriter{to: &spooled{spool: spool}}
	err := read(w.put)
	if err == nil {
		err = w.flush()
	}

	if !w.to.empty() {
		b.reads = append(b.reads, w.to)
	}
	return errors.Join(err, w.to.seal())
}

// nextTimestamp is that of the record that pop returns next.
func (b *backlog) nextTimestamp() int64 {
	if len(b.unpacked) == 0 {
		return b.reads[0].nextTimestamp()
	}
	timestamp, _ := binary.Varint(b.unpacked)
	return timestamp
}

// pop takes the next record into r, and returns its offset.
func (b *backlog) pop(r *batch.Record) (int64, error) {
	if len(b.unpacked) == 0 {
		if err := b.unpack(); err != nil {
			return 0, fmt.Errorf("reading back records that waited for their turn: %w", err)
		}
	}

	r.Timestamp = b.number()
	offset := b.number()
	r.Key = b.bytes()
	r.Value = b.bytes()
	r.Headers = r.Headers[:0]
	for range b.number() {
		r.Headers = append(r.Headers, batch.Header{Key: b.bytes(), Value: b.bytes()})
	}

	if len(b.unpacked) == 0 {
		b.unpacked = nil // even an empty slice would keep the chunk's memory
	}
	return offset, nil
}

func (b *backlog) unpack() error {
	packed, err := b.reads[0].take()
	if err != nil {
		return err
	}
	if b.reads[0].empty() {
		b.reads = slices.Delete(b.reads, 0, 1)
	}

	b.unpacked, err = s2.Decode(nil, packed)
	return err
}

func (b *backlog) number() int64 {
	n, size := binary.Varint(b.unpacked)
	b.unpacked = b.unpacked[size:]
	return n
}

func (b *backlog) bytes() []byte {
	n := b.number()
	if n < 0 {
		return nil
	}

	taken := b.unpacked[:n:n]
	b.unpacked = b.unpacked[n:]
	return taken
}

// chunkWriter cuts records into chunks.
type chunkWriter struct {
	to            *spooled
	chunk, packed []byte
}

func (w *chunkWriter) put(offset int64, r *batch.Record) error {
	before := len(w.chunk)
	w.chunk = binary.AppendVarint(w.chunk, r.Timestamp)
	w.chunk = binary.AppendVarint(w.chunk, offset)
	w.appendBytes(r.Key)
	w.appendBytes(r.Value)
	w.chunk = binary.AppendVarint(w.chunk, int64(len(r.Headers)))
	for _, h := range r.Headers {
		w.appendBytes(h.Key)
		w.appendBytes(h.Value)
	}

	if len(w.chunk) <= w.to.spool.chunkBytes {
		return nil
	}

	// The record does not fit, so it begins the next chunk.
	record := w.chunk[before:]
	w.chunk = w.chunk[:before]
	err := w.flush()
	w.chunk = append(w.chunk, record...)
	return err
}

func (w *chunkWriter) appendBytes(p []byte) {
	length := int64(len(p))
	if p == nil {
		length = -1
	}
	w.chunk = binary.AppendVarint(w.chunk, length)
	w.chunk = append(w.chunk, p...)
}

func (w *chunkWriter) flush() error {
	if len(w.chunk) == 0 {
		return nil
	}

	timestamp, _ := binary.Varint(w.chunk)
	w.packed = s2.Encode(w.packed[:cap(w.packed)], w.chunk)
	w.chunk = w.chunk[:0]
	return w.to.add(timestamp, w.packed)
}
