package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/wal/sleep"
)

func TestPeersAreResolvedWhileNameServersFail(t *testing.T) {
	const silent = 5 * time.Second
	steps := []struct {
		what    string
		takes   time.Duration
		address string
		err     error
		want    string
		waits   time.Duration
	}{
		{"a slow first look-up", silent, "192.0.2.1", nil, "(DNS)", dialTimeout},
		{"the dial after that", silent, "192.0.2.1", nil, "192.0.2.1", lookupPatience},
		{"a new address", 0, "192.0.2.2", nil, "192.0.2.2", 0},
		{"a failure of the name server", 0, "", &net.DNSError{IsTemporary: true}, "192.0.2.2", 0},
		{"no response at all", time.Hour, "", context.DeadlineExceeded, "192.0.2.2", lookupPatience},
		{"a name that is gone", 0, "", &net.DNSError{Err: "no such host", IsNotFound: true}, "no such host", 0},
	}

	synctest.Test(t, func(t *testing.T) {
		var r resolver
		for _, step := range steps {
			r.lookup = func(ctx context.Context, _ string) ([]net.IPAddr, error) {
				if !sleep.For(ctx, step.takes) || step.err != nil {
					return nil, errors.Join(step.err, ctx.Err())
				}
				return []net.IPAddr{{IP: net.ParseIP(step.address)}}, nil
			}

			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), dialTimeout)
			found := fmt.Sprint(r.resolve(ctx, "peer"))
			cancel()
			if waited := time.Since(began); !strings.Contains(found, step.want) || waited != step.waits {
				t.Errorf("%s: expected %s after %v, found %s after %v", step.what, step.want, step.waits, found, waited)
			}

			sleep.For(t.Context(), lookupTimeout)
			synctest.Wait()
		}
	})
}

func TestAPeerIsDialledByName(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = listener.Close() }()
	_, port, _ := net.SplitHostPort(listener.Addr().String())

	r := resolver{lookup: func(context.Context, string) ([]net.IPAddr, error) {
		return []net.IPAddr{{IP: net.IPv4(127, 0, 0, 1)}}, nil
	}}
	conn, err := r.dial(t.Context(), "peer:"+port)
	if err != nil {
		t.Fatal(err)
	}
	_ = conn.Close()
}

func TestASilentAddressDelaysTheNextOnlyBriefly(t *testing.T) {
	dial := func(ctx context.Context, address net.IPAddr) (net.Conn, error) {
		if address.Zone == "refusing" {
			return nil, errors.New("refused")
		}
		if address.Zone == "silent" {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		conn, _ := net.Pipe()
		return conn, nil
	}

	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), dialTimeout)
		defer cancel()

		began := time.Now()
		if _, err := dialAny(ctx, []net.IPAddr{{Zone: "refusing"}, {Zone: "silent"}, {}}, dial); err != nil || time.Since(began) != fallbackDelay {
			t.Errorf("expected a connection after %v, found %v after %v", fallbackDelay, err, time.Since(began))
		}
		if _, err := dialAny(ctx, []net.IPAddr{{Zone: "silent"}}, dial); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("with only a silent address: expected the deadline, found %v", err)
		}
	})
}
