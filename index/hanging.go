package index

import (
	"context"
	"maps"
	"sync"
	"time"
)

// hangingObjects lets only one GET at a time try an object that does not respond. An object may have
// hundreds of wanted pieces, whose GETs would else take all connections again and again.
type hangingObjects struct {
	mu    sync.Mutex
	gates map[string]*gate
}

type gate struct {
	// trying has an element while a GET has its try, and open is closed once the object has responded.
	trying, open chan struct{}
	hung         time.Time
}

// enter waits for a GET's try, without its connection. leave must be called after the try, or after an error.
func (h *hangingObjects) enter(ctx context.Context, key string, conn *connection) (leave func(), err error) {
	h.mu.Lock()
	g := h.gates[key]
	h.mu.Unlock()

	leave = func() {}
	if g == nil {
		return leave, nil
	}

	// It counts as waiting, so that a try that hangs ends in its time.
	conn.yield()
	conn.of.waiting.Add(1)
	select {
	case g.trying <- struct{}{}:
		leave = func() { <-g.trying }
	case <-g.open:
	case <-ctx.Done():
	}
	conn.of.waiting.Add(-1)

	return leave, conn.take(ctx)
}

// hung notes that a GET of an object has brought nothing in its time. What has not hung for a while is forgotten.
func (h *hangingObjects) hung(key string, forgetAfter time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()

	now := time.Now()
	if h.gates[key] == nil {
		maps.DeleteFunc(h.gates, func(_ string, g *gate) bool { return now.Sub(g.hung) > forgetAfter })
		h.gates[key] = &gate{trying: make(chan struct{}, 1), open: make(chan struct{})}
	}
	h.gates[key].hung = now
}

// responded lets all GETs of an object go on.
func (h *hangingObjects) responded(key string) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if g := h.gates[key]; g != nil {
		close(g.open)
		delete(h.gates, key)
	}
}
