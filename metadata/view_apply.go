package metadata

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"time"
)

// smallRows are the rows that a Cluster is made of.
type smallRows struct {
	info       ClusterInfo
	controller BrokerID
	fence      int64
	office     LeaseID
	brokers    map[BrokerID]*Broker
	live       map[BrokerID]live
	readers    map[BrokerID]*Broker
	departed   []Departure
	shards     map[ShardID]*Shard
	hints      map[ShardID]LeaderHint
	// heard has the hints of NoteLeaders.
	heard map[ShardID]LeaderHint
	// coordinators are the shards of the slots.
	coordinators []ShardID
	balancing    Balancing
	// doubt holds brokers whose lease has lapsed while the store was not, or
	// not long enough, healthy: they still count as alive.
	doubt map[BrokerID]struct{}
	// lapsed holds those whose lease has lapsed since the store last granted this view one.
	lapsed map[BrokerID]struct{}
}

func newSmallRows() smallRows {
	return smallRows{
		controller: NoBroker, brokers: map[BrokerID]*Broker{}, live: map[BrokerID]live{}, readers: map[BrokerID]*Broker{},
		shards: map[ShardID]*Shard{}, hints: map[ShardID]LeaderHint{}, doubt: map[BrokerID]struct{}{},
		lapsed: map[BrokerID]struct{}{}, heard: map[ShardID]LeaderHint{},
	}
}

// applyChanges takes one delivery of the watch in.
func (v *View) applyChanges(c Changes) {
	v.mu.Lock()
	defer v.mu.Unlock()
	b := batch{revision: c.Revision}
	for i := range c.Changes {
		v.applyChange(&b, &c.Changes[i])
	}
	v.finish(&b)
}

// applyListing replaces the content by a listing. Topics whose row has not
// changed keep their decoded form; the revision alone does not say so, since a
// store that was restored from a backup uses revisions a second time.
func (v *View) applyListing(l Listing) {
	v.mu.Lock()
	defer v.mu.Unlock()
	back := l.Revision < v.revision
	if back {
		v.o.Logger.Error("the metadata store was rolled back, as after a restore from a backup: topics, configs and placement are those of that time",
			"revision", l.Revision, "before", v.revision)
		v.restores++
		v.topics.gone = goneTopics{}
	}
	b := batch{revision: l.Revision}
	b.cluster = back
	listed := make(map[string]struct{}, len(l.Rows))
	for i := range l.Rows {
		r := &l.Rows[i]
		listed[r.Key] = struct{}{}
		if t := v.topics.byKey[r.Key]; t != nil && t.Revision == r.Modified && bytes.Equal(encodeTopic(t.Stored()), r.Value) {
			continue
		}
		v.applyChange(&b, &Change{Row: *r})
	}
	for _, key := range v.heldKeys() {
		if _, ok := listed[key]; !ok {
			v.applyChange(&b, &Change{Row: Row{Key: key, Modified: l.Revision}, Deleted: true})
		}
	}
	v.finish(&b)
}

