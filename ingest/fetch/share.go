package fetch

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/acl"
	"thermocline/ingest/internal/backend"
	"thermocline/ingest/internal/kafkaerr"
	"thermocline/ingest/partition"
	"thermocline/ingest/partition/delivery"
	"thermocline/ingest/wire"
	"thermocline/metadata/settings"
)

// ShareOptions are what share groups need beside a Handler's options.
type ShareOptions struct {
	// Enabled tells whether all brokers know share groups.
	Enabled     func() bool
	Settings    func(group string) settings.Share
	MaxSessions func() int
	// FindGroup returns nil if the group's coordinator knows it. State that began without that
	// could be neither listed nor deleted.
	FindGroup func(ctx context.Context, group string) error
	// IsAdded tells whether a partition was added to a topic that the group was already reading. It
	// may be nil.
	IsAdded func(ctx context.Context, group string, key partition.Key) (bool, error)
	// ClaimLastAttempt returns false while the member has another record for its last delivery, from
	// any broker. A claim lasts for lockMillis, so 0 ends it. It may be nil.
	ClaimLastAttempt func(ctx context.Context, attempt LastAttempt, lockMillis int64) bool
	// OffsetForTime returns the first offset below upTo with that timestamp or a later one, or -1.
	OffsetForTime func(ctx context.Context, t *backend.Target, timestamp, upTo int64) (int64, error)
}

// Shares serves ShareFetch and ShareAcknowledge (KIP-932), within the memory of a Handler.
type Shares struct {
	h          *Handler
	o          ShareOptions
	began      time.Time
	sessions   shareSessions
	partitions sharePartitions
	givenUp    givenUpCounts
	// These limit the lines about records that were given up, and about sessions without room.
	exhaustedLog, sessionLog failureLog

	acquired, expired, exhausted atomic.Int64
	acknowledged                 [delivery.Renew + 1]atomic.Int64
}

// NewShares returns the handler of share consumers.
func NewShares(h *Handler, o ShareOptions) *Shares {
	return &Shares{
		h:          h,
		o:          o,
		began:      time.Now(),
		sessions:   shareSessions{byMember: map[shareMember]*shareSession{}},
		partitions: sharePartitions{byGroup: map[string]map[sharePlace]*sharePartition{}},
		givenUp:    givenUpCounts{counts: map[groupPartition]ShareReport{}},
	}
}

// Close stops the timers of locks. The wire server must have been closed before.
func (s *Shares) Close() { s.partitions.closeAll() }

// ShareStats are the counters of share consumers. All but Sessions count records.
type ShareStats struct {
	Sessions                              int
	Acquired                              int64
	Accepted, Released, Rejected, Renewed int64
	// Expired lost their locks, and Exhausted were archived at the delivery limit.
	Expired, Exhausted int64
}

// Stats returns a snapshot of the counters.
func (s *Shares) Stats() ShareStats {
	of := func(t delivery.Type) int64 { return s.acknowledged[t].Load() }
	return ShareStats{
		Sessions:  s.sessions.len(),
		Acquired:  s.acquired.Load(),
		Expired:   s.expired.Load(),
		Exhausted: s.exhausted.Load(),
		Accepted:  of(delivery.Accept),
		Released:  of(delivery.Release),
		Rejected:  of(delivery.Reject),
		Renewed:   of(delivery.Renew),
	}
}

// count adds the outcomes of the partition's records to the broker's counters.
func (p *sharePartition) count(c delivery.Counts) {
	s := p.shares
	for t, n := range c.ByType {
		s.acknowledged[t].Add(n)
	}
	s.expired.Add(c.Expired)
	s.exhausted.Add(c.Exhausted)
	p.logExhausted(c)

	if c.Exhausted > 0 {
		s.givenUp.add(groupPartition{group: p.group, key: p.place.key}, c, s.h.o.Now())
	}
}

// now is the clock of locks, which no change of the wall clock moves.
func (s *Shares) now() int64 { return time.Since(s.began).Milliseconds() }

// shareRequest is what both requests have in common.
type shareRequest struct {
	*Shares
	shareMember
	wire     *wire.Request
	settings settings.Share
	session  *shareSession // nil if the request has none
	response shareResponse
	// writes gets the outcome of each of the request's unanswered writes.
	writes     chan shareWritten
	unanswered map[*sharePartitionResponse]bool
}

// begin checks who is asking.
func (s *Shares) begin(r *wire.Request, group, member *string) (*shareRequest, error) {
	req := &shareRequest{Shares: s, wire: r}
	if !s.o.Enabled() {
		return req, kafkaerr.New(kerr.UnsupportedVersion, "share groups begin when every broker knows them: finish the upgrade first")
	}

	if group == nil || *group == "" || len(*group) > partition.MaxShareGroupName {
		return req, invalidShareRequest("expected a group id of 1 to %d bytes", partition.MaxShareGroupName)
	}
	if k := r.Denied(acl.Read, acl.Group(*group)); k != nil {
		return req, k
	}

	if member == nil || *member == "" || len(*member) > maxShareMemberID {
		return req, invalidShareRequest("expected a member id of 1 to %d bytes", maxShareMemberID)
	}

	req.shareMember = shareMember{group: *group, member: *member}
	req.settings = s.o.Settings(*group)
	return req, nil
}

func invalidShareRequest(format string, args ...any) error {
	return kafkaerr.New(kerr.InvalidRequest, fmt.Sprintf(format, args...))
}

func (r *shareRequest) limits() delivery.Limits {
	return delivery.Limits{LockMillis: r.settings.RecordLockDuration, Deliveries: r.settings.DeliveryCountLimit, Window: r.settings.MaxRecordLocks}
}

// locate finds a partition that the client may read and this broker leads.
func (r *shareRequest) locate(key partition.Key) (backend.Target, error) {
	partitions := r.h.o.Partitions
	topic, err := partitions.TopicFor(r.wire, acl.Read, "", key.Topic, true)
	if err != nil {
		return backend.Target{}, err
	}
	return partitions.LocateLeader(topic, key.Partition)
}

// endSession releases what the member has acquired.
func (s *Shares) endSession(who shareMember) {
	for _, p := range s.partitions.of(who.group) {
		p.leave(who.member)
	}
}
