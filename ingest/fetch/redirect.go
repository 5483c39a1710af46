package fetch

import (
	"sync"
	"time"

	"thermocline/ingest/internal/backend"
	"thermocline/ingest/partition"
	"thermocline/ingest/reader"
	"thermocline/metadata"
	"thermocline/metadata/settings"
)

// router sends consumers to a broker in their own rack (KIP-392), for one pass.
type router struct {
	cluster backend.Cluster
	visits  *reader.Visits
	req     *request
	// live lists the brokers once for all partitions. It is nil if the consumer cannot be redirected.
	live []metadata.Broker
}

func newRouter(cluster backend.Cluster, visits *reader.Visits, req *request) router {
	r := router{cluster: cluster, visits: visits, req: req}
	if req.rack != "" && req.version >= followerVersion {
		r.live = cluster.Brokers()
	}
	return r
}

// redirect returns the broker that should serve a partition instead of this replica, or -1.
// Any replica sends a consumer of cold records to a reader, and only the leader sends one to a
// follower.
func (r *router) redirect(loc *location, cold, leads bool) int32 {
	if r.live == nil || loc.Topic.HasSlots() { // The leader fills __consumer_offsets only while it sees a reader.
		return -1
	}

	history := &r.req.conn.redirects
	owner, hasReader := metadata.BrokerID(0), false
	if cold {
		owner, hasReader = r.readerOf(loc)
	} else {
		history.forget(loc.Key)
	}

	if hasReader && r.cluster.SendsTo(owner) && r.sendToReader(loc, owner) {
		return int32(owner)
	}

	if !leads {
		return -1
	}
	follower := r.followerInRack(loc)
	// A follower may lack the store, so a consumer that comes back for the same cold records is
	// served here. Where the rack has a reader, the history is about that one.
	if follower >= 0 && cold && !hasReader {
		if !history.allow(loc.Key, loc.request.offset, follower, r.req.began, evidence{}) {
			return -1
		}
	}
	return follower
}

// sendToReader tells whether the consumer is sent to the partition's reader, and expects it there if so.
func (r *router) sendToReader(loc *location, owner metadata.BrokerID) bool {
	offset := loc.request.offset
	known := evidence{repeat: redirectRepeat, drift: hasDrift(loc.Topic)}
	if known.drift {
		known.arrived = r.visits.Arrived(loc.Key, offset)
	}

	allowed := r.req.conn.redirects.allow(loc.Key, offset, int32(owner), r.req.began, known)
	if allowed && known.drift {
		r.visits.Expect(loc.Key, offset, r.req.began)
	}
	return allowed
}

func hasDrift(topic *metadata.Topic) bool { return settings.MaxDrift(topic.Config) > 0 }

// followerInRack returns a follower in the consumer's rack that keeps up, or -1 if there is none
// or this broker is in that rack itself.
func (r *router) followerInRack(loc *location) int32 {
	self, alive := backend.FindBroker(r.live, r.cluster.Self())
	if !alive || self.Rack == r.req.rack {
		return -1
	}

	shard, _ := r.cluster.Shard(loc.Shard)
	for _, replica := range shard.Replicas {
		b, alive := backend.FindBroker(r.live, replica.Broker)
		if alive && r.inRack(&b) && loc.Replica.Follows(replica.ID) {
			return int32(b.ID)
		}
	}
	return -1
}

// anyFollower returns a follower that keeps up and that the client can be sent to, or -1.
func anyFollower(partitions *backend.Partitions, req *request, t *backend.Target) int32 {
	shard, ok := partitions.Cluster.Shard(t.Shard)
	if !ok || req.version < followerVersion {
		return -1
	}

	for _, replica := range shard.Replicas {
		b, alive := partitions.Broker(int32(replica.Broker), req.wire.Listener())
		if alive && b.ID != partitions.Cluster.Self() && t.Replica.Follows(replica.ID) {
			return int32(b.ID)
		}
	}
	return -1
}

// handsOver tells whether a reader gives up a partition because other readers have come or gone.
// Left alone, consumers would stay for many minutes, and a new reader would be idle.
func (r *router) handsOver(loc *location) bool {
	owner, ok := r.readerOf(loc)
	return ok && r.req.conn.redirects.handOver(loc.Key, loc.request.offset, int32(r.cluster.Self()), int32(owner), r.req.began)
}

// readerOf returns the partition's reader in the consumer's rack, if that has any.
func (r *router) readerOf(loc *location) (metadata.BrokerID, bool) {
	const usualReaders = 32 // So many fit on the stack.

	ids := make([]metadata.BrokerID, 0, usualReaders)
	for i := range r.live {
		if b := &r.live[i]; b.Reader && r.inRack(b) {
			ids = append(ids, b.ID)
		}
	}

	if len(ids) == 0 {
		return 0, false
	}
	return ids[backend.ReaderIndex(loc.Topic, loc.Key.Partition, len(ids))], true
}

