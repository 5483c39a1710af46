package fetch

import (
	"slices"

	"thermocline/ingest/internal/backend"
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

	if hasReader && r.cluster.SendsTo(owner) {
		if r.sendToReader(loc, owner, leads) {
			return int32(owner)
		}
		return -1 // A follower would send it to the same reader.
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
func (r *router) sendToReader(loc *location, owner metadata.BrokerID, leads bool) bool {
	offset := loc.request.offset
	known := evidence{repeat: redirectRepeat, drift: leads && hasDrift(loc.Topic)} // Readers report only to leaders.
	if known.drift {
		known.arrived, known.served = r.visits.Last(loc.Key, offset)
	}

	allowed := r.req.conn.redirects.allow(loc.Key, offset, int32(owner), r.req.began, known)
	if allowed && known.drift {
		r.visits.Expect(loc.Key, offset, r.req.began)
	}
	return allowed
}

// refuse notes that a reader sends a consumer back because it has failed to read the partition.
func (r *router) refuse(loc *location) {
	if hasDrift(loc.Topic) {
		r.visits.Refuse(loc.Key, loc.request.offset, r.req.began)
	}
}

func rackHasReader(cluster backend.Cluster, rack string) bool {
	return slices.ContainsFunc(cluster.Brokers(), func(b metadata.Broker) bool { return b.Reader && b.Rack == rack })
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
