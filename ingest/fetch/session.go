package fetch

import (
	"hash/maphash"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/partition"
)

// selection is the partitions of one fetch: those of its request, or of its session.
type selection struct {
	partitions []*partitionRequest
	first      int      // the position at which a pass starts
	session    *session // locked until sessionCache.finish, or nil
	// incremental is set if the session existed before this fetch.
	incremental bool
}

func (s selection) sessionID() int32 {
	if s.session == nil {
		return 0
	}
	return s.session.id
}

// selectPartitions opens, continues or closes a session (KIP-227), as the request's session id
// and epoch ask for:
//
//	(0, 0)   a full fetch, and a session if there is room
//	(0, -1)  a full fetch without a session
//	(N, 0)   as (0, 0), after closing session N
//	(N, -1)  as (0, -1), after closing session N
//	(N, >0)  an incremental fetch, whose epoch is one above the last one's, or 1 after the largest
func (c *sessionCache) selectPartitions(req *request, msg *kmsg.FetchRequest, now time.Time) (selection, error) {
	named := partitionsOf(msg)
	key := sessionKey{owner: req.wire.Principal, id: msg.SessionID}
	epoch := msg.SessionEpoch
	if req.version < sessionVersion {
		key.id = 0
		epoch = -1
	}

	if epoch > 0 {
		s, err := c.lock(req.ctx, key, now)
		if err != nil {
			return selection{}, err
		}

		if err = s.update(msg, named); err == nil {
			err = c.resize(s, named)
		}
		if err != nil {
			c.unlock(s)
			return selection{}, err
		}
		return selection{partitions: s.order, first: s.first, session: s, incremental: true}, nil
	}

	if key.id != 0 {
		c.close(key)
	}
	if epoch < -1 {
		return selection{}, kerr.InvalidFetchSessionEpoch
	}

	selected := selection{partitions: named}
	if epoch == 0 {
		if s := c.open(ownerOf(req.wire), named, req.version >= topicIDVersion, now); s != nil {
			selected = selection{partitions: s.order, session: s}
		}
	}

	if n := len(selected.partitions); n > 1 && req.conn.orders.repeats(selected.partitions) {
		selected.first = rand.IntN(n)
	}
	return selected, nil
}

// finish records in the fetch's session what the client is sent, and unlocks the session.
func (c *sessionCache) finish(selected selection, sent *plan) {
	s := selected.session
	if s == nil {
		return
	}

	for i := range sent.results {
		res := &sent.results[i]
		res.request.hasSent = res.err == 0
		res.request.sent = res.bounds
	}

	if sent.served >= 0 && len(sent.results) > 0 {
		s.first = sent.served + 1
	}
	c.unlock(s)
}

// session remembers what a consumer fetches, so that a request lists only changes and a response
// only news.
type session struct {
	sessionKey
	openedBy sessionOwner
	byID     bool
	// locked has an element while a fetch uses the session. It guards the next two groups of fields.
	locked chan struct{}

	epoch      int32 // of the next request
	partitions map[partitionKey]*partitionRequest
	order      []*partitionRequest
	first      int // the position at which the next fetch starts

	waiter     *partition.Waiter
	subscribed bool      // whether waiter covers all partitions where they are now
	idle       bool      // whether the last plan was idle
	planned    time.Time // when that was

	// The cache's mutex guards these.
	created, used time.Time
	size          int
	closed        bool
}

// update checks the epoch of an incremental request and applies its changes.
func (s *session) update(msg *kmsg.FetchRequest, named []*partitionRequest) error {
	if msg.SessionEpoch != s.epoch {
		return kerr.InvalidFetchSessionEpoch
	}
	if byID := msg.Version >= topicIDVersion; byID != s.byID {
		return kerr.FetchSessionTopicIDError
	}

	s.epoch++
	if s.epoch <= 0 {
		s.epoch = 1
	}

	var forgotten []partitionKey
	for i := range msg.ForgottenTopics {
		t := &msg.ForgottenTopics[i]
		for _, p := range t.Partitions {
			forgotten = append(forgotten, partitionKey{topic: topicKey{name: t.Topic, id: t.TopicID}, partition: p})
		}
	}
	s.forget(forgotten)

	for _, p := range named {
		s.put(p)
	}
	return nil
}