// inRack tells whether a broker is in the consumer's rack, and has its listener.
func (r *router) inRack(b *metadata.Broker) bool {
	_, listens := b.On(r.req.wire.Listener())
	return listens && b.Rack == r.req.rack
}

// redirects remembers where a connection's consumer was sent for cold records. If it comes back
// with the same offset, it could not go there: its metadata does not list that broker yet, or it
// cannot reach it. It is then served here for a while, so that it gets its records whatever is
// wrong. The first stay is short, because new metadata comes soon.
//
// With a drift the offset proves nothing, and a stay would put the partition out of step. So there
// the reader reports who has arrived.
//
// On a reader it remembers which reader each of the consumer's partitions belongs to.
type redirects struct {
	mu    sync.Mutex
	last  map[partition.Key]redirect
	swept time.Time // when old entries were last removed
}

// stayGrowth is how many times longer each stay is than the one before.
const stayGrowth = 4

// redirect is the last decision about one partition.
type redirect struct {
	offset  int64
	to      int32
	at      time.Time     // the start of the fetch that decided
	staying bool          // whether the consumer is served here instead
	stay    time.Duration // for how long, before it is redirected again
	missed  bool          // whether it has come back once without having been at the reader
}

// evidence is what tells why a consumer has come back with the same offset.
type evidence struct {
	// repeat is for how long it is just sent there again.
	repeat time.Duration
	// drift is set if the topic has one, and arrived is when a reader has last reported a fetch from that offset.
	drift   bool
	arrived time.Time
}

// allow tells whether the fetch that began at the given time may be sent to a broker.
func (r *redirects) allow(key partition.Key, offset int64, to int32, began time.Time, why evidence) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	last, known := r.last[key]
	next := redirect{offset: offset, to: to, at: began}

	switch since := began.Sub(last.at); {
	case known && since == 0: // The same fetch plans again.
		return !last.staying
	case !known || to != last.to:
	case last.staying && since < last.stay:
		return false
	case last.staying:
		next.stay = last.stay
	case offset != last.offset: // It got records there.
	case why.arrived.After(last.at): // It is held back there, or has gone back as in a rebalance.
		next.stay = last.stay
	case since < why.repeat && last.stay == 0:
		return true
	case why.drift && !last.missed && last.stay == 0: // A slow consumer may not have fetched there yet.
		next.missed = true
	case since < redirectMemory:
		next.staying = true
		next.stay = min(max(stayGrowth*last.stay, firstStay), redirectMemory)
	}
	return r.note(key, next) && !next.staying
}

// handOver tells a reader whether to send a consumer back to the leader, for a partition that it
// believes to belong to owner. If the consumer is sent here all the same, the leader may know
// better. It then gets some records first, so that it does not seem unable to reach this reader,
// and stays longer each time.
func (r *redirects) handOver(key partition.Key, offset int64, self, owner int32, began time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	last, known := r.last[key]
	next := redirect{offset: offset, to: owner, at: began, staying: true, stay: firstStay}

	switch since := began.Sub(last.at); {
	case !known:
	case since == 0: // The same fetch plans again.
		return !last.staying
	case owner != last.to && last.staying: // The readers have changed while it was here.
		next.offset = -1
	case owner != last.to:
	case !last.staying:
		next.stay = min(stayGrowth*last.stay, redirectMemory)
	case owner == self, since < last.stay, offset == last.offset:
		return false
	default:
		next.staying, next.stay = false, last.stay
	}
	return r.note(key, next) && !next.staying
}

// forget is for a consumer that has got beyond the store. If it comes back to the same offset, it replays once more.
func (r *redirects) forget(key partition.Key) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.last, key)
}

// note remembers a decision, and returns false if there is no room for it.
func (r *redirects) note(key partition.Key, next redirect) bool {
	if _, known := r.last[key]; !known && !r.makeRoom(next.at) {
		return false
	}

	if r.last == nil {
		r.last = map[partition.Key]redirect{}
	}
	r.last[key] = next
	return true
}

func (r *redirects) makeRoom(now time.Time) bool {
	if len(r.last) >= maxRedirects && now.Sub(r.swept) >= firstStay {
		r.swept = now
		for key, last := range r.last {
			if now.Sub(last.at) >= redirectMemory {
				delete(r.last, key)
			}
		}
	}
	return len(r.last) < maxRedirects
}
