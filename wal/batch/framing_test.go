package batch

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/klauspost/compress/gzip"
	"github.com/pierrec/lz4/v4"
)

func TestOnlyUnusualFramingIsCompressedAgain(t *testing.T) {
	record := []byte{14, 0, 0, 0, 1, 2, 'x', 0} // no key, and the value x

	var out bytes.Buffer
	write := func(w io.WriteCloser, data []byte) []byte {
		out.Reset()
		_, err := w.Write(data)
		if err = errors.Join(err, w.Close()); err != nil {
			t.Fatal(err)
		}
		return bytes.Clone(out.Bytes())
	}
	member := func(data []byte) []byte { return write(gzip.NewWriter(&out), data) }
	frame := func(data []byte, options ...lz4.Option) []byte {
		w := lz4.NewWriter(&out)
		if err := w.Apply(options...); err != nil {
			t.Fatal(err)
		}
		return write(w, data)
	}

	plain := frame(record, lz4.ChecksumOption(false), lz4.BlockSizeOption(lz4.Block64Kb))
	usual := map[Codec][]byte{LZ4: plain, Gzip: member(record)}

	for name, c := range map[string]struct {
		codec  Codec
		stream []byte
		kept   bool
	}{
		"one frame":           {LZ4, plain, true},
		"all optional fields": {LZ4, frame(record, lz4.BlockChecksumOption(true), lz4.SizeOption(8)), true},
		"linked blocks":       {LZ4, slices.Concat(plain[:4], []byte{0x40, 0x40, 0xc0}, plain[7:]), false},
		"two frames":          {LZ4, slices.Concat(frame(record[:4]), frame(record[4:])), false},
		"a skippable frame":   {LZ4, slices.Concat([]byte{0x50, 0x2a, 0x4d, 0x18, 0, 0, 0, 0}, plain), false},
		"one member":          {Gzip, member(record), true},
		"an empty member":     {Gzip, slices.Concat(member(nil), member(record)), false},
		"two members":         {Gzip, slices.Concat(member(record[:4]), member(record[4:])), false},
	} {
		for _, topic := range []Codec{CodecProducer, c.codec} {
			sent := raw(c.codec, 1, c.stream)
			stored, _, err := Gate(sent, &GateOptions{Codec: topic})
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}

			if kept := &stored[0] == &sent[0]; kept != c.kept || !kept && !bytes.Equal(stored.Records(), usual[c.codec]) {
				t.Errorf("%s: expected the same batch: %v, found %x", name, c.kept, stored.Records())
			}
		}
	}
}

func TestUnusualFramingIsNotRefusedForItsNewSize(t *testing.T) {
	legacy := []byte{0x02, 0x21, 0x4c, 0x18, 9, 0, 0, 0, 0x80, 14, 0, 0, 0, 1, 2, 'x', 0}
	sent := raw(LZ4, 1, legacy)

	for limit, want := range map[int]bool{len(sent): true, 2 * len(sent): false} {
		stored, _, err := Gate(sent, &GateOptions{Codec: CodecProducer, MaxBytes: limit})
		if err != nil || bytes.Equal(stored, sent) != want {
			t.Errorf("a limit of %d: expected the same batch: %v, found %x, %v", limit, want, stored, err)
		}
	}
}
