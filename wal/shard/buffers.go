package shard

import (
	"math/bits"
	"sync"
)

const (
	bufferPower = 9
	bufferLeast = 1 << bufferPower // a single small produce
	bufferMost  = 1 << 20          // a full payload; larger ones are rare and stay plain
	// Four classes for each power of two: at most a fifth of a buffer is unused.
	bufferClasses = 4*(20-bufferPower) + 1
	// idleShare of the bound may be idle however much is lent.
	idleShare = 5
)

// Buffers lends payload buffers by size class, from 512 bytes to 1 MiB. A 1 MiB
// allocation is zeroed at 5 GB/s and is garbage later, so what comes back is
// kept, up to one bound for all classes together, until Trim finds that nobody
// needs it. One Buffers serves all shards of a broker and its transport; all
// methods are safe for concurrent use.
type Buffers struct {
	keepBytes int
	poison    bool

	mu      sync.Mutex
	lent    int64 // bytes; also of buffers beyond the classes
	idle    int   // bytes
	victim  int   // the class that gave a buffer up last
	classes [bufferClasses]bufferClass
}

type bufferClass struct {
	free [][]byte
	// least is how few there were since the last Trim: so many nobody needed.
	least int
}

// NewBuffers keeps idle buffers as long as they and the lent ones are at most keepBytes:
// a trimmed log gives a segment's worth back at once, which the next segment needs. With
// poison, returned buffers are overwritten, so that a use after return shows.
func NewBuffers(keepBytes int, poison bool) *Buffers {
	return &Buffers{keepBytes: keepBytes, poison: poison}
}

// bufferClassOf returns the class with the least size that holds n bytes.
func bufferClassOf(n int) (class, size int) {
	if n <= bufferLeast {
		return 0, bufferLeast
	}
	power := bits.Len(uint(n-1)) - 1 // 2^power < n <= 2^(power+1)
	step := 1 << (power - 2)
	steps := (n - 1<<power + step - 1) / step // 1 to 4
	return 4*(power-bufferPower) + steps, 1<<power + steps*step
}

// Get returns a buffer of length n with undefined contents.
func (p *Buffers) Get(n int) []byte {
	k, size := bufferClassOf(n)
	if n > bufferMost {
		size = n
	}
	p.mu.Lock()
	p.lent += int64(size)
	if n <= bufferMost && len(p.classes[k].free) > 0 {
		b := p.take(k)
		p.mu.Unlock()
		return b[:n]
	}
	p.mu.Unlock()
	return make([]byte, n, size)
}

// take removes an idle buffer of a class that has one.
func (p *Buffers) take(k int) []byte {
	c := &p.classes[k]
	last := len(c.free) - 1
	b := c.free[last]
	c.free[last] = nil
	c.free = c.free[:last]
	c.least = min(c.least, last)
	p.idle -= cap(b)
	return b
}

// Put takes a buffer back; nobody may hold it any more.
func (p *Buffers) Put(b []byte) {
	b = b[:cap(b)]
	if p.poison {
		for i := range b {
			b[i] = 0xDB
		}
	}
	k, size := bufferClassOf(len(b))
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lent -= int64(len(b))
	if len(b) > bufferMost || len(b) != size || size > p.keepBytes {
		return
	}
	p.classes[k].free = append(p.classes[k].free, b)
	p.idle += size
	for p.idle > max(p.keepBytes-int(p.lent), p.keepBytes/idleShare) { // the classes take turns
		p.victim = (p.victim + 1) % bufferClasses
		if len(p.classes[p.victim].free) > 0 {
			p.take(p.victim)
		}
	}
}

func (p *Buffers) putAll(bs [][]byte) {
	for _, b := range bs {
		if b != nil {
			p.Put(b)
		}
	}
}

// Trim gives the idle buffers up that nobody has needed since the last Trim.
func (p *Buffers) Trim() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for k := range p.classes {
		c := &p.classes[k]
		for range c.least {
			p.take(k)
		}
		c.least = len(c.free)
		if c.least == 0 {
			c.free = nil
		}
	}
}

// Bytes tells how many bytes of buffers are in use, and how many are idle.
func (p *Buffers) Bytes() (lent, idle int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lent, int64(p.idle)
}
