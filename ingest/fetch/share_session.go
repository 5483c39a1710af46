package fetch

import (
	"context"
	"errors"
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
	member shareMember
	owner  sessionOwner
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
	mu       sync.Mutex
	byMember map[shareMember]*shareSession
	held     holdings[*shareSession]
}

func (t *shareSessions) len() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.byMember)
}

// openSession replaces the member's session by an empty one. Records that it acquired over another
// connection are released, since it may never have got them.
func (r *shareRequest) openSession() (*shareSession, error) {
	shares := r.Shares
	s := &shareSession{member: r.shareMember, owner: ownerOf(r.wire), conn: r.wire.Context(), epoch: 1, has: map[partition.Key]bool{}}
	old, loser, err := r.sessions.add(s, r.o.MaxSessions(), func() { shares.closeSession(s) })

	if old != nil && old.conn != s.conn {
		r.endSession(s.member)
	}
	if loser != nil {
		r.endYielded(loser)
	}
	return s, r.logNoRoom(err)
}

// updateSession adds and forgets partitions, and returns all that the session has then.
func (r *shareRequest) updateSession(s *shareSession, add, forget []partition.Key) ([]partition.Key, error) {
	keys, losers, err := r.sessions.update(s, add, forget)
	for _, loser := range losers {
		r.endYielded(loser)
	}
	return keys, r.logNoRoom(err)
}

// endYielded releases the records of a session that had to make room.
func (s *Shares) endYielded(loser *shareSession) {
	s.endSession(loser.member)
	if _, ok := s.sessionLog.admit("ended "+loser.owner[0], s.h.o.Now()); ok {
		s.h.o.Logger.Warn("a share session was ended to make room for a client that has fewer; see group.share.max.share.sessions",
			"principal", loser.owner[0], "remote", loser.owner[2], "group", loser.member.group)
	}
}

// logNoRoom tells the operator of a client that is refused a session. It returns its argument.
func (r *shareRequest) logNoRoom(err error) error {
	if !errors.Is(err, kerr.ShareSessionLimitReached) {
		return err
	}

	if _, ok := r.sessionLog.admit("refused "+r.wire.Principal.Name, r.h.o.Now()); ok {
		r.h.o.Logger.Warn("a share session is refused", "principal", r.wire.Principal.Name, "remote", r.wire.Remote(), "group", r.group, "error", err)
	}
	return err
}

// add enters a session in place of its member's old one, or if the table is full in place of one
// whose owner has more. closed is called when the session's connection ends.
func (t *shareSessions) add(s *shareSession, most int, closed func()) (old, loser *shareSession, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	old = t.byMember[s.member]
	if old == nil && len(t.byMember) >= most {
		loser, _ = t.held.yieldSession(s.owner)
		if loser == nil {
			return nil, nil, kafkaerr.New(kerr.ShareSessionLimitReached, fmt.Sprintf("the broker has %d share sessions: raise group.share.max.share.sessions", most))
		}
	}
	t.removeLocked(old)
	t.removeLocked(loser)

	t.byMember[s.member] = s
	t.held.set(s.owner, s, 0)
	s.stop = context.AfterFunc(s.conn, closed)
	return old, loser, nil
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

// update adds and forgets partitions. It returns all that the session has then, and the sessions
// that it has removed to make room.
func (t *shareSessions) update(s *shareSession, add, forget []partition.Key) (keys []partition.Key, losers []*shareSession, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.closed.Load() {
		return nil, nil, kerr.ShareSessionNotFound
	}

	before := len(s.list)
	for _, key := range add {
		if !s.has[key] && len(s.list) <= maxPartitionsPerSession {
			s.has[key], s.list = true, append(s.list, key)
		}
	}

	if growth := len(s.list) - before; growth > 0 {
		losers, err = t.makeRoomLocked(s, growth)
	}
	if err != nil {
		s.keepFirst(before)
		return nil, losers, err
	}

	for _, key := range forget {
		delete(s.has, key)
	}
	if len(s.list) > len(s.has) {
		s.list = slices.DeleteFunc(slices.Clone(s.list), func(key partition.Key) bool { return !s.has[key] })
		s.keepFirst(len(s.list))
	}

	if len(s.list) != before {
		t.held.set(s.owner, s, len(s.list))
	}
	return s.list, losers, nil
}

// keepFirst cuts the session down to n partitions. It copies them, since neither a slice nor a map
// shrinks by itself.
func (s *shareSession) keepFirst(n int) {
	s.list = slices.Clone(s.list[:n])
	s.has = make(map[partition.Key]bool, n)
	for _, key := range s.list {
		s.has[key] = true
	}
}

// makeRoomLocked removes sessions of owners who have more, until the partitions fit that a session
// has just got.
func (t *shareSessions) makeRoomLocked(s *shareSession, growth int) (losers []*shareSession, err error) {
	fits := len(s.list) <= maxPartitionsPerSession
	for fits && t.held.partitions+growth > maxSessionPartitions {
		var loser *shareSession
		if loser, fits = t.held.yieldPartitions(s.owner, growth); fits {
			t.removeLocked(loser)
			losers = append(losers, loser)
		}
	}

	if !fits {
		err = kafkaerr.New(kerr.ShareSessionLimitReached, fmt.Sprintf(
			"a share session may have %d partitions, and all of a broker %d", maxPartitionsPerSession, maxSessionPartitions))
	}
	return losers, err
}

// removeLocked takes a session out of the table, and returns false if it was not there.
func (t *shareSessions) removeLocked(s *shareSession) bool {
	if s == nil || t.byMember[s.member] != s {
		return false
	}
	s.stop()
	s.closed.Store(true)
	delete(t.byMember, s.member)
	t.held.remove(s.owner, s)
	return true
}

// closeSession ends a session and releases its member's records, unless it has been replaced.
func (s *Shares) closeSession(session *shareSession) {
	s.sessions.mu.Lock()
	removed := s.sessions.removeLocked(session)
	s.sessions.mu.Unlock()
	if removed {
		s.endSession(session.member)
	}
}
