package index

import (
	"sync"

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

// get returns n bytes with anything in them, for a segment's bytes from a position on. Their pages lie as
// those of the segment do, so that the disk can write straight into them. memory is for put.
func (b *buffers) get(position, n int64) (buf []byte, memory *[]byte) {
	size := bufferBytes(n)
	if size < bufferLeast || size > getMax {
		return make([]byte, n), nil
	}

	memory, found := b[size/bufferStep].Get().(*[]byte)
	if !found {
		memory = new(make([]byte, size+disk.PageBytes))
	}
	return (*memory)[position%disk.PageBytes:][:n], memory
}

// put takes memory that nobody has a part of any more. It may be nil.
func (b *buffers) put(memory *[]byte) {
	if memory != nil {
		b[len(*memory)/bufferStep].Put(memory)
	}
}
