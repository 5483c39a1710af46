package batch

import (
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/pierrec/lz4/v4"
)

func TestAnLZ4FrameWithReservedBitsIsUnusual(t *testing.T) {
	for blockSize, want := range map[byte]bool{0x40: true, 0x70: true, 0x41: false, 0xc0: false} {
		empty := []byte{0x04, 0x22, 0x4d, 0x18, lz4Independent, blockSize, 0, 0, 0, 0, 0}
		if found := isOneLZ4Frame(empty); found != want {
			t.Errorf("the block size %#x: expected %v, found %v", blockSize, want, found)
		}
	}
}

func TestAPooledLZ4DecoderForgetsLinkedBlocks(t *testing.T) {
	decoder := &lz4Decoder{z: lz4.NewReader(nil)}
	decode := func(block ...byte) ([]byte, error) {
		header := []byte{0x04, 0x22, 0x4d, 0x18, 0x40, 0x40, 0xc0, byte(len(block)), 0, 0, 0}
		frame := slices.Concat(header, block, make([]byte, wordLen))

		// The first reset is that on the way into the pool.
		if err := errors.Join(decoder.reset(nil, 0), decoder.reset(frame, 0)); err != nil {
			t.Fatal(err)
		}
		return io.ReadAll(decoder)
	}

	if text, err := decode(0x40, 'm', 'i', 'n', 'e'); err != nil || string(text) != "mine" {
		t.Fatalf("expected the literals, found %q, %v", text, err)
	}

	// It begins with a copy of the four bytes before it.
	if text, err := decode(0x00, 4, 0, 0x10, 'x'); err == nil {
		t.Errorf("expected an error, found %q", text)
	}
}

func TestAnLZ4FrameWithAnEmptyBlockIsUnusual(t *testing.T) {
	// With the highest bit, the block is one uncompressed byte.
	for highest, want := range map[byte]bool{0x80: true, 0: false} {
		frame := []byte{0x04, 0x22, 0x4d, 0x18, lz4Independent, 0x40, 0, 1, 0, 0, highest, 0, 0, 0, 0, 0}
		if found := isOneLZ4Frame(frame); found != want {
			t.Errorf("the length's last byte %#x: expected %v, found %v", highest, want, found)
		}
	}
}