// heldKeys names every row that the view holds, in order.
func (v *View) heldKeys() []string {
	keys := slices.Collect(maps.Keys(v.topics.byKey))
	keys = slices.AppendSeq(keys, maps.Keys(v.topics.deleted))
	for id := range v.rows.brokers {
		keys = append(keys, brokerKey(id))
	}
	for id := range v.rows.live {
		keys = append(keys, liveKey(id))
	}
	for id := range v.rows.readers {
		keys = append(keys, readerKey(id))
	}
	for id := range v.rows.shards {
		keys = append(keys, shardKey(id))
	}
	for id := range v.rows.hints {
		keys = append(keys, hintKey(id))
	}
	for id := range v.pointers {
		keys = append(keys, snapshotKey(id))
	}
	keys = slices.AppendSeq(keys, maps.Keys(v.configs))
	keys = slices.AppendSeq(keys, maps.Keys(v.refused))
	if v.rows.info.ID != "" {
		keys = append(keys, keyCluster)
	}
	if v.rows.controller != NoBroker {
		keys = append(keys, keyController)
	}
	if v.rows.coordinators != nil {
		keys = append(keys, keyCoordinators)
	}
	keys = append(keys, v.rows.balancing.keys()...)
	if v.cuts.Load() != nil {
		keys = append(keys, keyCuts)
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// batch is what one delivery has changed.
type batch struct {
	revision int64
	cluster  bool
	deleted  bool
	topics   []TopicID
}

// applyChange takes one row in. A row that cannot be decoded leaves what was
// known of it, and is remembered as refused. Unknown kinds of rows belong to
// newer versions and concern nothing that this one does.
func (v *View) applyChange(b *batch, c *Change) {
	key := c.Row.Key
	var err error
	switch kind := kindOf(key); kind {
	case prefixTopics:
		err = v.topics.apply(b, c)
	case prefixDeleted:
		err = v.topics.applyDeleted(b, c)
	case prefixSnapshots:
		err = v.applySnapshot(c)
	case prefixConfigs:
		err = v.applyConfig(c)
	case prefixShards:
		err = v.applyShard(b, c)
	case keyCuts:
		err = v.applyCuts(c)
	case prefixMoves, prefixLoads, keyBalanced:
		b.cluster, err = true, v.rows.balancing.apply(kind, c)
	default:
		err = v.applySmall(b, kind, c)
	}
	delete(v.refused, key)
	if err != nil {
		v.refused[key] = err
		v.o.Logger.Error("a metadata row is invalid: its previous value stays in use", "error", err)
	}
}

func (v *View) applySnapshot(c *Change) error {
	if c.Deleted {
		if id, err := keyNumber(c.Row.Key, prefixSnapshots, 32); err == nil {
			delete(v.pointers, ShardID(id))
		}
		return nil
	}
	p, err := decodeSnapshot(c.Row)
	if err == nil {
		v.pointers[p.Shard] = p
	}
	return err
}

// applySmall takes one of the rows in that make a Cluster.
func (v *View) applySmall(b *batch, kind string, c *Change) error {
	if kind == prefixReaders {
		v.rows.readerMoves(c, v.o.Now())
	}
	if c.Deleted {
		b.cluster = v.rows.remove(kind, c.Row.Key) || b.cluster
		return nil
	}
	known, err := v.rows.put(kind, c.Row)
	b.cluster = b.cluster || known && err == nil
	return err
}

// departedMax bounds the readers that are remembered after they have gone.
const departedMax = 64

// readerMoves remembers a reader that goes, until one with its number comes.
func (s *smallRows) readerMoves(c *Change, now time.Time) {
	id, err := keyNumber(c.Row.Key, prefixReaders, 31)
	if err != nil {
		return
	}
	left := slices.DeleteFunc(slices.Clone(s.departed), func(d Departure) bool { return d.Broker.ID == BrokerID(id) })
	if b := s.readers[BrokerID(id)]; b != nil && c.Deleted {
		left = append(left, Departure{*b, now})
	}
	s.departed = left[max(len(left)-departedMax, 0):]
}

// put decodes a row; known is false for kinds of rows that do not belong here.
func (s *smallRows) put(kind string, r Row) (known bool, err error) {
	switch kind {
	case keyCluster:
		var info ClusterInfo
		if info, err = decodeCluster(r); err == nil {
			s.info = info
		}
	case keyController:
		var b BrokerID
		if b, err = decodeController(r); err == nil {
			s.controller, s.fence, s.office = b, r.Modified, r.Lease
		}
	case keyCoordinators:
		var shards []ShardID
		if shards, err = decodeCoordinators(r); err == nil {
			s.coordinators = shards
		}
	case prefixBrokers:
		var b *Broker
		if b, err = decodeBroker(r); err == nil {
			s.brokers[b.ID] = b
		}
	case prefixReaders:
		var b *Broker
		if b, err = decodeBroker(r); err == nil {
			b.Alive = true // else the row would be gone
			s.readers[b.ID] = b
		}
	case prefixLive:
		var l live
		if l, err = decodeLive(r); err == nil {
			s.live[l.broker] = l
			delete(s.doubt, l.broker)
			delete(s.lapsed, l.broker)
		}
	case prefixShards:
		var sh *Shard
		if sh, err = decodeShard(r); err == nil {
			s.shards[sh.ID] = sh
		}
	case prefixHints:
		var h LeaderHint
		if h, err = decodeHint(r); err == nil {
			s.hints[h.Shard] = h
		}
	default:
		return false, nil
	}
	return true, err
}

// remove forgets a row; it tells whether that changes a Cluster.
func (s *smallRows) remove(kind, key string) bool {
	switch kind {
	case keyCluster, keyCoordinators:
		// These are never deleted: an absent row is a damaged store, not news.
		return false
	case keyController:
		s.controller, s.fence, s.office = NoBroker, 0, 0
		return true
	}
	id, err := keyNumber(key, kind, 32)
	if err != nil {
		return false
	}
	switch kind {
	case prefixBrokers:
		delete(s.brokers, BrokerID(id))
	case prefixLive:
		if l, held := s.live[BrokerID(id)]; held && !l.leaving {
			s.doubt[BrokerID(id)] = struct{}{} // finish decides
			s.lapsed[BrokerID(id)] = struct{}{}
		}
		delete(s.live, BrokerID(id))
	case prefixReaders:
		delete(s.readers, BrokerID(id))
	case prefixShards:
		delete(s.shards, ShardID(id))
	case prefixHints:
		delete(s.hints, ShardID(id))
	default:
		return false
	}
	return true
}

// finish publishes what a delivery has changed.
func (v *View) finish(b *batch) {
	v.revision = b.revision
	if b.cluster || v.cluster.Load() == nil {
		v.publishCluster()
	}
	for s := range v.subs {
		s.mark(b)
	}
	v.broadcast()
}

func (v *View) broadcast() {
	close(v.advanced)
	v.advanced = make(chan struct{})
}

// publishCluster builds the Cluster from its rows. Callers hold mu.
func (v *View) publishCluster() {
	if len(v.rows.doubt)+len(v.rows.heard) > 0 && v.health.goodFor(v.o.LapseGrace, v.o.Now()) {
		clear(v.rows.doubt)
		clear(v.rows.heard)
	}
	brokers := make([]*Broker, 0, len(v.rows.brokers))
	for id, b := range v.rows.brokers {
		now := *b
		_, doubted := v.rows.doubt[id]
		l, held := v.rows.live[id]
		now.Alive = doubted || held && l.replica == b.Replica
		brokers = append(brokers, &now)
	}
	c := NewCluster(v.rows.info, brokers, slices.SortedFunc(maps.Values(v.rows.shards),
		func(a, b *Shard) int { return cmp.Compare(a.ID, b.ID) }), nil)
	c.Readers = slices.SortedFunc(maps.Values(v.rows.readers), func(a, b *Broker) int { return cmp.Compare(a.ID, b.ID) })
	c.Departed, c.Balancing = v.rows.departed, v.rows.balancing
	c.hints = v.rows.newestHints()
	c.Revision, c.Restores, c.Coordinators = v.revision, v.restores, v.rows.coordinators
	if t := v.topics.byID[offsetsTopicID]; t != nil && t.ahead != nil {
		c.Coordinators = t.Shards
	}
	c.Controller, c.Fence.Revision, c.Office = v.rows.controller, v.rows.fence, v.rows.office
	v.cluster.Store(c)
}
