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

// readerTurn tells which of a rack's n readers has a partition. Each has as many of a topic,
// and adjacent ones: those lie together in segments, and come with one GET.
func readerTurn(topic *metadata.Topic, partition int32, n int) int {
	first := int(binary.BigEndian.Uint16(topic.ID[:]))
	return (first + int(partition)*n/len(topic.Shards)) % n
}

// withReaders appends a partition's readers, one in each rack, to its replicas: Java's
// consumers fetch only from brokers that Metadata lists there.
func withReaders(replicas []int32, racks []readerRack, topic *metadata.Topic, partition int32) []int32 {
	if len(racks) == 0 {
		return replicas
	}
	all := make([]int32, len(replicas), len(replicas)+len(racks))
	copy(all, replicas)
	for i := range racks {
		all = append(all, racks[i].ids[readerTurn(topic, partition, len(racks[i].ids))])
	}
	return all
}

// sentAway remembers which partitions a connection's consumer was sent to a reader for,
// or to a follower for what is in the store.
// One that comes back with the same offset could not go to that one: its metadata do not list
// the reader yet, or it cannot reach it. Then it is served here for a while, so that
// whatever is wrong, it gets its records: briefly at first, since new metadata come soon.
//
// On a reader it remembers whose the partitions are that the consumer reads there.
type sentAway struct {
	mu    sync.Mutex
	m     map[partition.Key]sending
	swept time.Time // when forget has last looked at all
}

// sending is one partition's: where the consumer was, and where and by which fetch it
// was sent.
type sending struct {
	offset int64
	to     int32
	at     time.Time
	back   bool
	stay   time.Duration // how long it is served here before it is sent again
}

// away tells whether the fetch that began at that time may be sent to that broker. Who
// comes back sooner than again is sent there anew.
func (s *sentAway) away(key partition.Key, offset int64, to int32, began time.Time, again time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	last, known := s.m[key]
	next := sending{offset: offset, to: to, at: began}
	switch since := began.Sub(last.at); {
	case known && since == 0: // the same fetch, which looks again
		return !last.back
	case !known || to != last.to:
	case last.back && since < last.stay:
		return false
	case last.back:
		next.stay = last.stay
	case offset == last.offset && since < again && last.stay == 0:
		return true
	case offset == last.offset && since < sentMemory:
		next.back, next.stay = true, min(max(4*last.stay, sentStay), sentMemory)
	}
	return s.note(key, next) && !next.back
}

// handOver tells a reader whether to send a consumer back to the leader, for a partition
// that it takes for the reader to's. One that was sent here all the same may have a leader
// that knows better: it gets some records first, lest it seem unable to come here, and stays
// longer each time.
func (s *sentAway) handOver(key partition.Key, offset int64, self, to int32, began time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	last, known := s.m[key]
	next := sending{offset: offset, to: to, at: began, back: true, stay: sentStay}
	switch since := began.Sub(last.at); {
	case known && since == 0:
		return !last.back
	case known && to != last.to && last.back: // the readers have changed while it was here
		next.offset = -1
	case !known || to != last.to:
	case !last.back:
		next.stay = min(4*last.stay, sentMemory)
	case to == self || since < last.stay || offset == last.offset:
		return false
	default:
		next.back, next.stay = false, last.stay
	}
	return s.note(key, next) && !next.back
}

// note remembers a sending; false if there is no room.
func (s *sentAway) note(key partition.Key, next sending) bool {
	if _, known := s.m[key]; !known && len(s.m) >= maxSent && !s.forget(next.at) {
		return false
	}
	if s.m == nil {
		s.m = map[partition.Key]sending{}
	}
	s.m[key] = next
	return true
}

// forget makes room, if there is anything old.
func (s *sentAway) forget(now time.Time) bool {
	if now.Sub(s.swept) < sentStay {
		return false
	}
	s.swept = now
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
