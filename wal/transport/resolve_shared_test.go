package transport

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestDialsShareALookUpThatIsUnderWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lookups atomic.Int64
		r := resolver{lookup: func(context.Context, string) ([]net.IPAddr, error) {
			lookups.Add(1)
			<-t.Context().Done()
			return nil, t.Context().Err()
		}}

		for range 3 {
			ctx, cancel := context.WithTimeout(t.Context(), dialTimeout)
			_, err := r.resolve(ctx, "peer")
			cancel()

			if !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("expected the dial's deadline, found %v", err)
			}
		}

		if found := lookups.Load(); found != 1 {
			t.Errorf("expected one look-up, found %d", found)
		}
	})
}
