package fetch

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/internal/kafkaerr"
	"thermocline/ingest/partition"
)

// The epochs that open and close a share session.
const (
	openEpoch  = 0
	closeEpoch = -1
)

type shareMember struct{ group, member string }

// shareSession remembers which partitions a member fetches from this broker. It ends with the
// connection that opened it.
type shareSession struct {
	conn   context.Context
	stop   func() bool
	closed atomic.Bool
	// fetching is set while a request fetches. Another one at the same time only acknowledges, so
	// that the bound on the sessions' partitions holds for their fetches too.
	fetching atomic.Bool
	// lastAttempt is the record that was claimed for the member in this session, if any.
	lastAttempt atomic.Pointer[LastAttempt]

	// The table's lock guards the rest. The list is replaced or appended to, so a fetch may keep it.
	epoch int32
	list  []partition.Key
	has   map[partition.Key]bool
}

// shareSessions is the table of a broker's share sessions.
type shareSessions struct {
	mu         sync.Mutex
	byMember   map[shareMember]*shareSession
	partitions int
}

func (t *shareSessions) len() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.byMember)
}

// openSession replaces the member's session by an empty one. Records that it acquired over another
// connection are released, since it may never have got them.
func (r *shareRequest) openSession() (*shareSession, error) {
	t, shares, who := &r.sessions, r.Shares, r.shareMember
	s := &shareSession{conn: r.wire.Context(), epoch: 1, has: map[partition.Key]bool{}}
	most := r.o.MaxSessions()
	t.mu.Lock()
	old := t.byMember[who]
	if old == nil && len(t.byMember) >= most {
		t.mu.Unlock()
		return nil, kafkaerr.New(kerr.ShareSessionLimitReached, fmt.Sprintf("the broker has %d share sessions: raise group.share.max.share.sessions", most))
	}
	t.removeLocked(who, old)
	t.byMember[who] = s
	s.stop = context.AfterFunc(s.conn, func() { shares.closeSession(who, s) })
	t.mu.Unlock()
	if old != nil && old.conn != s.conn {
		r.endSession(who)
	}
	return s, nil
}

// resume returns the member's session, and checks and advances its epoch.
func (t *shareSessions) resume(who shareMember, epoch int32) (*shareSession, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.byMember[who]
	switch {
	case epoch == openEpoch:
		return nil, kerr.InvalidShareSessionEpoch
	case s == nil:
		return nil, kerr.ShareSessionNotFound
	case epoch == closeEpoch:
		return s, nil
	case epoch != s.epoch:
		return nil, kafkaerr.New(kerr.InvalidShareSessionEpoch, fmt.Sprintf("expected the share session epoch %d, found %d", s.epoch, epoch))
	}
	s.epoch = s.epoch%math.MaxInt32 + 1
	return s, nil
}

// update adds and forgets partitions, and returns all that the session has then.
func (t *shareSessions) update(s *shareSession, add, forget []partition.Key) ([]partition.Key, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.closed.Load() {
		return nil, kerr.ShareSessionNotFound
	}
	for _, key := range add {
		if s.has[key] {
			continue
		}
		if len(s.list) >= maxPartitionsPerSession || t.partitions >= maxSessionPartitions {
			return nil, kafkaerr.New(kerr.ShareSessionLimitReached, fmt.Sprintf(
				"a share session may have %d partitions, and all of a broker %d", maxPartitionsPerSession, maxSessionPartitions))
		}
		s.has[key], s.list = true, append(s.list, key)
		t.partitions++
	}
	for _, key := range forget {
		delete(s.has, key)
	}
	if gone := len(s.list) - len(s.has); gone > 0 {
		s.list = slices.DeleteFunc(slices.Clone(s.list), func(key partition.Key) bool { return !s.has[key] })
		t.partitions -= gone
	}
	return s.list, nil
}

// removeLocked takes a session out of the table, and returns false if it was not there.
func (t *shareSessions) removeLocked(who shareMember, s *shareSession) bool {
	if s == nil || t.byMember[who] != s {
		return false
	}
	s.stop()
	s.closed.Store(true)
	delete(t.byMember, who)
	t.partitions -= len(s.list)
	return true
}

// closeSession ends a session and releases its member's records, unless it has been replaced.
func (s *Shares) closeSession(who shareMember, session *shareSession) {
	s.sessions.mu.Lock()
	removed := s.sessions.removeLocked(who, session)
	s.sessions.mu.Unlock()
	if removed {
		s.endSession(who)
	}
}
