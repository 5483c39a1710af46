package remote

import (
	"context"
	"fmt"
	"net"
	"net/http/httptrace"
	"sync"
	"time"
)

// lookupPatience is much longer than a name server takes that is well.
const lookupPatience = time.Second

// slowLookupAllowance is added to a dial's time while look-ups are slow. By default the resolver
// gives a silent name server 5 s before it asks the next, which would be all of that time.
const slowLookupAllowance = 15 * time.Second

// Lookups remembers since when the name server has not resolved a service's name. A request that
// ends while its connection waits for that learns only of its own deadline, and would blame that service.
type Lookups struct {
	mu    sync.Mutex
	host  string
	since time.Time // zero after a look-up that succeeded
	slow  bool      // the last look-up has ended after lookupPatience
}

// Trace returns a context whose dials report their look-ups to l.
func (l *Lookups) Trace(ctx context.Context) context.Context {
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{DNSStart: l.begin, DNSDone: l.end})
}

// watch returns the dialer's DialContext, which reports its look-ups.
func (l *Lookups) watch(dialer *net.Dialer) func(ctx context.Context, network, addr string) (net.Conn, error) {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		patient := *dialer
		patient.Timeout += l.allowance()
		return patient.DialContext(l.Trace(ctx), network, addr)
	}
}

func (l *Lookups) allowance() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.slow {
		return slowLookupAllowance
	}
	return 0
}

func (l *Lookups) begin(info httptrace.DNSStartInfo) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.since.IsZero() {
		l.host, l.since = info.Host, time.Now()
	}
}

func (l *Lookups) end(info httptrace.DNSDoneInfo) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if !l.since.IsZero() {
		l.slow = time.Since(l.since) > lookupPatience
	}
	if info.Err == nil {
		l.since = time.Time{}
	}
}

// Failure is nil unless the name has been unresolved for longer than lookupPatience.
func (l *Lookups) Failure() *Failure {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.since.IsZero() || time.Since(l.since) < lookupPatience {
		return nil
	}

	waited := time.Since(l.since).Round(time.Second)
	return &Failure{Code: codeUnresolved, Err: fmt.Errorf("the name server (DNS) has given no address for %s for %v", l.host, waited)}
}
