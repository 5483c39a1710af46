package transport

import (
	"strings"
	"sync/atomic"
	"testing"
)

func (f *fakePayload) Resident() bool { return f.err == nil }

// A sender that finds the socket full leaves the rest of its frame to the lane, and what it sends
// next waits behind that.
func TestFrameThatItsSenderBeginsIsFinished(t *testing.T) {
	w := newWorld(t)
	a, b := w.add(1, func(o *Options) { o.SocketBuffer = 16 << 10 }), w.add(2, func(o *Options) { o.SocketBuffer = 16 << 10 })
	a.Send(app(1, 1, 2, 0, "first"))
	next(t, b.rec.in)
	lane, released := a.peer(2, false).lanes[laneBulk], new(atomic.Int64)
	const rounds, each = 5, 8
	for round := range uint64(rounds) {
		eventually(t, "the lane rests", func() bool {
			rests := lane.writing.TryLock()
			if rests {
				lane.writing.Unlock()
			}
			return rests
		})
		release := b.rec.block()
		payload := func(i uint64) string { return strings.Repeat(string(rune('a'+i)), directBytes-1000-int(round)) }
		for i := range uint64(each) {
			m := app(1, 1, 2, i, payload(i))
			m.Payloads[0].(*fakePayload).released = released
			a.Send(m)
		}
		release()
		for i := range uint64(each) {
			if in := next(t, b.rec.in); in.HW != i || string(in.Payloads[0]) != payload(i) {
				t.Fatalf("round %d: expected message %d as it was sent, found %d", round, i, in.HW)
			}
		}
	}
	eventually(t, "all is released and counted once", func() bool {
		out := a.peerStats(2)
		return released.Load() == rounds*each && out.FramesOut == rounds*each+1 && out.BytesOut == b.peerStats(1).BytesIn
	})
}
