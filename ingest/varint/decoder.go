// Package varint takes apart what brokers ask and answer each other: messages of unsigned
// varints and plain bytes. Their layouts belong to the packages that send them.
package varint

import (
	"encoding/binary"
	"fmt"
)

// Decoder takes values off a message that may be malformed. From the first flaw on every
// value is zero, so callers ask once, at the end (End).
type Decoder struct {
	b   []byte
	bad bool
}

// Decode begins with a message.
func Decode(message []byte) Decoder { return Decoder{b: message} }

// Require makes the message malformed unless ok. It tells whether it is sound so far.
func (d *Decoder) Require(ok bool) bool {
	d.bad = d.bad || !ok
	return !d.bad
}

// Take takes n bytes, without a copy.
func (d *Decoder) Take(n int) []byte {
	if !d.Require(0 <= n && n <= len(d.b)) {
		return nil
	}
	p := d.b[:n]
	d.b = d.b[n:]
	return p
}

// Byte takes one byte.
func (d *Decoder) Byte() byte {
	if p := d.Take(1); p != nil {
		return p[0]
	}
	return 0
}

// Flag takes a byte that is 0 or 1.
func (d *Decoder) Flag() bool {
	b := d.Byte()
	return d.Require(b <= 1) && b == 1
}

// Number takes a varint that is not above most.
func (d *Decoder) Number(most uint64) uint64 {
	n, size := binary.Uvarint(d.b)
	if !d.Require(size > 0 && n <= most) {
		return 0
	}
	d.b = d.b[size:]
	return n
}

// Count takes the number of elements that follow, of at least so many bytes each: the
// message's length bounds what is allocated for them.
func (d *Decoder) Count(least int) int { return int(d.Number(uint64(len(d.b) / least))) }

// Text takes a length and a string.
func (d *Decoder) Text() string { return string(d.Take(d.Count(1))) }

// Done tells whether all of the message is taken, and was sound.
func (d *Decoder) Done() bool { return !d.bad && len(d.b) == 0 }

// End returns nil if Done, else an error that wraps malformed.
func (d *Decoder) End(malformed error) error {
	if !d.Done() {
		return fmt.Errorf("%d bytes left: %w", len(d.b), malformed)
	}
	return nil
}
