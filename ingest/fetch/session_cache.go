package fetch

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/wire"
	"thermocline/metadata"
)

// sessionKey names a session. It does not exist for other principals, because its id can be
// guessed and its responses name topics.
type sessionKey struct {
	owner wire.Principal
	id    int32
}

// sessionCache holds the sessions of all connections. It bounds their number, and that of their
// partitions.
type sessionCache struct {
	slots int

	mu    sync.Mutex
	byKey map[sessionKey]*session
	held  holdings[*session]
}

func newSessionCache(slots int) *sessionCache {
	return &sessionCache{slots: slots, byKey: map[sessionKey]*session{}}
}

func (c *sessionCache) len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.byKey)
}

// fitsSession tells whether a session of the given size may keep these partitions. Sessions are
// bounded by their number of partitions, so they keep no name that is too long for a topic.
func fitsSession(size int, partitions []*partitionRequest) bool {
	tooLong := func(p *partitionRequest) bool { return len(p.topic.name) > metadata.TopicNameMax }
	return size <= maxPartitionsPerSession && !slices.ContainsFunc(partitions, tooLong)
}

// open returns a new, locked session, or nil if there is no room for it.
func (c *sessionCache) open(owner sessionOwner, partitions []*partitionRequest, byID bool, now time.Time) *session {
	c.mu.Lock()
	defer c.mu.Unlock()

	if len(partitions) == 0 || !fitsSession(len(partitions), partitions) {
		return nil
	}
	for len(c.byKey) >= c.slots || c.held.partitions+len(partitions) > maxSessionPartitions {
		if !c.evictLocked(now, len(partitions)) && !c.yieldLocked(owner, len(partitions)) {
			return nil
		}
	}

	s := &session{
		openedBy:   owner,
		locked:     make(chan struct{}, 1),
		byID:       byID,
		epoch:      1,
		partitions: map[partitionKey]*partitionRequest{},
		created:    now,
		used:       now,
	}
	for s.id == 0 || c.byKey[s.sessionKey] != nil {
		s.sessionKey = sessionKey{owner: wire.Principal{Name: owner[0]}, id: rand.Int32()}
	}

	for _, p := range partitions {
		s.put(p)
	}
	s.size = len(s.order)

	s.locked <- struct{}{}
	c.byKey[s.sessionKey] = s
	c.held.set(owner, s, s.size)
	return s
}

// evictLocked makes room for a session of the given size. It removes the least recently used one
// if that is idle, and else the smallest of the old ones if that is smaller. These are Kafka's
// rules without the privilege of followers, which do not fetch here.
func (c *sessionCache) evictLocked(now time.Time, size int) bool {
	var oldest, smallest *session
	for _, s := range c.byKey {
		if oldest == nil || s.used.Before(oldest.used) {
			oldest = s
		}
		if now.Sub(s.created) >= sessionIdle && (smallest == nil || s.size < smallest.size) {
			smallest = s
		}
	}

	switch {
	case oldest != nil && now.Sub(oldest.used) >= sessionIdle:
		c.removeLocked(oldest)
	case smallest != nil && smallest.size < size:
		c.removeLocked(smallest)
	default:
		return false
	}
	return true
}

// yieldLocked makes room for a session of the given size at the cost of an owner who has more.
func (c *sessionCache) yieldLocked(to sessionOwner, size int) bool {
	var loser *session
	if len(c.byKey) >= c.slots {
		loser, _ = c.held.yieldSession(to)
	} else {
		loser, _ = c.held.yieldPartitions(to, size)
	}

	if loser != nil {
		c.removeLocked(loser)
	}
	return loser != nil
}

func (c *sessionCache) removeLocked(s *session) {
	delete(c.byKey, s.sessionKey)
	c.held.remove(s.openedBy, s)
	s.closed = true

	select {
	case s.locked <- struct{}{}:
		s.unsubscribe()
		<-s.locked
	default: // The fetch that uses it unsubscribes in unlock.
	}
}

// lock finds a session and reserves it for one fetch.
func (c *sessionCache) lock(ctx context.Context, key sessionKey, now time.Time) (*session, error) {
	c.mu.Lock()
	s := c.byKey[key]
	if s != nil {
		s.used = now
	}
	c.mu.Unlock()

	if s == nil {
		return nil, kerr.FetchSessionIDNotFound
	}

	select {
	case s.locked <- struct{}{}:
	default:
		// Mostly the last fetch has lost its connection and is about to notice. A client that
		// is refused starts a new session.
		ctx, cancel := context.WithTimeout(ctx, sessionLockWait)
		defer cancel()
		select {
		case s.locked <- struct{}{}:
		case <-ctx.Done():
			return nil, kerr.InvalidFetchSessionEpoch
		}
	}

	c.mu.Lock()
	closed := s.closed
	c.mu.Unlock()
	if closed {
		c.unlock(s)
		return nil, kerr.FetchSessionIDNotFound
	}
	return s, nil
}

func (c *sessionCache) unlock(s *session) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.closed {
		s.unsubscribe()
	}
	<-s.locked
}

// resize accounts for a session's partitions after an update. A session that has outgrown a bound
// ends, and its client starts again with a full fetch, as after an eviction.
func (c *sessionCache) resize(s *session, added []*partitionRequest) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	if s.closed {
		return nil
	}
	if s.size != len(s.order) {
		s.size = len(s.order)
		c.held.set(s.openedBy, s, s.size)
	}

	if c.held.partitions > maxSessionPartitions || !fitsSession(s.size, added) {
		c.removeLocked(s)
		return kerr.FetchSessionIDNotFound
	}
	return nil
}

// close removes a session, if it exists.
func (c *sessionCache) close(key sessionKey) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.byKey[key]; s != nil {
		c.removeLocked(s)
	}
}

func (c *sessionCache) closeAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.byKey {
		c.removeLocked(s)
	}
}
