package witness

import (
	"testing"
	"testing/synctest"
	"time"
)

// Two are rolled back beside a follower that has an acknowledged entry, and has not heard of its commit.
func TestAPeersEndCountsAfterEveryStart(t *testing.T) {
	c := newCluster(t, 1, 2, 3)
	w := c.start(1, &directory{}, 5)
	if _, ok := w.Respond(t.Context(), 3, c.start(3, &directory{}, 7).message(t.Context())); !ok {
		t.Fatal("the request is not understood")
	}
	if doubt := w.Doubt(1); doubt.Abstain || doubt.End.Index != 7 {
		t.Errorf("expected a vote for logs that reach index 7, found %+v", doubt)
	}
	w.started = time.Now().Add(-endsWait)
	if doubt := w.Doubt(1); doubt.End.Index != 0 {
		t.Errorf("expected that the peer's end counts no more, found %+v", doubt)
	}
}

// The peer's last entries may be uncommitted, and it may die with them. The other two are a majority then.
func TestAnEndThatWasHeardAfterACrashExpires(t *testing.T) {
	for _, copied := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 1, 2)
			w := c.start(1, &directory{copied: copied}, 5)
			if _, ok := w.Respond(t.Context(), 2, c.start(2, &directory{}, 7).message(t.Context())); !ok {
				t.Fatal("the request is not understood")
			}
			if doubt := w.Doubt(1); doubt.Abstain || doubt.End.Index != 7 {
				t.Fatalf("expected a vote for logs that reach index 7, found %+v", doubt)
			}

			<-time.After(endsWait + time.Second)
			if doubt := w.Doubt(1); (doubt.End.Index == 7) != copied {
				t.Errorf("a copy: %v; expected that only a copy holds on to the end, found %+v", copied, doubt)
			}
		})
	}
}
