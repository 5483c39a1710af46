package index

import (
	"math"
	"slices"
	"time"

	"thermocline/tiering/format"
)

const (
	// unknownTime is before every timestamp.
	unknownTime = math.MinInt64
	// absentKept is how long a partition that a consumer no longer fetches is remembered.
	absentKept = time.Minute
	// replayOver is how long after its last fetch a replay counts as given up.
	replayOver = 10 * time.Second
	// restCounted is the most that the time between two fetches adds to consumer.held.
	restCounted = patience / 4
	// absentDistrust is how long absent partitions hold nothing back, after one has done so in vain.
	absentDistrust = 10 * patience
	// retryExcuse is how long a partition holds nothing back after the last of many tries. After a longer pause it is absent.
	retryExcuse = 5 * time.Second
	// retryFetches is how many fetches belong to one try: that which goes back, and those by which the client reads ahead.
	retryFetches = 3
	// jumpTurns is by how many of its turns a partition may jump ahead and keep its read-ahead. The
	// members of a share group read in between each other.
	jumpTurns = 64
)

// consumer is what a Fetcher remembers between the fetches of one consumer. One fetch at a time has it.
//
// Turns are given in rounds. A round ends when each partition has had its turn, but for those that are late or held back.
type consumer struct {
	members map[memberKey]*member
	round   uint64
	fetches uint64
	listing relisting
	// began is when its current replay did. settling is set while it waits for more partitions, which may be the slowest.
	began    time.Time
	settling bool
	// finished is signalled by pending reads.
	finished chan struct{}

	// Java's consumer leaves a partition out of its fetches while it has records of it in its buffer. So
	// for a moment such a partition still holds back the others, or they would run away meanwhile.
	absent        []*member
	trustAbsentAt time.Time
	// held is the clock of absences. It runs only while a partition is held back, and hardly while the consumer rests:
	// librdkafka makes no fetch for seconds while its queue is full, and then brings its partitions back one after the other.
	held      time.Duration
	fetchedAt time.Time
	// together tells that a fetch has had several partitions. Who asks for each alone waits for no others after its first second.
	together bool
}

// memberKey has either the partition's key, or its place in a shard.
type memberKey struct {
	key   format.Key
	shard uint32
	ref   format.PartitionRef
}

func (r *FetchRead) memberKey() memberKey {
	if r.Key != (format.Key{}) {
		return memberKey{key: r.Key}
	}
	return memberKey{shard: r.Partition.Manifest.Shard, ref: r.Partition.Ref}
}

// member is one partition of a consumer.
type member struct {
	stream
	seen lastFetch
	// company is the same for partitions that have been in a fetch together. Several consumers may share a connection.
	company uint64
	// drift is its MaxDrift in milliseconds. more tells that the store has records at next.
	drift int64
	more  bool

	// Its last turn was in this round, and had so many bytes from the offset began up to next.
	round       uint64
	bytes       int
	began, next int64
	density     density

	// time is the timestamp of the batch at next, or of the one before while that is not known.
	time int64
	// timeless tells that its batches have no timestamp that can be believed.
	timeless bool
	// estimate stands in for an unknown time when partitions are put in order.
	estimate int64
	// head is its next piece, as that was last seen.
	head pieceSeen
	// heldSince is set while it is too far ahead for a turn.
	heldSince time.Time
	retry     retry

	// waitingSince is set while its records do not come, and failure while they cannot be read.
	pending      *pendingRead
	waitingSince time.Time
	failure      error
	retryAt      time.Time
}

// lastFetch is the last fetch that has named a partition.
type lastFetch struct {
	number uint64
	at     time.Time
	// held is what consumer.held showed then. A retry leaves it as it is, or a
	// partition that is tried alone again and again would hold the others back for ever.
	held time.Duration
}

// pieceSeen is where a piece lies, and its size.
type pieceSeen struct {
	key      string
	position uint32
	bytes    int64
}

// retry is what is known of a partition for which the consumer asks again. An application that cannot
// process a record seeks back to it, perhaps for ever, while its client fetches ahead in between.
type retry struct {
	// It has gone back to from, and had been sent the offsets below to.
	from, to int64
	// repeated tells that the current fetch goes back that far once more.
	repeated bool
	// fetchesLeft counts down the fetches of the current try.
	fetchesLeft int
	// excusedUntil is set once others have waited long for it.
	excusedUntil time.Time
	// afterSparse tells that its last turn has ended with a batch that has fewer records than offsets.
	afterSparse bool
}