// put adds a partition, or changes what is asked of it.
func (s *session) put(p *partitionRequest) {
	s.idle = false
	if old := s.partitions[p.partitionKey]; old != nil {
		old.offset = p.offset
		old.maxBytes = p.maxBytes
		old.leaderEpoch = p.leaderEpoch
		old.lastEpoch = p.lastEpoch
		return
	}

	p = new(*p) // The original would keep all partitions of its request alive.
	s.subscribed = false
	s.partitions[p.partitionKey] = p
	s.order = append(s.order, p)
}

// forget removes partitions.
func (s *session) forget(keys []partitionKey) {
	gone := make(map[*partitionRequest]bool, len(keys))
	for _, k := range keys {
		if p := s.partitions[k]; p != nil {
			gone[p] = true
			delete(s.partitions, k)
		}
	}

	if len(gone) == 0 {
		return
	}

	s.subscribed = false
	s.idle = false
	s.order = slices.DeleteFunc(s.order, func(p *partitionRequest) bool { return gone[p] })
	if len(s.order) < cap(s.order)/4 { // Neither a slice nor a map shrinks by itself.
		s.order = slices.Clone(s.order)
		s.partitions = make(map[partitionKey]*partitionRequest, len(s.order))
		for _, p := range s.order {
			s.partitions[p.partitionKey] = p
		}
	}
}

// subscribe returns a waiter for all partitions, which is kept for later fetches, or nil if not
// all can be subscribed to. It calls all only if the last subscription is out of date.
func (s *session) subscribe(all func(*partition.Waiter) (missing int, ok bool)) *partition.Waiter {
	if s.subscribed {
		return s.waiter
	}

	s.unsubscribe()
	s.waiter = partition.NewWaiter()
	missing, ok := all(s.waiter)

	s.subscribed = ok && missing == 0
	if !s.subscribed {
		s.unsubscribe()
	}
	return s.waiter
}

func (s *session) unsubscribe() {
	if s.waiter != nil {
		s.waiter.Close()
	}
	s.waiter = nil
	s.subscribed = false
	s.idle = false
}

func (s *session) notePlan(p *plan) {
	s.idle = p.idle()
	s.planned = time.Now()
	if p.resubscribe {
		s.subscribed = false
	}
}

// idleUntil tells whether a plan would be idle: the last one was, less than interval ago, and
// nothing has woken the waiter since. It returns when the next plan is due.
func (s *session) idleUntil(interval time.Duration) (due time.Time, idle bool) {
	due = s.planned.Add(interval)
	if !s.idle || !time.Now().Before(due) {
		return due, false
	}

	select {
	case <-s.waiter.C():
		return due, false
	default:
		return due, true
	}
}

var orderSeed = maphash.MakeSeed()

// orders remembers which partition came first in a connection's full fetches. A response is filled
// in the order of the request, which the client should rotate (KIP-74), or the last partitions
// starve. Consumers may share a connection, so each set of partitions is remembered by itself.
type orders struct {
	mu    sync.Mutex
	first map[uint64]uint64 // from the hash of a set to that of its first partition
}

// repeats tells whether the last fetch of these partitions started with the same one.
func (o *orders) repeats(partitions []*partitionRequest) bool {
	set := uint64(0)
	first := maphash.Comparable(orderSeed, partitions[0].partitionKey)
	for _, p := range partitions {
		set += maphash.Comparable(orderSeed, p.partitionKey)
	}

	o.mu.Lock()
	defer o.mu.Unlock()
	before, known := o.first[set]
	if o.first == nil || !known && len(o.first) == maxOrders {
		o.first = map[uint64]uint64{}
	}
	o.first[set] = first
	return known && before == first
}
