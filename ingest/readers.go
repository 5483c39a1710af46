package ingest

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/backend"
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

// withReaders appends a partition's readers, one in each rack, to its replicas: Java's
// consumers fetch only from brokers that Metadata lists there.
func withReaders(replicas []int32, racks []readerRack, topic *metadata.Topic, partition int32) []int32 {
	if len(racks) == 0 {
		return replicas
	}
	all := make([]int32, len(replicas), len(replicas)+len(racks))
	copy(all, replicas)
	for i := range racks {
		all = append(all, racks[i].ids[backend.ReaderIndex(topic, partition, len(racks[i].ids))])
	}
	return all
}

// standIns are brokers that take the calls for readers that have gone, for clients that
// would go on calling them: franz-go does, for half an hour. Who stands in serves the
// consumer or sends it on. Others must not be told: librdkafka knows brokers by their
// addresses, and would take one for the other.
func (s *topicHandler) standIns(software string, brokers []metadata.Broker) (all []kmsg.MetadataResponseBroker) {
	if !strings.HasPrefix(software, "kgo") {
		return nil
	}
	for _, gone := range s.cluster.Departed() {
		for _, near := range []bool{true, false} {
			at := slices.IndexFunc(brokers, func(b metadata.Broker) bool { return near == (b.Reader && b.Rack == gone.Rack) })
			if at >= 0 {
				b := &brokers[at]
				all = append(all, kmsg.MetadataResponseBroker{NodeID: int32(gone.ID), Host: b.KafkaHost, Port: b.KafkaPort, Rack: backend.RackOf(gone)})
				break
			}
		}
	}
	return all
}