func newConsumer(now time.Time) *consumer {
	return &consumer{began: now, members: map[memberKey]*member{}, round: 1, finished: make(chan struct{}, 1)}
}

// enter returns the members that a fetch names. One that it names again is nil there.
func (c *consumer) enter(reads []FetchRead, now time.Time) []*member {
	c.together = c.together || len(reads) > 1
	if c.together && !c.replays(now) && !c.continues(reads) {
		c.began = now
	}

	c.fetches++
	members := make([]*member, len(reads))

	for i := range reads {
		key := reads[i].memberKey()
		m := c.members[key]
		if m == nil {
			m = &member{began: -1, next: -1, company: c.fetches}
			c.members[key] = m
		}

		if m.seen.number != c.fetches {
			m.seen.number, m.seen.at = c.fetches, now
			m.enter(&reads[i], now)
			members[i] = m
		}
	}

	held := heldFor(members, now)
	c.advanceHeld(members, held > 0, now)
	c.findAbsent(c.unite(members), held > 0, now)
	excuseRetries(members, held >= patience, now)
	return members
}

// advanceHeld moves the clock of absences, and ends the absence of the partitions in a fetch.
func (c *consumer) advanceHeld(members []*member, anyHeld bool, now time.Time) {
	if anyHeld {
		c.held += min(now.Sub(c.fetchedAt), restCounted)
	}
	c.fetchedAt = now

	for _, m := range members {
		if m != nil && m.retry.fetchesLeft == 0 {
			m.seen.held = c.held
		}
	}
}

// unite makes one company, the oldest, of those that meet in a fetch, and returns that.
func (c *consumer) unite(members []*member) uint64 {
	company := c.fetches
	for _, m := range members {
		if m != nil {
			company = min(company, m.company)
		}
	}

	joining := map[uint64]bool{}
	for _, m := range members {
		if m != nil && m.company != company {
			joining[m.company] = true
		}
	}
	if len(joining) == 0 {
		return company
	}

	for _, m := range c.members { // also those that this fetch leaves out
		if joining[m.company] {
			m.company = company
		}
	}
	return company
}

// replays tells whether a partition with a drift is under way.
func (c *consumer) replays(now time.Time) bool {
	for _, m := range c.members {
		if m.drift > 0 && m.more && now.Sub(m.seen.at) <= replayOver {
			return true
		}
	}
	return false
}

// continues tells whether a fetch takes up a partition with a drift where it stands, after however long a pause.
// Else a consumer that polls rarely would begin anew with each fetch, and only ever wait for more partitions.
func (c *consumer) continues(reads []FetchRead) bool {
	for i := range reads {
		if m := c.members[reads[i].memberKey()]; m != nil && m.drift > 0 && m.more && m.next == reads[i].Offset {
			return true
		}
	}
	return false
}

// heldFor returns the longest time for which a partition has been too far ahead for a turn.
func heldFor(members []*member, now time.Time) (longest time.Duration) {
	for _, m := range members {
		if m != nil && !m.heldSince.IsZero() {
			longest = max(longest, now.Sub(m.heldSince))
		}
	}
	return longest
}

// excuseRetries finds the partitions that go back again while another has been held back for long. A consumer
// that begins the whole replay again has none, since it goes back in those too.
func excuseRetries(members []*member, heldLong bool, now time.Time) {
	for _, m := range members {
		if m != nil && m.retry.repeated && (heldLong || now.Before(m.retry.excusedUntil)) {
			m.retry.excusedUntil = now.Add(retryExcuse)
		}
	}
}

