package index

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/tiering/format"
)

// Else a consumer that seeks would wait for a GET that nobody needs yet.
func TestReadAheadLeavesAConnectionForWhoWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const connections = 8
		conns := newTurns(connections)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		taken := 0
		for conns.takeAhead(ctx) != nil {
			taken++
		}
		if taken != connections-1 {
			t.Errorf("expected read-ahead to take all of %d connections but one, found %d", connections, taken)
		}
	})
}

// A read that lacks room must not fail another one, whose object is only slow.
func TestALateGetIsGivenUpOnlyIfNobodyWaitsForIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewReader(hangingStore{}, Options{DataBytes: 2 * chargeMin})
		defer r.Close()
		hold := func(key string) *span {
			s, err := r.data.hold(t.Context(), piece{Extent: format.Extent{Length: 1}, key: key}, joinSound)
			if err != nil {
				t.Fatal(err)
			}
			return s
		}

		awaited, left := hold("this hangs"), hold("that hangs")
		r.data.unpin(left)
		hold("a third hangs")

		synctest.Wait()
		if closed(awaited.done) || !closed(left.done) {
			t.Errorf("expected only the GET that was left to end, found the errors %v and %v", awaited.err, left.err)
		}
	})
}

// A failed span is removed a moment later, when a new GET of its bytes may be under way. Others must still find that to share it.
func TestRemovingASpanLeavesTheOneThatHasReplacedIt(t *testing.T) {
	x := piece{Extent: format.Extent{Length: 100}, key: "x"}
	failed, again := newSpan([]piece{x}), newSpan([]piece{x})

	spans := spanIndex{}
	spans.add(failed)
	spans.add(again)
	spans.remove(failed)

	if spans.find(&x) != again {
		t.Error("the new span is not found")
	}
}
