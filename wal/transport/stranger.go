package transport

import (
	"sync"
	"time"
)

const (
	// maxStrangers bounds the connections that have yet to prove themselves.
	maxStrangers = 64
	// strangerTimeout is how long they have for it.
	strangerTimeout = 3 * time.Second
	// A stranger can make the log grow by this many lines at once, and by one
	// more in each refusalPause.
	refusalLines = 32
	refusalPause = 10 * time.Second
)

// refusals says which refusals are worth a line in the log: all of them, as long
// as there are few.
type refusals struct {
	mu   sync.Mutex
	free time.Time // when all lines of refusalLines are free again
}

func (r *refusals) tell(now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.free.Before(now) {
		r.free = now
	}
	if r.free.Sub(now) >= refusalLines*refusalPause {
		return false
	}
	r.free = r.free.Add(refusalPause)
	return true
}
