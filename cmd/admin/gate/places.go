package gate

import (
	"context"
	"sync"

	"thermocline/ingest/wire"
)

// Places bound how many requests do something at once, and give each caller only a share of that.
// So one who stalls, or sends too much, delays only himself. Any goroutine may use them.
type Places struct {
	all    chan struct{}
	share  int
	shares shares
}

// NewPlaces returns so many places, of which one caller may have share.
func NewPlaces(all, share int) *Places {
	return &Places{all: make(chan struct{}, all), share: share}
}

// Take waits for a place, and fails only when the context ends. The caller must then call release once.
func (p *Places) Take(ctx context.Context, c *Caller) (release func(), err error) {
	who := c.Principal
	if who == wire.Anonymous.Name {
		who = c.Host.String()
	}
	leave, err := p.shares.take(ctx, who, p.share)
	if err != nil {
		return nil, err
	}

	select {
	case p.all <- struct{}{}:
		return func() {
			<-p.all
			leave()
		}, nil
	case <-ctx.Done():
		leave()
		return nil, ctx.Err()
	}
}

// shares has a semaphore for each name that holds or awaits one. Its zero value is ready for use.
type shares struct {
	mu sync.Mutex
	of map[string]*share
}

type share struct {
	held     chan struct{}
	requests int
}

func (s *shares) take(ctx context.Context, name string, most int) (release func(), err error) {
	s.mu.Lock()
	if s.of == nil {
		s.of = map[string]*share{}
	}
	own := s.of[name]
	if own == nil {
		own = &share{held: make(chan struct{}, most)}
		s.of[name] = own
	}
	own.requests++
	s.mu.Unlock()

	leave := func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		own.requests--
		if own.requests == 0 {
			delete(s.of, name)
		}
	}

	select {
	case own.held <- struct{}{}:
		return func() {
			<-own.held
			leave()
		}, nil
	case <-ctx.Done():
		leave()
		return nil, ctx.Err()
	}
}
