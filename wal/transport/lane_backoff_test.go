package transport

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// A further pause would only delay the first connection after an outage.
func TestADialThatHasTimedOutIsFollowedByTheNextAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dials := 0
		p := newScriptedPeer(t)
		p.from.o.Secrets = [][]byte{testSecret}
		p.from.o.Members = func(uint64) (Member, bool) { return Member{Addr: "silent"}, true }
		p.from.o.Dial = func(ctx context.Context, _ string) (net.Conn, error) {
			dials++
			<-ctx.Done()
			return nil, ctx.Err()
		}
		go p.lanes[laneUrgent].run()

		for want := 1; want <= 3; want++ {
			p.from.Send(heartbeat(1, 1, 2, 1))
			synctest.Wait()
			if dials != want {
				t.Fatalf("expected %d dials, found %d", want, dials)
			}

			<-time.After(dialTimeout)
			synctest.Wait()
		}
	})
}
