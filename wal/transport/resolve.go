package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// lookupTimeout lets the resolver get past name servers that are silent. By default it gives each 5 s.
	lookupTimeout = 30 * time.Second
	// lookupPatience is how long a dial waits for a look-up before it takes the addresses of the last one.
	lookupPatience = 250 * time.Millisecond
	// fallbackDelay is that of net.Dialer.
	fallbackDelay = 300 * time.Millisecond
)

// resolver dials peers by name, also while name servers are slow or away. A look-up outlives the dial that
// began it, so a later dial gets its result. An outdated address does no harm: the handshake proves who is there.
type resolver struct {
	lookup func(ctx context.Context, host string) ([]net.IPAddr, error)

	mu    sync.Mutex
	hosts map[string]*resolvedHost
}

// systemResolver serves the whole process, since a single request has no Transport that could remember an address.
var systemResolver = resolver{lookup: net.DefaultResolver.LookupIPAddr}

// DialTCP connects to a port of another broker. While name servers fail, it takes the last known addresses.
func DialTCP(ctx context.Context, addr string) (net.Conn, error) {
	return systemResolver.dial(ctx, addr)
}

// UnresolvedHosts lists those for which DialTCP goes by old addresses, since their last look-up has failed.
func UnresolvedHosts() []string { return systemResolver.unresolved() }

func (r *resolver) unresolved() (hosts []string) {
	r.mu.Lock()
	defer r.mu.Unlock()

	for host, h := range r.hosts {
		if h.err != nil && len(h.addresses) > 0 {
			hosts = append(hosts, host)
		}
	}
	slices.Sort(hosts)
	return hosts
}

type resolvedHost struct {
	addresses []net.IPAddr
	err       error // of the last look-up
	// pending is closed when the look-up that is under way ends. It is nil without one.
	pending chan struct{}
}

func (r *resolver) dial(ctx context.Context, addr string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	if _, err := netip.ParseAddr(host); err == nil || host == "" {
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}

	addresses, err := r.resolve(ctx, host)
	if err != nil {
		return nil, err
	}

	return dialAny(ctx, addresses, func(ctx context.Context, address net.IPAddr) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(address.String(), port))
	})
}

// dialAny returns the first connection that is made. It tries the next address as soon as one
// has failed, or has been silent for fallbackDelay, as where a firewall drops IPv6.
func dialAny(ctx context.Context, addresses []net.IPAddr, dial func(context.Context, net.IPAddr) (net.Conn, error)) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var winner net.Conn
	var won atomic.Bool
	failures := make(chan error, len(addresses))
	attempt := func(address net.IPAddr) {
		conn, err := dial(ctx, address)
		switch {
		case err != nil:
			failures <- err
		case won.Swap(true):
			_ = conn.Close() // Nothing was sent on it.
		default:
			winner = conn
			cancel()
		}
	}

	var attempts sync.WaitGroup
	var first error
	for _, address := range addresses {
		attempts.Go(func() { attempt(address) })
		select {
		case err := <-failures:
			first = cmp.Or(first, err)
		case <-time.After(fallbackDelay):
		case <-ctx.Done():
		}
	}
	attempts.Wait()

	if winner != nil {
		return winner, nil
	}
	if first == nil {
		first = <-failures
	}
	return nil, first
}

// resolve returns one address at least, or an error.
func (r *resolver) resolve(ctx context.Context, host string) ([]net.IPAddr, error) {
	r.mu.Lock()
	h := r.refresh(ctx, host)
	pending, known := h.pending, len(h.addresses) > 0
	r.mu.Unlock()

	var impatient <-chan time.Time
	if known {
		impatient = time.After(lookupPatience)
	}
	select {
	case <-pending:
	case <-impatient:
	case <-ctx.Done():
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if len(h.addresses) == 0 {
		return nil, fmt.Errorf("the name server (DNS) has given no address for %s: %w", host, cmp.Or(ctx.Err(), h.err))
	}
	return h.addresses, nil
}

// refresh begins a look-up unless one is under way. The caller holds the mutex.
func (r *resolver) refresh(ctx context.Context, host string) *resolvedHost {
	h := r.hosts[host]
	if h == nil {
		if r.hosts == nil || len(r.hosts) == maxPeers {
			r.hosts = map[string]*resolvedHost{}
		}
		h = new(resolvedHost)
		r.hosts[host] = h
	}

	if h.pending == nil {
		h.pending = make(chan struct{})
		go r.lookUp(context.WithoutCancel(ctx), host, h)
	}
	return h
}

// lookUp ends by lookupTimeout.
func (r *resolver) lookUp(ctx context.Context, host string, h *resolvedHost) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	addresses, err := r.lookup(ctx, host)

	r.mu.Lock()
	defer r.mu.Unlock()

	var failed *net.DNSError
	if err == nil || errors.As(err, &failed) && failed.IsNotFound {
		h.addresses = addresses
	}
	h.err = err

	close(h.pending)
	h.pending = nil
}
