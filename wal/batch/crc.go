package batch

import "hash/crc32"

// combineFrom is the size from which combining two checksums is quicker than summing a batch again.
const combineFrom = 16 << 10

// UpdateCRC returns the CRC32C of what crc covers, followed by the whole batch.
//
// The batch's own CRC must be right, since a large batch is not read: its CRC stands for its bytes.
// So if they have been damaged since they were checked, the result does not match them.
func (b Batch) UpdateCRC(crc uint32) uint32 {
	if len(b) < combineFrom {
		return crc32.Update(crc, castagnoli, b)
	}

	crc = crc32.Update(crc, castagnoli, b[:offAttributes])
	return CombineCRC(crc, b.CRC(), int64(len(b)-offAttributes))
}

// CombineCRC returns the CRC32C of two strings of bytes, one after the other, from that of each.
//
// A checksum is a polynomial modulo Castagnoli's, and each further byte multiplies it by x^8.
func CombineCRC(first, second uint32, secondBytes int64) uint32 {
	for bit := 0; secondBytes>>bit > 0; bit++ {
		if secondBytes>>bit&1 == 1 {
			first = multiply(first, byteShifts[bit])
		}
	}
	return first ^ second
}

// byteShifts has at index i the factor that appends 2^i bytes.
var byteShifts = func() (shifts [63]uint32) {
	shifts[0] = 1 << (31 - 8) // The highest bit stands for x^0.
	for i := 1; i < len(shifts); i++ {
		shifts[i] = multiply(shifts[i-1], shifts[i-1])
	}
	return shifts
}()

// multiply returns the product of two polynomials. It has no branch on their bits, which nothing could predict.
func multiply(a, b uint32) (product uint32) {
	for ; a != 0; a <<= 1 {
		product ^= b * (a >> 31)
		b = b>>1 ^ crc32.Castagnoli*(b&1)
	}
	return product
}