// findAbsent lists the partitions that have just left the fetch. One that stays away for long is paused or belongs
// to another consumer. If others are held back then, the application may be waiting for those, and will pause more.
func (c *consumer) findAbsent(company uint64, othersHeld bool, now time.Time) {
	stayedAway := func(m *member) bool { return m.seen.number != c.fetches && c.held-m.seen.held >= patience }
	if othersHeld && slices.ContainsFunc(c.absent, stayedAway) {
		c.trustAbsentAt = now.Add(absentDistrust)
	}

	c.absent = nil
	for key, m := range c.members {
		switch {
		case m.seen.number == c.fetches:
		case now.Sub(m.seen.at) > absentKept:
			delete(c.members, key)
		case m.company == company && m.more && m.drift > 0 && !stayedAway(m) && m.seen.at.After(c.trustAbsentAt):
			c.absent = append(c.absent, m)
		}
	}
}

// slowest returns the earliest time at which a partition with a drift stands.
func (c *consumer) slowest(present []*member, now time.Time) int64 {
	if c.settling {
		return unknownTime
	}

	slowest := int64(math.MaxInt64)
	for _, members := range [][]*member{present, c.absent} {
		for _, m := range members {
			if m != nil && m.holdsOthers(now) {
				slowest = min(slowest, m.time)
			}
		}
	}
	return slowest
}

// enter takes a fetch's wishes, and the news of a pending read.
func (m *member) enter(req *FetchRead, now time.Time) {
	m.drift = req.MaxDrift.Milliseconds()
	m.more = true

	m.retry.follow(req.Offset, m.next)
	if req.Offset != m.next {
		m.moveTo(req.Offset)
	}

	if m.pending == nil || m.pending.serves(req) {
		return
	}
	if closed(m.pending.done) && m.pending.err == nil { // The store was not late, however long ago that wait began.
		m.recover()
	}
	m.pending = nil
}

// follow takes the offset of a fetch, and that at which the last turn has ended.
func (r *retry) follow(offset, next int64) {
	r.repeated = offset < next && r.to > 0 && offset <= r.from
	r.fetchesLeft = max(r.fetchesLeft-1, 0)
	if r.repeated {
		r.fetchesLeft = retryFetches
	}

	switch {
	case offset >= next:
	case offset == r.from:
		r.to = max(r.to, next)
	default:
		r.from, r.to = offset, next
	}
}

// moveTo follows a consumer that does not go on where its last turn has ended.
func (m *member) moveTo(offset int64) {
	if offset < m.began || offset-m.next > jumpTurns*(m.next-m.began) {
		m.recent = fading{}
	}

	m.began, m.next = offset, offset
	m.time, m.estimate, m.timeless = unknownTime, unknownTime, false
	m.heldSince, m.failure = time.Time{}, nil
}

// asksForRest tells that the consumer comes back for the last offsets of a compacted batch. sarama and
// KafkaJS go on behind the last record, not behind the batch. Sent that batch alone again, they would
// advance by one offset a fetch.
func (m *member) asksForRest() bool {
	return m.retry.afterSparse && m.retry.from == m.next && m.retry.to > m.next
}

// late tells that the others do not wait for it any more.
func (m *member) late(now time.Time) bool {
	return m.failure != nil || !m.waitingSince.IsZero() && now.Sub(m.waitingSince) >= patience
}

func (m *member) holdsOthers(now time.Time) bool {
	return m.drift > 0 && !m.timeless && !m.late(now) && !now.Before(m.retry.excusedUntil)
}

// horizon is the latest timestamp with which a batch of it may be sent.
func (m *member) horizon(slowest int64) int64 {
	if m.drift <= 0 || slowest > math.MaxInt64-m.drift {
		return math.MaxInt64
	}
	return slowest + m.drift
}

// age puts the partitions in order whose turn it is.
func (m *member) age() int64 {
	if m.time == unknownTime {
		return m.estimate
	}
	return m.time
}

func (m *member) noteHead(x *piece) {
	m.head = pieceSeen{key: x.key, position: x.Position, bytes: int64(x.Length)}
}

// settle notes how a pending read has ended. Its records wait for the partition's turn.
func (m *member) settle(now time.Time) {
	if m.pending.err == nil {
		m.recover()
		return
	}

	m.fail(m.pending.err, now)
	m.pending = nil
}

// fail notes why its records cannot be read.
func (m *member) fail(err error, now time.Time) {
	m.failure, m.retryAt = err, now.Add(failureKept)
	m.resume = place{}
}

// recover notes that its records have come.
func (m *member) recover() { m.waitingSince, m.failure = time.Time{}, nil }
