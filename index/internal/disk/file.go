package disk

import (
	"container/list"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"
	"unsafe"

	"thermocline/tiering/format"
	"thermocline/wal/vfs"
)

const (
	suffix     = ".cold"
	nameLayout = "1-%x-%x-%x-%x-%x-%x-%x-%x" + suffix

	// blockBytes is what one checksum covers, and so the least that a read takes from the disk.
	blockBytes    = 16 << 10
	checksumBytes = 4
	// PageBytes is what reads and writes must be multiples of to pass the page cache.
	PageBytes = 4 << 10
	// readBytes is the most that one read takes from the disk.
	readBytes = 1 << 20
	// inPlaceMin is the least for which a copy costs more than reading the first and last block apart.
	inPlaceMin = 256 << 10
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
	// failed is set once a read has failed. Some file systems leave its pages in the page cache, damaged or unchecked.
	failed atomic.Bool

	// The cache's mutex guards the rest.
	class class
	// place is in the list of its class. It is nil once the file is to be removed.
	place *list.Element
	// complete is false while the file is being written.
	complete bool
	// stamp is set before complete, if this process has written the file through the page cache.
	stamp vfs.Stamp
	// opened is set while responses hold it.
	opened *Sealed
	// leased is when the store was last known to have the segment. For a file that a start has
	// found, it is the time of that start, and doubted is set until the store has been asked.
	leased  time.Time
	doubted bool
	// uploaded orders sealed files, which a backfill writes late. It is zero for those of an earlier start.
	uploaded time.Time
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
func (f *file) checksumsAt() int64 { return roundUp(f.length, PageBytes) }

// charge is what the file counts for against the bound.
func (f *file) charge() int64 {
	blocks := roundUp(f.length, blockBytes) / blockBytes
	return max(f.checksumsAt()+roundUp(blocks*checksumBytes, PageBytes), chargeMin)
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

// read fills p with checked bytes of the segment, from at on. The file must cover them. The disk and
// the checksums deal in whole blocks, so what cannot be read in place passes through buf, which has readBytes.
func (f *file) read(r vfs.File, at int64, p, buf []byte) error {
	position := at - f.at
	end := min(roundUp(position+int64(len(p)), blockBytes), f.length)

	sums, err := f.readChecksums(r, position, end)
	if err != nil {
		return err
	}

	for len(p) > 0 {
		start := position / blockBytes * blockBytes
		into, inPlace := destination(p, buf, position)
		blocks := into[:min(int64(len(into)), end-start)]

		if err := readFull(uncached{r}, into[:roundUp(int64(len(blocks)), PageBytes)], start); err != nil {
			return err
		}
		if err := f.check(blocks, start, sums); err != nil {
			return err
		}
		sums = sums[min(len(sums), len(into)/blockBytes*checksumBytes):]

		n := len(blocks)
		if !inPlace {
			n = copy(p, blocks[position-start:])
		}
		position += int64(n)
		p = p[n:]
	}
	return nil
}

// destination returns the memory for the next whole blocks, of which p wants the bytes from a position on.
// That is p itself where its pages lie as those of the file do.
func destination(p, buf []byte, position int64) (into []byte, inPlace bool) {
	address := uintptr(unsafe.Pointer(unsafe.SliceData(p)))

	switch {
	case int64(address%PageBytes) != position%PageBytes || len(p) < inPlaceMin:
		return buf, false
	case position%blockBytes != 0:
		return buf[:blockBytes], false
	}
	return p[:min(len(p)/blockBytes*blockBytes, readBytes)], true
}

// readChecksums returns those of the blocks that have the bytes between two positions.
func (f *file) readChecksums(r io.ReaderAt, from, to int64) ([]byte, error) {
	first := from / blockBytes
	blocks := roundUp(to, blockBytes)/blockBytes - first

	sums := make([]byte, blocks*checksumBytes)
	return sums, readFull(r, sums, f.checksumsAt()+first*checksumBytes)
}

// check compares the blocks that begin at a position with the first of the expected checksums.
func (f *file) check(blocks []byte, position int64, expected []byte) error {
	found := f.appendChecksums(nil, position, blocks)

	for i := 0; i < len(found); i += checksumBytes {
		want := binary.LittleEndian.Uint32(expected[i:])
		got := binary.LittleEndian.Uint32(found[i:])
		if got != want {
			return fmt.Errorf("block at %d: expected checksum %08x, found %08x: %w", position+int64(i/checksumBytes)*blockBytes, want, got, errDamaged)
		}
	}
	return nil
}

// uncached reads past the page cache. New pages there would cost more processor time than all the rest of a fetch.
type uncached struct{ vfs.File }

func (u uncached) ReadAt(p []byte, position int64) (int, error) {
	return vfs.ReadDirect(u.File, p, position)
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
