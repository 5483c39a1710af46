package remote

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestADialGetsTheAllowanceForASlowNameServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var found time.Duration
		unsent := errors.New("the dial ends before it connects")
		noteTimeout := func(ctx context.Context, _, _ string, _ syscall.RawConn) error {
			deadline, _ := ctx.Deadline()
			found = time.Until(deadline)
			return unsent
		}

		var l Lookups
		dial := l.watch(&net.Dialer{Timeout: dialTimeout, ControlContext: noteTimeout})

		for _, want := range []time.Duration{dialTimeout + slowLookupAllowance, dialTimeout} {
			l.slow = want > dialTimeout
			if _, err := dial(t.Context(), "tcp", "127.0.0.1:0"); !errors.Is(err, unsent) || found != want {
				t.Errorf("slow: %v; expected %v for a dial, found %v, and the error %v", l.slow, want, found, err)
			}
		}
	})
}
