package replay

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"

	"thermocline/tiering/format"
)

const (
	// unpackedBytes is shared among the current chunks of all partitions, within these bounds for each.
	unpackedBytes = 16 << 20
	minChunkBytes = 1 << 10
	maxChunkBytes = 64 << 10

	// chunkOverhead is about what a chunk in memory takes beside its bytes.
	chunkOverhead = 64
	// fileHeaderBytes stand before each chunk in a file: its first timestamp in 8 bytes, its length in 4,
	// and in 4 more a checksum of these and the chunk.
	fileHeaderBytes = 16
	checksumAt      = 12
	fileBufferBytes = 64 << 10
)

// spool keeps the chunks of all backlogs: in memory while there is room, and else in temporary files.
type spool struct {
	chunkBytes int

	mu   sync.Mutex // guards what follows
	free int64
	// dir is empty until a file is needed. Only this user can enter it.
	dir string
}

func newSpool(memory int64, partitions int) *spool {
	share := unpackedBytes / max(partitions, 1)
	return &spool{free: memory, chunkBytes: min(max(share, minChunkBytes), maxChunkBytes)}
}

// reserve takes the memory for a chunk, if there is enough.
func (s *spool) reserve(chunk []byte) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	needed := int64(len(chunk) + chunkOverhead)
	if needed > s.free {
		return false
	}
	s.free -= needed
	return true
}

func (s *spool) release(chunk []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free += int64(len(chunk) + chunkOverhead)
}

func (s *spool) createFile() (_ *os.File, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.dir == "" {
		if s.dir, err = os.MkdirTemp("", "thermocline-replay-"); err != nil {
			return nil, err
		}
	}
	return os.CreateTemp(s.dir, "")
}

// close removes the files that are left.
func (s *spool) close() error {
	if s.dir == "" {
		return nil
	}
	return os.RemoveAll(s.dir)
}

// spooled has the chunks of one read: the first in memory, and the rest in a file. All are added before any is taken.
type spooled struct {
	spool  *spool
	chunks []memoryChunk

	// The file is open only until seal and during take, since there may be more partitions than file descriptors.
	path   string
	file   *os.File
	buffer *bufio.Writer
	// The file's bytes from at to size are still to be taken, and header is the first of them.
	at, size int64
	header   [fileHeaderBytes]byte
}

type memoryChunk struct {
	timestamp int64
	bytes     []byte
}

func (s *spooled) empty() bool { return len(s.chunks) == 0 && s.at == s.size }

// add copies a chunk whose first record has the timestamp.
func (s *spooled) add(timestamp int64, chunk []byte) (err error) {
	if s.file == nil && s.spool.reserve(chunk) {
		s.chunks = append(s.chunks, memoryChunk{timestamp, slices.Clone(chunk)})
		return nil
	}

	var header [fileHeaderBytes]byte
	binary.BigEndian.PutUint64(header[:], uint64(timestamp))
	binary.BigEndian.PutUint32(header[8:], uint32(len(chunk)))
	binary.BigEndian.PutUint32(header[checksumAt:], checksum(&header, chunk))

	if s.file == nil {
		if s.file, err = s.spool.createFile(); err != nil {
			return noRoom(err)
		}
		s.path, s.header = s.file.Name(), header
		s.buffer = bufio.NewWriterSize(s.file, fileBufferBytes)
	}

	// The buffer keeps its first error for seal.
	_, _ = s.buffer.Write(header[:])
	_, _ = s.buffer.Write(chunk)
	s.size += int64(len(header) + len(chunk))
	return nil
}

func checksum(header *[fileHeaderBytes]byte, chunk []byte) uint32 {
	return format.Checksum(header[:checksumAt]) ^ format.Checksum(chunk)
}

// seal ends the adding.
func (s *spooled) seal() error {
	if s.file == nil {
		return nil
	}

	err := errors.Join(s.buffer.Flush(), s.file.Close())
	s.file, s.buffer = nil, nil
	if err != nil {
		return noRoom(err)
	}
	return nil
}

func noRoom(err error) error {
	return fmt.Errorf("the records that wait for their turn do not fit into memory, and writing them to a temporary file failed: %w. "+
		"Set TMPDIR to a directory with room for about 2 MB of each partition", err)
}

// nextTimestamp is that of the first record in the chunk that take returns next.
func (s *spooled) nextTimestamp() int64 {
	if len(s.chunks) > 0 {
		return s.chunks[0].timestamp
	}
	return int64(binary.BigEndian.Uint64(s.header[:]))
}

// take returns the next chunk, and gives up the room that it had.
func (s *spooled) take() ([]byte, error) {
	if len(s.chunks) == 0 {
		return s.takeFromFile()
	}

	chunk := s.chunks[0].bytes
	s.chunks[0] = memoryChunk{}
	s.chunks = s.chunks[1:]
	s.spool.release(chunk)
	return chunk, nil
}

func (s *spooled) takeFromFile() ([]byte, error) {
	file, err := os.Open(s.path)
	if err != nil {
		return nil, err
	}

	// The header of the next chunk, if there is one, is read along.
	length := int64(binary.BigEndian.Uint32(s.header[8:]))
	start := s.at + fileHeaderBytes
	read := make([]byte, min(length+fileHeaderBytes, s.size-start))
	_, err = file.ReadAt(read, start)
	if err := errors.Join(err, file.Close()); err != nil {
		return nil, fmt.Errorf("expected %d bytes at %d of %s: %w", len(read), start, s.path, err)
	}

	if length > int64(len(read)) || checksum(&s.header, read[:length]) != binary.BigEndian.Uint32(s.header[checksumAt:]) {
		return nil, fmt.Errorf("the bytes at %d of %s are not those that were written: check that disk, or set TMPDIR to another", s.at, s.path)
	}

	s.at = start + length
	copy(s.header[:], read[length:])
	if s.empty() {
		err = os.Remove(s.path)
	}
	return read[:length], err
}
