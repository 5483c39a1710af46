package index

import (
	"testing"
	"testing/synctest"
	"time"
)

// Else they would still go one after the other, each for the time of a GET.
func TestAllGetsGoOnOnceAnObjectResponds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const gets = 4
		r := NewReader(hangingStore{}, Options{Connections: 2 * gets})
		defer r.Close()
		r.link.hanging.hung("x", time.Hour)

		entered := make(chan error, gets)
		for range gets {
			go func() {
				conn := r.link.dataConnection()
				defer conn.leave()
				_, err := r.link.awaitTry(t.Context(), conn, "x")
				entered <- err
			}()
		}
		synctest.Wait()
		before := len(entered)

		r.link.hanging.responded("x")
		synctest.Wait()
		if after := len(entered); before != 1 || after != gets {
			t.Errorf("expected 1 GET before the response and %d after it, found %d and %d", gets, before, after)
		}
	})
}
