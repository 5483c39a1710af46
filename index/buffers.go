package index

import (
	"sync"
	"sync/atomic"

	"thermocline/index/internal/disk"
)

// buffers are those of spans that were dropped, for the next ones: a replay goes through
// memory as fast as the store brings it, and new memory costs its clearing and its
// collection. The garbage collector takes what nobody needs.
type buffers [getMax/bufferStep + 1]sync.Pool

const (
	// bufferStep is by how much buffers grow from one class to the next. Those of less
	// than bufferLeast are made as they are needed.
	bufferStep  = 256 << 10
	bufferLeast = 512 << 10
)

// bufferBytes is what a buffer for n bytes takes.
func bufferBytes(n int64) int64 {
	if n < bufferLeast || n > getMax {
		return n
	}
	return (n + bufferStep - 1) / bufferStep * bufferStep
}

// pooled is memory that goes back to its pool when the last holder releases it. It is nil for a buffer of no class.
type pooled struct {
	bytes   []byte
	pool    *sync.Pool
	holders atomic.Int32
}

// get returns n bytes with anything in them, for a segment's bytes from a position on. Their pages lie as
// those of the segment do, so that the disk can write straight into them.
func (b *buffers) get(position, n int64) ([]byte, *pooled) {
	size := bufferBytes(n)
	if size < bufferLeast || size > getMax {
		return make([]byte, n), nil
	}

	pool := &b[size/bufferStep]
	memory, found := pool.Get().(*pooled)
	if !found {
		memory = &pooled{bytes: make([]byte, size+disk.PageBytes), pool: pool}
	}

	memory.hold()
	return memory.bytes[position%disk.PageBytes:][:n], memory
}

func (m *pooled) hold() {
	if m != nil {
		m.holders.Add(1)
	}
}

func (m *pooled) release() {
	if m != nil && m.holders.Add(-1) == 0 {
		m.pool.Put(m)
	}
}
