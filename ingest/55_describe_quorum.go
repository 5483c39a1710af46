package ingest

import (
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/wire"
	"thermocline/metadata"
	"thermocline/metadata/controller"
)

// DescribeQuorum v0-2.
//
// Kafka's metadata log is etcd here. The leader is the controller. The voters are the members of
// the embedded etcd, or without one all brokers, since each may become controller. The high
// watermark is the revision of the metadata. A live broker is shown at it, and one that is away
// at -1. v1 adds times, v2 the voters' addresses.
func describeQuorumAPI(s *quorumHandler) wire.API {
	return wire.Handle(wire.API{Key: 55, Name: "DescribeQuorum", Max: 2}, kmsg.NewPtrDescribeQuorumRequest, s.handleDescribeQuorum)
}

// quorumHandler responds to what Kafka's tools ask of its controllers.
type quorumHandler struct {
	*partitions
	report func() (controller.Report, bool)
	now    func() time.Time
}

const metadataLog = "__cluster_metadata"

// revised is a Cluster that knows how far its view of the metadata is.
type revised interface{ Revision() int64 }

func (s *quorumHandler) handleDescribeQuorum(r *wire.Request, req *kmsg.DescribeQuorumRequest) {
	resp := kmsg.NewPtrDescribeQuorumResponse()
	if err := denied(r, acl.Describe, acl.Cluster); err != nil {
		resp.ErrorCode = code(err)
		resp.ErrorMessage = message(err)
		r.Finish(resp)
		return
	}

	whole := len(req.Topics) == 1 && len(req.Topics[0].Partitions) == 1
	for _, t := range req.Topics {
		to := kmsg.DescribeQuorumResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			one := kmsg.DescribeQuorumResponseTopicPartition{Partition: p.Partition, ErrorCode: kerr.UnknownTopicOrPartition.Code}
			if whole && t.Topic == metadataLog && p.Partition == 0 {
				one = s.quorum(r.Listener())
				resp.Nodes = s.nodes(r.Listener(), one.CurrentVoters)
			}
			to.Partitions = append(to.Partitions, one)
		}
		resp.Topics = append(resp.Topics, to)
	}
	r.Finish(resp)
}

type quorumReplica = kmsg.DescribeQuorumResponseTopicPartitionReplicaState

func (s *quorumHandler) quorum(listener string) kmsg.DescribeQuorumResponseTopicPartition {
	q := kmsg.DescribeQuorumResponseTopicPartition{LeaderID: s.controller(listener)}
	if c, ok := s.cluster.(revised); ok {
		q.HighWatermark = c.Revision()
	}

	brokers := s.registered()
	now := s.now().UnixMilli()
	embedded := slices.ContainsFunc(brokers, func(b controller.BrokerReport) bool { return b.EtcdMember })
	for _, b := range brokers {
		one := quorumReplica{ReplicaID: int32(b.ID), LogEndOffset: -1, LastFetchTimestamp: -1, LastCaughtUpTimestamp: -1}
		if b.Alive {
			one.LogEndOffset = q.HighWatermark
			one.LastFetchTimestamp = now
			one.LastCaughtUpTimestamp = now
		}

		switch {
		case b.EtcdMember || !embedded || one.ReplicaID == q.LeaderID: // Kafka's tool looks for the leader among the voters
			q.CurrentVoters = append(q.CurrentVoters, one)
		case b.Alive:
			q.Observers = append(q.Observers, one)
		}
	}
	return q
}

func (s *quorumHandler) nodes(listener string, voters []quorumReplica) (nodes []kmsg.DescribeQuorumResponseNode) {
	for _, v := range voters {
		if b, ok := s.Broker(v.ReplicaID, listener); ok {
			nodes = append(nodes, kmsg.DescribeQuorumResponseNode{NodeID: v.ReplicaID, Listeners: []kmsg.DescribeQuorumResponseNodeListener{
				{Name: cmp.Or(listener, "PLAINTEXT"), Host: b.KafkaHost, Port: uint16(b.KafkaPort)},
			}})
		}
	}
	return nodes
}

// registered lists the brokers, with those that are away. A reader knows only the live ones.
func (s *quorumHandler) registered() []controller.BrokerReport {
	report, _ := s.report()
	for _, b := range s.cluster.Brokers() {
		if findReported(report.Brokers, b.ID) < 0 {
			report.Brokers = append(report.Brokers, controller.BrokerReport{ID: b.ID, Alive: true})
		}
	}
	return report.Brokers
}

func findReported(brokers []controller.BrokerReport, id metadata.BrokerID) int {
	return slices.IndexFunc(brokers, func(b controller.BrokerReport) bool { return b.ID == id })
}
