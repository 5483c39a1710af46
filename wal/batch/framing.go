package batch

import (
	"bytes"
	"encoding/binary"
)

// afterEmptyMember is the checksum and size of an empty gzip member, and the magic of the next.
const afterEmptyMember = "\x00\x00\x00\x00\x00\x00\x00\x00\x1f\x8b\x08"

// The parts of an LZ4 frame that tell its length.
const (
	lz4Magic = 0x184d2204
	// lz4HeaderLen counts the magic, the flags, the blocks' size and the header's checksum.
	lz4HeaderLen = 7
	lz4SizeLen   = 8
	wordLen      = 4

	// lz4Independent is the flags of version 1, with blocks that do not refer to each other.
	lz4Independent     = 0x60
	lz4BlockChecksums  = 0x10
	lz4ContentSize     = 0x08
	lz4ContentChecksum = 0x04

	lz4BlockSizeBits = 0x70
	lz4Uncompressed  = 1 << 31
	// lz4EmptyBlockLen is the length of a compressed block without content, which Java takes for the frame's end.
	lz4EmptyBlockLen = 1
)

// hasUsualFraming tells whether consumers can read a valid batch, whose records have size bytes. The decoders
// here take more than theirs: Java's stops at other LZ4 frames, and librdkafka's drops a second gzip member.
func hasUsualFraming(b Batch, size int) bool {
	stream := b.Records()
	switch b.Codec() {
	case LZ4:
		return isOneLZ4Frame(stream)
	case Gzip:
		lastMemberSize := binary.LittleEndian.Uint32(stream[len(stream)-wordLen:])
		return int(lastMemberSize) == size && !bytes.Contains(stream, []byte(afterEmptyMember))
	default:
		return true
	}
}

// isOneLZ4Frame tells a single frame of independent blocks. It reads only their lengths.
func isOneLZ4Frame(stream []byte) bool {
	if len(stream) < lz4HeaderLen || binary.LittleEndian.Uint32(stream) != lz4Magic {
		return false
	}

	flags, blockSize := stream[wordLen], stream[wordLen+1]
	if flags&^(lz4BlockChecksums|lz4ContentSize|lz4ContentChecksum) != lz4Independent || blockSize&^lz4BlockSizeBits != 0 {
		return false
	}

	optional := func(flag byte, length int) int {
		if flags&flag == 0 {
			return 0
		}
		return length
	}

	for at := lz4HeaderLen + optional(lz4ContentSize, lz4SizeLen); at+wordLen <= len(stream); {
		word := binary.LittleEndian.Uint32(stream[at:])
		length := int(word &^ lz4Uncompressed)
		at += wordLen
		if length == 0 {
			return at+optional(lz4ContentChecksum, wordLen) == len(stream)
		}
		if word == lz4EmptyBlockLen {
			return false
		}
		at += length + optional(lz4BlockChecksums, wordLen)
	}
	return false
}
