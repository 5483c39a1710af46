package ingest

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/audit"
	"thermocline/ingest/internal/backend"
	"thermocline/ingest/wire"
	"thermocline/metadata"
)

// Metadata v0-13.
//
// v0: an empty list means all topics; v1+: null means all, empty none.
// v0-3 have no AllowAutoTopicCreation: it is taken as true. v1 adds rack and
// controller, v2 the cluster id, v5 offline replicas, v7 leader epochs, v8
// authorized operations (the cluster's until v10), v10 topic ids, v12 look-up
// by id with a null name, v13 an error code for the whole answer.
// A partition's readers are among its replicas, since Java's consumers fetch only from
// those; DescribeTopicPartitions, which tools use, lists who has its log.
// __consumer_offsets is listed as internal: its partitions are the coordinator
// slots (metadata.OffsetsTopic, package offsetlog).
func metadataAPI(s *topicHandler) wire.API {
	return wire.Handle(wire.API{Key: 3, Name: "Metadata", Max: 13}, kmsg.NewPtrMetadataRequest, s.handleMetadata)
}

func (s *topicHandler) handleMetadata(r *wire.Request, req *kmsg.MetadataRequest) {
	if r.Version < byIDMetadata && namesByID(req) {
		r.Finish(metadataRefused(req))
		return
	}
	all := req.Topics == nil || r.Version == 0 && len(req.Topics) == 0
	missing := s.toCreate(r, req)
	if len(missing) == 0 {
		elections := electionsFor(s.partitions, req, all)
		if !elections.pending() {
			s.answerMetadata(r, req, all, nil)
			return
		}

		r.GoFor(electionWait, func(ctx context.Context) {
			elections.await(ctx)
			s.answerMetadata(r, req, all, nil)
		})
		return
	}
	r.GoFor(autoCreateWait, func(ctx context.Context) {
		failed := map[string]error{}
		for _, name := range missing {
			if !mayOnTopic(r, acl.Create, name) {
				failed[name] = kerr.TopicAuthorizationFailed
				continue
			}
			_, err := s.changes.CreateTopic(ctx, NewTopic{
				Name: name, Partitions: int(s.cfg.NumPartitions), ReplicationFactor: s.defaultReplicas(),
			})
			if err != nil && !errors.Is(err, metadata.ErrExists) {
				failed[name] = err
			}
			if err == nil {
				r.Audit(audit.Event{Resource: acl.Topic(name).String(), Detail: "created on first use", Outcome: audit.Done})
			}
		}
		s.answerMetadata(r, req, all, failed)
	})
}

// byIDMetadata is the first version that may name topics by id.
const byIDMetadata = 12

// namesByID tells whether a request names a topic by id, or not at all.
func namesByID(req *kmsg.MetadataRequest) bool {
	return slices.ContainsFunc(req.Topics, func(t kmsg.MetadataRequestTopic) bool { return t.Topic == nil || t.TopicID != [16]byte{} })
}

// metadataRefused is the answer to a request that makes no sense: no brokers,
// and the error on each topic, where clients look for it.
func metadataRefused(req *kmsg.MetadataRequest) kmsg.Response {
	resp := kmsg.NewPtrMetadataResponse()
	for _, t := range req.Topics {
		mt := kmsg.NewMetadataResponseTopic()
		if mt.Topic = t.Topic; mt.Topic == nil {
			mt.Topic = new(string)
		}
		mt.TopicID, mt.ErrorCode = t.TopicID, kerr.InvalidRequest.Code
		resp.Topics = append(resp.Topics, mt)
	}
	return resp
}

// toCreate lists the topics that the request asks for, that do not exist, and
// that may be created on first use.
func (s *topicHandler) toCreate(r *wire.Request, req *kmsg.MetadataRequest) []string {
	if !s.cfg.AutoCreateTopics || r.Version >= 4 && !req.AllowAutoTopicCreation {
		return nil
	}
	var missing []string
	for _, t := range req.Topics {
		if t.Topic == nil || metadata.CheckTopicName(*t.Topic) != nil || hidden(r, *t.Topic) {
			continue
		}
		if _, ok := s.cluster.TopicByName(*t.Topic); !ok && !slices.Contains(missing, *t.Topic) && len(missing) < maxAutoCreate {
			missing = append(missing, *t.Topic)
		}
	}
	return missing
}

// answerMetadata answers once there is room for as many partitions as are asked for.
func (s *topicHandler) answerMetadata(r *wire.Request, req *kmsg.MetadataRequest, all bool, failed map[string]error) {
	type topicKey struct {
		name string
		id   metadata.TopicID
	}
	seen := make(map[topicKey]bool, len(req.Topics)) // naming a topic a million times is no way to get a million answers
	req.Topics = slices.DeleteFunc(req.Topics, func(t kmsg.MetadataRequestTopic) bool {
		k := topicKey{id: t.TopicID}
		if t.Topic != nil {
			k.name = *t.Topic
		}
		again := seen[k]
		seen[k] = true
		return again
	})
	partitions := 0
	if all {
		for _, t := range s.cluster.Topics() {
			partitions += 1 + len(t.Shards)
		}
	}
	for i := range req.Topics {
		if found, ok := s.requestedTopic(&req.Topics[i]); ok {
			partitions += len(found.Shards)
		}
	}
	if err := r.Expect(partitions * metadataPartition); err != nil {
		r.Abort(err)
		return
	}

	resp := s.metadataAnswer(r, req, all, failed)
	if mustRebootstrap(s.Partitions, r, resp) {
		resp.ErrorCode = kerr.RebootstrapRequired.Code
	}
	r.Finish(resp)
}

