package remote

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/tiering/object"
)

// silentResolver reads its questions from a pipe, and never responds.
func silentResolver() *net.Resolver {
	return &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go func() { _, _ = io.Copy(io.Discard, server) }()
		return client, nil
	}}
}

func TestASilentNameServerIsNamed(t *testing.T) {
	conns := Transport(quick())
	conns.Proxy = nil
	conns.DialContext = conns.lookups.watch(&net.Dialer{Timeout: dialTimeout, Resolver: silentResolver()})
	s := New(Config{Client: newFake(), Transport: conns, Options: quick()})

	get := func(ctx context.Context, _ func()) error {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://store.invalid/key", http.NoBody)
		if err != nil {
			return err
		}
		response, err := conns.RoundTrip(request)
		if err != nil {
			return err
		}
		return response.Body.Close()
	}

	const tries = 10
	var err error
	for range tries {
		ctx, cancel := context.WithTimeout(t.Context(), lookupPatience/2)
		err = s.once(ctx, "get", "key", get)
		cancel()

		if !errors.Is(err, object.ErrUnavailable) {
			t.Fatalf("expected a store that is unavailable, found %v", err)
		}
		if strings.Contains(err.Error(), "(DNS) has given no address for store.invalid") {
			return
		}
	}
	t.Errorf("expected the name server to be named, found %v", err)
}

func TestANameServerThatRespondsIsNotBlamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Lookups
		l.begin(httptrace.DNSStartInfo{Host: "store"})
		if failure := l.Failure(); failure != nil {
			t.Errorf("a look-up has just begun: expected no failure, found %v", failure)
		}

		<-time.After(time.Minute)
		l.end(httptrace.DNSDoneInfo{})
		if failure := l.Failure(); failure != nil {
			t.Errorf("a look-up has succeeded: expected no failure, found %v", failure)
		}
	})
}

func TestASlowNameServerGetsMoreTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Lookups
		for takes, want := range map[time.Duration]time.Duration{dialTimeout: slowLookupAllowance, time.Millisecond: 0} {
			l.begin(httptrace.DNSStartInfo{Host: "store"})
			<-time.After(takes)
			l.end(httptrace.DNSDoneInfo{})

			if found := l.allowance(); found != want {
				t.Errorf("after a look-up of %v: expected %v more for a dial, found %v", takes, want, found)
			}
		}
	})
}
