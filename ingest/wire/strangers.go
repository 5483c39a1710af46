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
	byHost map[string][]stranger // the oldest first
	n      int
}

type stranger struct {
	conn  *conn
	since time.Time
	timer *time.Timer
}

var (
	errLoginLate  = fmt.Errorf("no login within %v", loginWait)
	errCrowdedOut = errors.New("too many connections have yet to log in")
)

// enter adds a connection to at most so many.
func (s *strangers) enter(c *conn, most int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.n >= most {
		out := s.firstToGo()
		s.remove(out)
		out.drop(errCrowdedOut)
	}
	if s.byHost == nil {
		s.byHost = map[string][]stranger{}
	}
	host := hostOf(c.remote)
	s.byHost[host] = append(s.byHost[host], stranger{c, time.Now(), time.AfterFunc(loginWait, func() { c.drop(errLoginLate) })})
	s.n++
}

func (s *strangers) firstToGo() *conn {
	var crowd []stranger
	for _, of := range s.byHost {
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
	host := hostOf(c.remote)
	of := s.byHost[host]
	i := slices.IndexFunc(of, func(o stranger) bool { return o.conn == c })
	if i < 0 {
		return
	}
	of[i].timer.Stop()
	s.n--
	if s.byHost[host] = slices.Delete(of, i, i+1); len(of) == 1 {
		delete(s.byHost, host)
	}
}
