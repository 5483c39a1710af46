package disk

import (
	"container/list"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"thermocline/tiering/format"
)

const (
	suffix     = ".cold"
	nameLayout = "1-%x-%x-%x-%x-%x-%x-%x-%x" + suffix

	// blockBytes is what one checksum covers, and so the least that a read takes from the disk.
	blockBytes    = 16 << 10
	checksumBytes = 4
	// pageBytes is what writes must be multiples of to pass the page cache.
	pageBytes = 4 << 10
	// segmentBytesMax is where positions in a segment end.
	segmentBytesMax = 1 << 32
	// chargeMin is the least that a file counts for, which bounds the number of files.
	chargeMin = 256 << 10
)

// errDamaged means that a file does not have what its name says.
var errDamaged = errors.New("the file is damaged or incomplete")

// A file has a range of one segment.
type file struct {
	name       string
	sequence   uint64
	segment    format.Name
	at, length int64

	// The cache's mutex guards the rest.
	class class
	// place is in the list of its class. It is nil once the file is to be removed.
	place *list.Element
	// complete is false while the file is being written.
	complete bool
	// leased is when the store was last known to have the segment. For a file that a start has
	// found, it is the time of that start, and doubted is set until the store has been asked.
	leased  time.Time
	doubted bool
}

func newFile(sequence uint64, c class, segment format.Name, at, length int64) *file {
	name := fmt.Sprintf(nameLayout, sequence, c, segment.Shard, segment.Term, segment.Number, segment.Random, at, length)
	return &file{name: name, sequence: sequence, class: c, segment: segment, at: at, length: length}
}

// parseName accepts exactly the names that newFile makes.
func parseName(name string) (*file, bool) {
	var sequence uint64
	var c class
	var at, length int64
	segment := format.Name{Kind: format.KindSegment}

	_, err := fmt.Sscanf(name, nameLayout, &sequence, &c, &segment.Shard, &segment.Term, &segment.Number, &segment.Random, &at, &length)
	if err != nil || c != fetched && c != sealed || at < 0 || length <= 0 || length > segmentBytesMax-at {
		return nil, false
	}

	f := newFile(sequence, c, segment, at, length)
	return f, f.name == name
}

func (f *file) end() int64 { return f.at + f.length }

// checksumsAt is where the checksums begin in the file.
func (f *file) checksumsAt() int64 { return roundUp(f.length, pageBytes) }

// charge is what the file counts for against the bound.
func (f *file) charge() int64 {
	blocks := roundUp(f.length, blockBytes) / blockBytes
	return max(f.checksumsAt()+roundUp(blocks*checksumBytes, pageBytes), chargeMin)
}

func roundUp(n, unit int64) int64 { return (n + unit - 1) / unit * unit }

// appendChecksums appends those of the blocks in data, which begins at a block's position in the file.
func (f *file) appendChecksums(sums []byte, position int64, data []byte) []byte {
	ofName := format.UpdateChecksum(0, []byte(f.name))
	number := make([]byte, 8)

	for from := 0; from < len(data); from += blockBytes {
		binary.LittleEndian.PutUint64(number, uint64(position+int64(from))/blockBytes)
		sum := format.UpdateChecksum(ofName, number)
		sum = format.UpdateChecksum(sum, data[from:min(from+blockBytes, len(data))])
		sums = binary.LittleEndian.AppendUint32(sums, sum)
	}
	return sums
}

// read fills p with checked bytes of the segment, from at on. The file must cover them.
func (f *file) read(r io.ReaderAt, at int64, p []byte) error {
	for position := at - f.at; len(p) > 0; {
		var n int
		var err error
		if position%blockBytes == 0 && len(p) >= blockBytes {
			n = len(p) / blockBytes * blockBytes
			err = f.readBlocks(r, position, p[:n])
		} else {
			n, err = f.readPartOfBlock(r, position, p)
		}
		if err != nil {
			return err
		}

		position += int64(n)
		p = p[n:]
	}
	return nil
}

// readPartOfBlock fills p as far as the block goes that has the position. A checksum needs the whole block.
func (f *file) readPartOfBlock(r io.ReaderAt, position int64, p []byte) (int, error) {
	start := position / blockBytes * blockBytes
	block := make([]byte, min(blockBytes, f.length-start))

	if err := f.readBlocks(r, start, block); err != nil {
		return 0, err
	}
	return copy(p, block[position-start:]), nil
}

// readBlocks fills p with whole blocks, and checks them.
func (f *file) readBlocks(r io.ReaderAt, position int64, p []byte) error {
	if err := readFull(r, p, position); err != nil {
		return err
	}
	found := f.appendChecksums(nil, position, p)

	expected := make([]byte, len(found))
	if err := readFull(r, expected, f.checksumsAt()+position/blockBytes*checksumBytes); err != nil {
		return err
	}

	for i := 0; i < len(found); i += checksumBytes {
		want := binary.LittleEndian.Uint32(expected[i:])
		got := binary.LittleEndian.Uint32(found[i:])
		if got != want {
			return fmt.Errorf("block at %d: expected checksum %08x, found %08x: %w", position+int64(i/checksumBytes)*blockBytes, want, got, errDamaged)
		}
	}
	return nil
}

func readFull(r io.ReaderAt, p []byte, position int64) error {
	n, err := r.ReadAt(p, position)
	switch {
	case n == len(p):
		return nil
	case err == nil || errors.Is(err, io.EOF):
		return fmt.Errorf("expected %d bytes at %d, found %d: %w", len(p), position, n, errDamaged)
	}
	return err
}
