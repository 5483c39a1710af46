package fetch

import (
	"context"
	"sync"
	"time"
)

// responseMemory bounds the records that responses hold until they have been sent. A response
// gets at most a quarter of what is free, but always its first batch, so consumers that do not
// read leave room for the others. When a batch finds no room, the connection whose response is
// oldest is closed, if that is older than slowConsumer.
type responseMemory struct {
	total int64

	mu      sync.Mutex
	used    int64
	sending map[sender]time.Time // the responses that are being sent, and since when
	freed   chan struct{}        // closed when bytes come back; nil while nobody waits
}

// sender is a response that is being sent. Cut closes its connection.
type sender interface{ Cut() }

func newResponseMemory(total int64) *responseMemory {
	return &responseMemory{total: total, sending: map[sender]time.Time{}}
}

// try takes up to want bytes, or none if there is no room for least. They are returned with give.
func (m *responseMemory) try(want, least int64) int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.takeLocked(want, least)
}

func (m *responseMemory) takeLocked(want, least int64) int64 {
	free := m.total - m.used
	n := min(want, max(free/4, min(least, m.total)))
	if n > free {
		m.cutLocked()
		return 0
	}
	m.used += n
	return n
}

// take is try that waits for room.
func (m *responseMemory) take(ctx context.Context, want, least int64) (int64, error) {
	for want > 0 {
		m.mu.Lock()
		n := m.takeLocked(want, least)
		if n == 0 && m.freed == nil {
			m.freed = make(chan struct{})
		}
		freed := m.freed
		m.mu.Unlock()

		if n > 0 {
			return n, nil
		}

		again := time.NewTimer(time.Second) // A consumer may have become slow by then.
		select {
		case <-freed:
		case <-again.C:
		case <-ctx.Done():
			again.Stop()
			return 0, ctx.Err()
		}
		again.Stop()
	}
	return 0, nil
}

// tryExactly takes exactly n bytes, if they are free.
func (m *responseMemory) tryExactly(n int64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.used+n > m.total {
		return false
	}
	m.used += n
	return true
}

// force takes n bytes that are in use already, whether they are free or not.
func (m *responseMemory) force(n int64) {
	m.mu.Lock()
	m.used += n
	m.mu.Unlock()
}

func (m *responseMemory) give(n int64) {
	m.mu.Lock()
	m.used -= n
	if m.freed != nil && n > 0 {
		close(m.freed)
		m.freed = nil
	}
	m.mu.Unlock()
}

func (m *responseMemory) startSending(s sender) {
	m.mu.Lock()
	m.sending[s] = time.Now()
	m.mu.Unlock()
}

func (m *responseMemory) stopSending(s sender) {
	m.mu.Lock()
	delete(m.sending, s)
	m.mu.Unlock()
}

// cutLocked closes the connection of the slowest consumer, if it is slow.
func (m *responseMemory) cutLocked() {
	var slowest sender
	since := time.Now().Add(-slowConsumer)
	for s, at := range m.sending {
		if at.Before(since) {
			slowest, since = s, at
		}
	}
	if slowest != nil {
		delete(m.sending, slowest)
		slowest.Cut()
	}
}

func (m *responseMemory) idle() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.used == 0 && len(m.sending) == 0
}
