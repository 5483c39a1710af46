package admin

import (
	"net"
	"net/http"
	"sync"
	"time"
)

const (
	// httpConns bounds the connections of the HTTP port. Beyond it the one that has
	// been silent longest makes room, so that whoever leaves them open keeps nobody
	// from asking how a broker is.
	httpConns = 64
	// httpIdle bounds how long a connection may be silent between requests, httpRead how
	// long a request may take to come, and httpWrite an answer that sets no bound of its own.
	httpIdle  = 30 * time.Second
	httpRead  = 10 * time.Second
	httpWrite = time.Minute
	// httpHeaderBytes holds a token, and the cursor of a thousand partitions.
	httpHeaderBytes = 64 << 10
	// httpStop is how long answers under way may hold up a stop.
	httpStop = time.Second
)

// connections keeps the open connections of a server within a bound.
type connections struct {
	max int

	mu     sync.Mutex
	silent map[net.Conn]time.Time // since when no request is being answered
	open   int
}

func newConnections(most int) *connections {
	return &connections{max: most, silent: map[net.Conn]time.Time{}}
}

// changed is the server's ConnState.
func (c *connections) changed(conn net.Conn, s http.ConnState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch s {
	case http.StateNew:
		c.open++
		c.makeRoom(conn)
		c.silent[conn] = time.Now()
	case http.StateIdle:
		c.silent[conn] = time.Now()
	case http.StateActive:
		delete(c.silent, conn)
	case http.StateClosed, http.StateHijacked:
		delete(c.silent, conn)
		c.open--
	}
}

// makeRoom closes the longest silent connection when there are too many, or the
// new one where all others are being answered.
func (c *connections) makeRoom(next net.Conn) {
	if c.open <= c.max {
		return
	}
	victim, since := next, time.Now()
	for conn, at := range c.silent {
		if at.Before(since) {
			victim, since = conn, at
		}
	}
	delete(c.silent, victim)
	_ = victim.Close() // the server counts it out when it notices
}