func (s *partitions) requestedTopic(t *kmsg.MetadataRequestTopic) (*metadata.Topic, bool) {
	if t.Topic != nil && t.TopicID == [16]byte{} {
		return s.cluster.TopicByName(*t.Topic)
	}
	return s.cluster.TopicByID(t.TopicID)
}

// metadataPartition is about what a partition takes while an answer is made.
const metadataPartition = 150

// metadataAnswer builds the answer from the cached view.
func (s *topicHandler) metadataAnswer(r *wire.Request, req *kmsg.MetadataRequest, all bool, failed map[string]error) *kmsg.MetadataResponse {
	resp := kmsg.NewPtrMetadataResponse()
	view := s.On(r.Listener())
	brokers := view.Brokers()
	resp.ControllerID = s.controller(r.Listener())
	if id := s.cluster.ClusterID(); id != "" {
		resp.ClusterID = &id
	}
	for _, b := range brokers {
		resp.Brokers = append(resp.Brokers, kmsg.MetadataResponseBroker{
			NodeID: int32(b.ID), Host: b.KafkaHost, Port: b.KafkaPort, Rack: backend.RackOf(b),
		})
	}
	resp.Brokers = append(resp.Brokers, s.standIns(r.Software(), brokers)...)
	if req.IncludeClusterAuthorizedOperations {
		resp.AuthorizedOperations = r.Operations(acl.Cluster)
	}
	m := metadataTopics{r: r, view: s.cluster, place: backend.NewPlacement(view), readers: readerRacks(brokers), operations: req.IncludeTopicAuthorizedOperations, failed: failed}
	if all {
		for _, t := range s.topicsFor(r) {
			resp.Topics = append(resp.Topics, m.found(t))
		}
		return resp
	}
	for i := range req.Topics {
		resp.Topics = append(resp.Topics, m.asked(&req.Topics[i]))
	}
	return resp
}

// metadataTopics builds the topics of one answer.
type metadataTopics struct {
	r          *wire.Request
	view       View
	place      *backend.Placement
	readers    []readerRack
	operations bool
	failed     map[string]error // topics whose creation failed
}

func (m *metadataTopics) asked(t *kmsg.MetadataRequestTopic) kmsg.MetadataResponseTopic {
	mt := kmsg.NewMetadataResponseTopic()
	if t.Topic == nil || t.TopicID != [16]byte{} {
		mt.TopicID, mt.ErrorCode = t.TopicID, kerr.UnknownTopicID.Code
		if found, ok := m.view.TopicByID(t.TopicID); ok && t.TopicID != [16]byte{} {
			if m.r.May(acl.Describe, acl.Topic(found.Name)) {
				return m.found(found)
			}
			mt.ErrorCode = kerr.TopicAuthorizationFailed.Code
		}
		return mt
	}
	mt.Topic, mt.ErrorCode = t.Topic, kerr.UnknownTopicOrPartition.Code
	if !m.r.May(acl.Describe, acl.Topic(*t.Topic)) || errors.Is(m.failed[*t.Topic], kerr.TopicAuthorizationFailed) {
		mt.ErrorCode = kerr.TopicAuthorizationFailed.Code
		return mt
	}
	if found, ok := m.view.TopicByName(*t.Topic); ok {
		return m.found(found)
	}
	if m.operations {
		mt.AuthorizedOperations = m.r.Operations(acl.Topic(*t.Topic))
	}
	switch err, tried := m.failed[*t.Topic]; {
	case metadata.ReservedTopic(*t.Topic):
		mt.IsInternal = true
	case metadata.CheckTopicName(*t.Topic) != nil:
		mt.ErrorCode = kerr.InvalidTopicException.Code
	case tried && errors.Is(err, metadata.ErrInvalidTopic): // collides with another one
		mt.ErrorCode = kerr.InvalidTopicException.Code
	case m.failed != nil:
		// Created just now or about to be: clients ask again.
		mt.ErrorCode = kerr.LeaderNotAvailable.Code
	}
	return mt
}

func (m *metadataTopics) found(t *metadata.Topic) kmsg.MetadataResponseTopic {
	mt := kmsg.NewMetadataResponseTopic()
	mt.Topic, mt.TopicID, mt.IsInternal = &t.Name, t.ID, metadata.ReservedTopic(t.Name)
	mt.Partitions = make([]kmsg.MetadataResponseTopicPartition, len(t.Shards))
	for i, shard := range t.Shards {
		at := m.place.Of(shard)
		p := &mt.Partitions[i]
		p.Default()
		p.Partition, p.Leader, p.LeaderEpoch = int32(i), at.Leader, m.place.Epoch(at, t, int32(i))
		p.Replicas, p.ISR, p.OfflineReplicas = withReaders(at.Listed, m.readers, t, p.Partition), withReaders(at.InSync, m.readers, t, p.Partition), at.Offline
		if at.Leader < 0 {
			p.ErrorCode = kerr.LeaderNotAvailable.Code
		}
	}
	if m.operations {
		mt.AuthorizedOperations = m.r.Operations(acl.Topic(t.Name))
	}
	return mt
}
