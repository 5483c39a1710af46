package ingest

import (
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/partition"
	"thermocline/metadata"
)

// readerRack has the readers of one rack: brokers without shards, which serve what is
// in the store (role: reader).
type readerRack struct {
	rack string
	ids  []int32 // in order
}

// readerRacks lists the readers that are alive, by rack.
func readerRacks(brokers []metadata.Broker) (racks []readerRack) {
	for i := range brokers {
		b := &brokers[i]
		if !b.Reader || b.Rack == "" {
			continue
		}
		at := slices.IndexFunc(racks, func(r readerRack) bool { return r.rack == b.Rack })
		if at < 0 {
			at = len(racks)
			racks = append(racks, readerRack{rack: b.Rack})
		}
		racks[at].ids = append(racks[at].ids, int32(b.ID))
	}
	return racks
}

// of is the reader that a partition's consumers in this rack are sent to: they take
// turns over the partitions of a topic, so that each has its share, and none reads from
// the store what another one has in its cache.
func (r *readerRack) of(topic metadata.TopicID, partition int32) int32 {
	return r.ids[(binary.BigEndian.Uint32(topic[:4])+uint32(partition))%uint32(len(r.ids))]
}

// withReaders appends a partition's readers, one in each rack, to its replicas: Java's
// consumers fetch only from brokers that Metadata lists there.
func withReaders(replicas []int32, racks []readerRack, topic metadata.TopicID, partition int32) []int32 {
	if len(racks) == 0 {
		return replicas
	}
	all := make([]int32, len(replicas), len(replicas)+len(racks))
	copy(all, replicas)
	for i := range racks {
		all = append(all, racks[i].of(topic, partition))
	}
	return all
}

// sentAway remembers which partitions a connection's consumer was sent to a reader for,
// or to a follower for what is in the store.
// One that comes back with the same offset could not go to that one: its metadata do not list
// the reader yet, or it cannot reach it. Then it is served here for a while, so that
// whatever is wrong, it gets its records.
type sentAway struct {
	mu sync.Mutex
	m  map[partition.Key]sending
}

// sending is one partition's: where the consumer was, and where and by which fetch it
// was sent.
type sending struct {
	offset int64
	to     int32
	at     time.Time
	back   bool
}

// away tells whether the fetch that began at that time may be sent to that broker.
func (s *sentAway) away(key partition.Key, offset int64, to int32, began time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	last, known := s.m[key]
	switch {
	case known && began.Equal(last.at): // the same fetch, which looks again
		return !last.back
	case known && to == last.to && began.Sub(last.at) < sentMemory && last.back:
		return false
	case known && to == last.to && began.Sub(last.at) < sentMemory && offset == last.offset:
		s.m[key] = sending{offset, to, began, true}
		return false
	case !known && len(s.m) >= maxSent && !s.forget(began):
		return false
	}
	if s.m == nil {
		s.m = map[partition.Key]sending{}
	}
	s.m[key] = sending{offset: offset, to: to, at: began}
	return true
}

// forget makes room, if there is anything old.
func (s *sentAway) forget(now time.Time) bool {
	for key, last := range s.m {
		if now.Sub(last.at) >= sentMemory {
			delete(s.m, key)
		}
	}
	return len(s.m) < maxSent
}

// standIns are brokers that take the calls for readers that have gone, for clients that
// would go on calling them: franz-go does, for half an hour. Who stands in serves the
// consumer or sends it on. Others must not be told: librdkafka knows brokers by their
// addresses, and would take one for the other.
func (s *topicHandler) standIns(software string, brokers []metadata.Broker) (all []kmsg.MetadataResponseBroker) {
	if software != "kgo" {
		return nil
	}
	for _, gone := range s.cluster.Departed() {
		for _, near := range []bool{true, false} {
			at := slices.IndexFunc(brokers, func(b metadata.Broker) bool { return near == (b.Reader && b.Rack == gone.Rack) })
			if at >= 0 {
				b := &brokers[at]
				all = append(all, kmsg.MetadataResponseBroker{NodeID: int32(gone.ID), Host: b.KafkaHost, Port: b.KafkaPort, Rack: rackOf(gone)})
				break
			}
		}
	}
	return all
}
