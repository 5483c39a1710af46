package shard

import (
	"math/rand/v2"
	"testing"
)

// TestBuffersAreBounded: whatever sizes come and go, what is idle stays within one
// bound, what is lent is counted, and a buffer is hardly larger than asked for.
func TestBuffersAreBounded(t *testing.T) {
	const keep = 8 << 20
	rng := rand.New(rand.NewPCG(1, 2))
	p := NewBuffers(keep, false)
	var out [][]byte
	reused := 0
	for range 20_000 {
		if len(out) > 0 && rng.IntN(100) < 49 {
			i := rng.IntN(len(out))
			p.Put(out[i][:rng.IntN(len(out[i])+1)]) // as much of it as was written
			out[i] = out[len(out)-1]
			out = out[:len(out)-1]
		} else {
			n := 1 + rng.IntN(bufferLeast<<rng.IntN(10))
			_, before := p.Bytes()
			b := p.Get(n)
			if _, after := p.Bytes(); after < before {
				reused++
			}
			if len(b) != n || cap(b) > max(bufferLeast, n+n/4) {
				t.Fatalf("asked for %d bytes, found %d of %d", n, len(b), cap(b))
			}
			out = append(out, b)
		}
		sum := int64(0)
		for _, b := range out {
			sum += int64(cap(b))
		}
		if lent, idle := p.Bytes(); lent != sum || idle < 0 || idle > keep {
			t.Fatalf("%d bytes lent, expected %d; %d idle, expected at most %d", lent, sum, idle, keep)
		}
	}
	if reused < 2000 {
		t.Fatalf("only %d buffers were used again", reused)
	}
}

// TestTrimmedBuffersServeTheNextSegment: a log that fills and is trimmed makes no garbage,
// and a backlog beyond the bound leaves little idle.
func TestTrimmedBuffersServeTheNextSegment(t *testing.T) {
	const keep = 20 << 20
	p := NewBuffers(keep, false)
	out := make([][]byte, 0, 40)
	fill := func(n int) {
		for range n {
			out = append(out, p.Get(1<<20))
		}
	}
	trim := func(n int) {
		p.putAll(out[len(out)-n:])
		out = out[:len(out)-n]
	}
	if made := testing.AllocsPerRun(3, func() { fill(20); trim(20) }); made > 0 {
		t.Errorf("%v allocations for a segment", made)
	}
	fill(40)
	trim(10)
	if _, idle := p.Bytes(); idle != keep/idleShare {
		t.Errorf("%d bytes idle beside a backlog, expected %d", idle, keep/idleShare)
	}
}

// TestIdleBuffersAreGivenUp: those that were not needed between two looks.
func TestIdleBuffersAreGivenUp(t *testing.T) {
	p := NewBuffers(64<<20, false)
	var out [][]byte
	for range 10 {
		out = append(out, p.Get(1<<20), p.Get(100<<10))
	}
	for _, b := range out {
		p.Put(b)
	}
	held := func(want int64) {
		t.Helper()
		if lent, idle := p.Bytes(); lent != 0 || idle != want {
			t.Fatalf("expected %d idle bytes, found %d, and %d lent", want, idle, lent)
		}
	}
	p.Trim() // all of them came since
	held(10 * (1<<20 + 112<<10))
	a, b := p.Get(1<<20), p.Get(1<<20)
	p.Put(a)
	p.Put(b)
	p.Trim()
	held(2 << 20)
	p.Trim()
	held(0)
}
