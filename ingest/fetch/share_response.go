package fetch

import (
	"cmp"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/backend"
	"thermocline/ingest/internal/kafkaerr"
	"thermocline/ingest/partition"
	"thermocline/ingest/partition/delivery"
	"thermocline/metadata"
)

// shareResponse is the response to either request before it is encoded.
type shareResponse struct {
	err     error
	byKey   map[partition.Key]*sharePartitionResponse
	byTopic map[metadata.TopicID][]*sharePartitionResponse
	topics  []metadata.TopicID
}

type sharePartitionResponse struct {
	partition   int32
	topic       *metadata.Topic // nil if it was not found
	err, ackErr error
	leader      currentLeader
	acquired    []delivery.Acquired
	pieces      [][]byte
	bytes       int
}

// partition returns a partition's part of the response, and adds it if it is not there.
func (r *shareResponse) partition(key partition.Key) *sharePartitionResponse {
	p := r.byKey[key]
	if p != nil {
		return p
	}

	if r.byKey == nil {
		r.byKey = map[partition.Key]*sharePartitionResponse{}
		r.byTopic = map[metadata.TopicID][]*sharePartitionResponse{}
	}
	if r.byTopic[key.Topic] == nil {
		r.topics = append(r.topics, key.Topic)
	}

	p = &sharePartitionResponse{partition: key.Partition, leader: noLeader}
	r.byKey[key] = p
	r.byTopic[key.Topic] = append(r.byTopic[key.Topic], p)
	return p
}

func (r *shareResponse) hasFailedAck() bool {
	for _, p := range r.byKey {
		if p.ackErr != nil {
			return true
		}
	}
	return false
}

// failAck keeps the first error.
func (p *sharePartitionResponse) failAck(err error) { p.ackErr = cmp.Or(p.ackErr, err) }

// shareCode returns the code of a partition's error. Java's share consumer stops at the codes of a
// log that is slow or full, and retries after a storage error.
func shareCode(err error) int16 {
	code := kafkaerr.Code(err)
	if code == kerr.RequestTimedOut.Code || code == kerr.NotEnoughReplicas.Code {
		return kerr.KafkaStorageError.Code
	}
	return code
}

// nameLeaders tells of the current leaders where the client has come to the wrong broker, and
// returns their endpoints (KIP-951).
func (r *shareRequest) nameLeaders() (brokers []metadata.Broker) {
	partitions, listener := r.h.o.Partitions, r.wire.Listener()
	var placement *backend.Placement
	r.wire.Failed = r.response.err != nil

	for _, topic := range r.response.topics {
		for _, p := range r.response.byTopic[topic] {
			err := cmp.Or(p.err, p.ackErr)
			r.wire.Failed = r.wire.Failed || err != nil
			if shareCode(err) != kerr.NotLeaderForPartition.Code || errors.Is(err, partition.ErrMoving) {
				continue
			}

			if placement == nil {
				placement = backend.NewPlacement(partitions.On(listener))
			}
			if id, epoch, ok := partitions.LeaderHint(placement, p.topic, p.partition); ok {
				p.leader = currentLeader{id: id, epoch: epoch}
				brokers = r.h.withEndpoint(brokers, id, listener)
			}
		}
	}
	return brokers
}

func (r *shareRequest) acknowledgeResponse() *kmsg.ShareAcknowledgeResponse {
	resp := kmsg.NewPtrShareAcknowledgeResponse()
	resp.ErrorCode = kafkaerr.Code(r.response.err)
	resp.ErrorMessage = kafkaerr.Message(r.response.err)
	resp.AcquisitionLockTimeoutMillis = int32(r.settings.RecordLockDuration)

	for _, b := range r.nameLeaders() {
		resp.NodeEndpoints = append(resp.NodeEndpoints, kmsg.ShareAcknowledgeResponseNodeEndpoint{
			NodeID: int32(b.ID),
			Host:   b.KafkaHost,
			Port:   b.KafkaPort,
			Rack:   backend.RackOf(b),
		})
	}

	for _, id := range r.response.topics {
		topic := kmsg.ShareAcknowledgeResponseTopic{TopicID: id}
		for _, p := range r.response.byTopic[id] {
			topic.Partitions = append(topic.Partitions, kmsg.ShareAcknowledgeResponseTopicPartition{
				Partition:     p.partition,
				ErrorCode:     shareCode(p.ackErr),
				ErrorMessage:  kafkaerr.Message(p.ackErr),
				CurrentLeader: kmsg.ShareAcknowledgeResponseTopicPartitionCurrentLeader{LeaderID: p.leader.id, LeaderEpoch: p.leader.epoch},
			})
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp
}

// encodeFetch appends the body of a ShareFetch response. As for Fetch, kmsg would copy the records.
func (r *shareRequest) encodeFetch(e *encoder) {
	brokers := r.nameLeaders()
	e.i32(0) // the throttle time
	e.failure(kafkaerr.Code(r.response.err), r.response.err)
	e.i32(int32(r.settings.RecordLockDuration))

	e.length(len(r.response.topics))
	for _, id := range r.response.topics {
		e.dst = append(e.dst, id[:]...)
		e.length(len(r.response.byTopic[id]))
		for _, p := range r.response.byTopic[id] {
			e.sharePartition(p)
		}
		e.noTags()
	}

	e.brokers(brokers)
	e.noTags()
}

func (e *encoder) sharePartition(p *sharePartitionResponse) {
	e.i32(p.partition)
	e.failure(shareCode(p.err), p.err)
	e.failure(shareCode(p.ackErr), p.ackErr)

	e.i32(p.leader.id)
	e.i32(p.leader.epoch)
	e.noTags()

	e.records(p.pieces, p.bytes)

	e.length(len(p.acquired))
	for _, a := range p.acquired {
		e.i64(a.First)
		e.i64(a.Last)
		e.i16(a.Deliveries)
		e.noTags()
	}
	e.noTags()
}

// failure writes an error code and its message.
func (e *encoder) failure(code int16, err error) {
	e.i16(code)
	if err == nil {
		e.null()
	} else {
		e.string(err.Error())
	}
}
