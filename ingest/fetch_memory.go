package ingest

import (
	"context"
	"sync"
	"time"
)

// answerMemory bounds the bytes that answers to fetches hold, until the last of
// them has left. An answer has at most a quarter of what is free, but always its
// first batch: consumers that do not read leave room for the others, whose answers
// are smaller then. When a batch finds no room, the connection is closed whose
// answer has been on its way for longest, if that is longer than slowReader.
type answerMemory struct {
	total int64

	mu      sync.Mutex
	used    int64
	leaving map[sent]time.Time // answers on their way, and since when
	freed   chan struct{}      // closed when bytes come back; nil while nobody waits
}

// sent is an answer on its way; Cut closes its connection.
type sent interface{ Cut() }

func newAnswerMemory(total int64) *answerMemory {
	return &answerMemory{total: total, leaving: map[sent]time.Time{}}
}

// try takes up to want bytes; 0 if there is no room for least. What was taken is
// given back with give.
func (m *answerMemory) try(want, least int64) int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.takeLocked(want, least)
}

func (m *answerMemory) takeLocked(want, least int64) int64 {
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
func (m *answerMemory) take(ctx context.Context, want, least int64) (int64, error) {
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
		again := time.NewTimer(time.Second) // somebody may have become slow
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

// more takes exactly n bytes, if they are free.
func (m *answerMemory) more(n int64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.used+n > m.total {
		return false
	}
	m.used += n
	return true
}

// owe takes n bytes that are held already, free or not.
func (m *answerMemory) owe(n int64) {
	m.mu.Lock()
	m.used += n
	m.mu.Unlock()
}

func (m *answerMemory) give(n int64) {
	m.mu.Lock()
	m.used -= n
	if m.freed != nil && n > 0 {
		close(m.freed)
		m.freed = nil
	}
	m.mu.Unlock()
}

// leaves notes that an answer is on its way; gone, that it has left.
func (m *answerMemory) leaves(a sent) {
	m.mu.Lock()
	m.leaving[a] = time.Now()
	m.mu.Unlock()
}

func (m *answerMemory) gone(a sent) {
	m.mu.Lock()
	delete(m.leaving, a)
	m.mu.Unlock()
}

// cutLocked closes the connection of the slowest reader, if it is slow.
func (m *answerMemory) cutLocked() {
	var slowest sent
	since := time.Now().Add(-slowReader)
	for a, at := range m.leaving {
		if at.Before(since) {
			slowest, since = a, at
		}
	}
	if slowest != nil {
		delete(m.leaving, slowest)
		slowest.Cut()
	}
}
