package tiering

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"
)

const (
	// chunkLen is the unit of memory spools: large enough that few batches
	// cross a border, small enough to be pooled.
	chunkLen = 1 << 20
	// DefaultMemory holds two segments of the default size being built; more
	// shards sealing at the same time use files.
	DefaultMemory = 160 << 20
	// MergeMemory is what the directory run and the merged segment that a broker builds
	// take beside it, with what is read for them.
	MergeMemory = DefaultMemory + DefaultMemory/2
)

// Memory bounds what all sealers of a broker hold in memory for objects that
// they build.
type Memory struct {
	// runs is the bound of directory runs, of which one is built at a time: who
	// builds holds the token of turn. Segments never wait for them.
	runs *Memory
	turn chan struct{}
	// moves has the token of who moves data, which takes minutes; gathering is its pace,
	// which follows what all shards of the broker take in.
	moves     chan struct{}
	gathering pace
	ingested  int64

	mu   sync.Mutex
	used int64
	max  int64
	pool sync.Pool // *[chunkLen]byte; the collector empties it when idle
}

// NewMemory returns a bound of max bytes for segments, and of half as much again for
// the directory run and the merged segment that are being built.
func NewMemory(max int64) *Memory {
	m := newMemory(max)
	m.runs, m.turn, m.moves = newMemory(max+max/2), make(chan struct{}, 1), make(chan struct{}, 1)
	m.gathering.factor, m.gathering.floor = gatherPace, gatherFloor
	return m
}

func newMemory(max int64) *Memory {
	return &Memory{max: max, pool: sync.Pool{New: func() any { return new([chunkLen]byte) }}}
}

// enter waits for the turn to build a run; leave ends it.
func (m *Memory) enter(ctx context.Context) error {
	select {
	case m.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (m *Memory) leave() { <-m.turn }

// gather waits for the turn to move data; gathered ends it.
func (m *Memory) gather(ctx context.Context) error {
	select {
	case m.moves <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (m *Memory) gathered() { <-m.moves }

// took tells that a shard has taken in n bytes more.
func (m *Memory) took(now time.Time, n int64) {
	m.mu.Lock()
	m.ingested += max(0, n)
	total := m.ingested
	m.mu.Unlock()
	m.gathering.observe(now, total, Pending{})
}

func (m *Memory) reserve(n int64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.used+n > m.max {
		return false
	}
	m.used += n
	return true
}

func (m *Memory) free(n int64) { m.mu.Lock(); m.used -= n; m.mu.Unlock() }

// Used returns the bytes that are reserved.
func (m *Memory) Used() int64 {
	m.mu.Lock()
	used := m.used
	m.mu.Unlock()
	if m.runs != nil {
		used += m.runs.Used()
	}
	return used
}

// errFull: more was written than a spool may hold.
var errFull = errors.New("tiering: object is too large")

// spool holds an object while it is built and uploaded: in memory while that
// lasts, else in a file without a name. It is an object.Body. WriteAt is for
// one goroutine, ReadAt for any number after the last WriteAt.
type spool struct {
	memory *Memory
	chunks []*[chunkLen]byte
	file   *os.File
	size   int64
	limit  int64 // of size; 0: none
	// detached says that the chunks do not count against memory.
	detached bool
}

// newSpool reserves memory for about n bytes, or makes a file in dir.
func newSpool(memory *Memory, dir string, n int64) (*spool, error) {
	s := &spool{memory: memory}
	if memory.reserve(chunks(n) * chunkLen) {
		for range chunks(n) {
			s.chunks = append(s.chunks, memory.pool.Get().(*[chunkLen]byte))
		}
		return s, nil
	}
	return s, s.toFile(dir)
}

func chunks(n int64) int64 { return (n + chunkLen - 1) / chunkLen }

// toFile makes the file and removes its name at once, so that no crash leaves it behind.
func (s *spool) toFile(dir string) error {
	f, err := os.CreateTemp(dir, "segment-*.tmp")
	if err != nil {
		return fmt.Errorf("tiering: spool: %w", err)
	}
	s.file = f
	if err := os.Remove(f.Name()); err != nil {
		_ = f.Close()
		return fmt.Errorf("tiering: spool: %w", err)
	}
	return nil
}

// Size is the object.Body's.
func (s *spool) Size() int64 { return s.size }

// WriteAt implements io.WriterAt.
func (s *spool) WriteAt(p []byte, at int64) (int, error) {
	if s.limit > 0 && at+int64(len(p)) > s.limit {
		return 0, errFull
	}
	if s.file != nil {
		n, err := s.file.WriteAt(p, at)
		s.size = max(s.size, at+int64(n))
		return n, err
	}
	end := at + int64(len(p))
	for int64(len(s.chunks))*chunkLen < end {
		// An estimate that was a little low: a chunk more does no harm.
		if !s.memory.reserve(chunkLen) {
			s.memory.mu.Lock()
			s.memory.used += chunkLen
			s.memory.mu.Unlock()
		}
		s.chunks = append(s.chunks, s.memory.pool.Get().(*[chunkLen]byte))
	}
	n := len(p)
	for len(p) > 0 {
		k := copy(s.chunks[at/chunkLen][at%chunkLen:], p)
		p, at = p[k:], at+int64(k)
	}
	s.size = max(s.size, end)
	return n, nil
}

// ReadAt implements io.ReaderAt.
func (s *spool) ReadAt(p []byte, at int64) (int, error) {
	if s.file != nil {
		return s.file.ReadAt(p, at)
	}
	if at >= s.size {
		return 0, io.EOF
	}
	n := 0
	for n < len(p) && at < s.size {
		from := at % chunkLen
		k := copy(p[n:], s.chunks[at/chunkLen][from:min(chunkLen, from+s.size-at)])
		n, at = n+k, at+int64(k)
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// inPlace returns n bytes without a copy, or nil if they are not in one chunk of memory.
func (s *spool) inPlace(at, n int64) []byte {
	if from := at % chunkLen; s.file == nil && at+n <= s.size && from+n <= chunkLen {
		return s.chunks[at/chunkLen][from : from+n]
	}
	return nil
}

// detach moves the contents to a new spool that does not count against the memory's bound, so
// that holding it sends no other segment to a file. It leaves s empty.
func (s *spool) detach() *spool {
	s.memory.free(int64(len(s.chunks)) * chunkLen)

	moved := *s
	moved.detached = true
	*s = spool{memory: s.memory}
	return &moved
}

// close gives memory and file back.
func (s *spool) close() {
	if s.file != nil {
		_ = s.file.Close() // it has no name: nothing is left
		return
	}
	if !s.detached {
		s.memory.free(int64(len(s.chunks)) * chunkLen)
	}
	for _, c := range s.chunks {
		s.memory.pool.Put(c)
	}
	s.chunks = nil
}

// appender writes front to back. Bytes in [from, skip) are in the spool already:
// writing them again only moves on.
type appender struct {
	s   *spool
	pos int64
	// [from, skip) is there already.
	from, skip int64
}

// Write implements io.Writer.
func (a *appender) Write(p []byte) (int, error) {
	if a.pos >= a.from && a.pos < a.skip {
		a.pos += int64(len(p))
		return len(p), nil
	}
	n, err := a.s.WriteAt(p, a.pos)
	a.pos += int64(n)
	return n, err
}
