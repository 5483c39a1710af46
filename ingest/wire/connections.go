package wire

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"slices"
	"sync"
	"time"

	"thermocline/ingest/quota"
)

// Limits bound the connections that are open: all, those on a listener, and those from a host
// (KIP-402); and those that are accepted in a second: all, and on the listener (KIP-612).
type Limits struct{ All, OnListener, FromHost, Rate, RateOnListener int }

// NoLimit is what Kafka writes for none.
const NoLimit = math.MaxInt32

// Unlimited bounds nothing.
var Unlimited = Limits{NoLimit, NoLimit, NoLimit, NoLimit, NoLimit}

var errTooFast = errors.New("this address connects faster than its connection_creation_rate")

// pace holds listeners to their rates, with bursts of a second's worth.
type pace struct {
	mu        sync.Mutex
	all       quota.Bucket
	listeners map[string]quota.Bucket
}

// next counts a connection, and returns how long its listener has to rest.
func (p *pace) next(now time.Time, listener string, most Limits) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.listeners == nil {
		p.listeners = map[string]quota.Bucket{}
	}
	own := p.listeners[listener]
	own.Earn(now, float64(most.RateOnListener), time.Second)
	p.all.Earn(now, float64(most.Rate), time.Second)
	wait := max(own.Take(1), p.all.Take(1))
	p.listeners[listener] = own
	return wait
}

// connections are those that are open, and the listeners that bring new ones. Once
// closed, no more are added.
type connections struct {
	mu          sync.Mutex
	closed      bool
	listeners   []net.Listener
	hosts       map[*conn]string // where each comes from
	perHost     map[string]int
	perListener map[string]int
}

// listen adds a listener, and has begin called; false: closed.
func (o *connections) listen(l net.Listener, begin func()) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.closed {
		o.listeners = append(o.listeners, l)
		begin()
	}
	return !o.closed
}

// add has begin make a connection that is within the limits, or says which one it is beyond.
func (o *connections) add(listener, host string, most Limits, begin func() *conn) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case o.closed:
		return ErrServerClosed
	case len(o.hosts) >= most.All:
		return errors.New("too many connections (max.connections)")
	case o.perListener[listener] >= most.OnListener:
		return fmt.Errorf("too many connections (max.connections of listener %s)", listener)
	case o.perHost[host] >= most.FromHost:
		return errors.New("too many connections from this address (max.connections.per.ip)")
	}
	o.hosts[begin()] = host
	o.perHost[host]++
	o.perListener[listener]++
	return nil
}

func (o *connections) remove(c *conn) {
	o.mu.Lock()
	defer o.mu.Unlock()
	host := o.hosts[c]
	delete(o.hosts, c)
	o.perListener[c.listener.Name]--
	if o.perHost[host]--; o.perHost[host] <= 0 {
		delete(o.perHost, host)
	}
}

// close ends the listeners, and returns the connections that are left.
func (o *connections) close() []*conn {
	o.mu.Lock()
	o.closed = true
	for _, l := range o.listeners {
		l.Close()
	}
	o.mu.Unlock()
	return o.list()
}

func (o *connections) isClosed() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.closed
}

func (o *connections) list() []*conn {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Collect(maps.Keys(o.hosts))
}

// hostOf is the host of a host:port address, or all of it.
func hostOf(addr string) string {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}
	return host
}
