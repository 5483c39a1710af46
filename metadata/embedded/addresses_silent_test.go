package embedded

import (
	"context"
	"net"
	"testing"
)

// silenceNameServers holds each look-up until the test ends, and sends nothing. The test must not be parallel.
func silenceNameServers(t *testing.T) {
	system := net.DefaultResolver
	t.Cleanup(func() { net.DefaultResolver = system })

	neverConnect := func(context.Context, string, string) (net.Conn, error) {
		<-t.Context().Done()
		return nil, net.ErrClosed
	}
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: neverConnect}
}

func TestASilentNameServerDoesNotHoldUpAJoin(t *testing.T) {
	const addr = "member.invalid:2380"
	silenceNameServers(t)

	patience, cancel := context.WithTimeout(t.Context(), 10*askMajority)
	defer cancel()

	if found := resolveAsEtcd(patience, addr); found != addr {
		t.Errorf("expected %s unchanged, found %s", addr, found)
	}
	if patience.Err() != nil {
		t.Errorf("expected the look-up to end after %v, found that it lasts as long as its caller waits", askMajority)
	}
}
