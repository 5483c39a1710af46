package wire

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// strangers are the connections that have yet to pass TLS or SASL. Each has loginWait for
// it. Where they are too many, the oldest of the address with the most gives way: who only
// opens connections keeps nobody else out.
type strangers struct {
	mu     sync.Mutex
	byHost map[origin][]stranger // the oldest first
	n      int
	on     map[string]int // by listener
}

type origin struct{ listener, host string }

type stranger struct {
	conn  *conn
	since time.Time
	timer *time.Timer
}

var (
	errLoginLate  = fmt.Errorf("no login within %v", loginWait)
	errCrowdedOut = errors.New("too many connections have yet to log in")
)

// enter adds a connection to at most so many, in all and on its listener.
func (s *strangers) enter(c *conn, most, mostOnListener int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if full := s.on[c.listener.Name] >= mostOnListener; full || s.n >= most {
		out := s.firstToGo(func(o origin) bool { return !full || o.listener == c.listener.Name })
		s.remove(out)
		out.drop(errCrowdedOut)
	}
	if s.byHost == nil {
		s.byHost, s.on = map[origin][]stranger{}, map[string]int{}
	}
	host := origin{c.listener.Name, hostOf(c.remote)}
	s.byHost[host] = append(s.byHost[host], stranger{c, time.Now(), time.AfterFunc(loginWait, func() { c.drop(errLoginLate) })})
	s.n++
	s.on[host.listener]++
}

func (s *strangers) firstToGo(among func(origin) bool) *conn {
	var crowd []stranger
	for o, of := range s.byHost {
		if !among(o) {
			continue
		}
		if len(of) > len(crowd) || len(of) == len(crowd) && of[0].since.Before(crowd[0].since) {
			crowd = of
		}
	}
	return crowd[0].conn
}

// leave takes a connection out, if it is there.
func (s *strangers) leave(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.remove(c)
}

func (s *strangers) remove(c *conn) {
	host := origin{c.listener.Name, hostOf(c.remote)}
	of := s.byHost[host]
	i := slices.IndexFunc(of, func(o stranger) bool { return o.conn == c })
	if i < 0 {
		return
	}
	of[i].timer.Stop()
	s.n--
	s.on[host.listener]--
	if s.byHost[host] = slices.Delete(of, i, i+1); len(of) == 1 {
		delete(s.byHost, host)
	}
}
