// Package doorway bounds the connections at a port for brokers that have yet to prove
// themselves, so that strangers neither use up the process's files nor keep a broker out.
package doorway

import (
	"net"
	"slices"
	"sync"
)

// Doorway holds such connections, for any goroutine. The zero value is empty.
type Doorway struct {
	mu      sync.Mutex
	waiting []guest // in order of arrival
}

type guest struct {
	conn net.Conn
	host string
}

// Enter adds a connection. If that makes more than most, the oldest of the address with the
// most is closed: a flood pushes out its own, however long another's handshake takes.
func (d *Doorway) Enter(conn net.Conn, most int) {
	host, _, _ := net.SplitHostPort(conn.RemoteAddr().String()) // what has none counts as one
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.waiting = append(d.waiting, guest{conn, host}); len(d.waiting) <= most {
		return
	}
	crowds, largest := map[string]int{}, 0
	for _, g := range d.waiting {
		crowds[g.host]++
		largest = max(largest, crowds[g.host])
	}
	i := slices.IndexFunc(d.waiting, func(g guest) bool { return crowds[g.host] == largest })
	d.waiting[i].conn.Close()
	d.waiting = slices.Delete(d.waiting, i, i+1)
}

// Leave takes a connection out, if it is there.
func (d *Doorway) Leave(conn net.Conn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.waiting = slices.DeleteFunc(d.waiting, func(g guest) bool { return g.conn == conn })
}

// Len is how many are in it.
func (d *Doorway) Len() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.waiting)
}
