package ingest

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/internal/backend"
	"thermocline/ingest/quota"
	"thermocline/ingest/wire"
	"thermocline/metadata"
)

// errNotHosted has Kafka's own words, which clients show; those of the metadata
// store tell of its rows.
var errNotHosted = refuse(kerr.UnknownTopicOrPartition, kerr.UnknownTopicOrPartition.Description)

// DeleteTopics v1-6.
//
// v5 adds error messages and THROTTLING_QUOTA_EXCEEDED, v6 deletes by name or by id.
func deleteTopicsAPI(s *topicHandler) wire.API {
	return wire.Handle(wire.API{Key: 20, Name: "DeleteTopics", Min: 1, Max: 6, EntryBytes: 1536}, kmsg.NewPtrDeleteTopicsRequest, s.handleDeleteTopics)
}

func (s *topicHandler) handleDeleteTopics(r *wire.Request, req *kmsg.DeleteTopicsRequest) {
	topics := req.Topics
	for i := range req.TopicNames {
		topics = append(topics, kmsg.DeleteTopicsRequestTopic{Topic: &req.TopicNames[i]})
	}
	r.GoFor(adminWait(req.TimeoutMillis), func(ctx context.Context) {
		resp := kmsg.NewPtrDeleteTopicsResponse()
		nameOrID := func(t *kmsg.DeleteTopicsRequestTopic) string { return s.nameOrID(r, t) }
		twice := duplicates(topics, nameOrID)
		names := make([]string, len(topics)) // before any of them goes
		ids := map[string][16]byte{}         // that the request gives
		for i := range topics {
			names[i] = nameOrID(&topics[i])
			if topics[i].Topic == nil {
				ids[names[i]] = topics[i].TopicID
			}
		}
		resp.Topics = make([]kmsg.DeleteTopicsResponseTopic, 0, len(topics))
		var writes bulk
		for i := range topics {
			again, told := twice[names[i]]
			if told && !again {
				continue
			}
			resp.Topics = append(resp.Topics, kmsg.NewDeleteTopicsResponseTopic())
			dt := &resp.Topics[len(resp.Topics)-1]
			dt.Topic, dt.TopicID = topics[i].Topic, topics[i].TopicID
			if again {
				twice[names[i]] = false // one answer for all that name it, with the id if one gave it
				if id, given := ids[names[i]]; given {
					dt.TopicID = id
				}
				dt.ErrorCode, dt.ErrorMessage = code(errNamedTwice), message(errNamedTwice)
				continue
			}
			writes.do(func() {
				err := s.deleteTopic(ctx, r, &topics[i], dt)
				dt.ErrorCode, dt.ErrorMessage = code(err), message(err)
			})
		}
		writes.wait()
		r.Charge(quota.Mutations, 0)
		r.Finish(resp)
	})
}

func (s *topicHandler) deleteTopic(ctx context.Context, r *wire.Request, t *kmsg.DeleteTopicsRequestTopic, dt *kmsg.DeleteTopicsResponseTopic) error {
	row, err := s.topicToDelete(ctx, r, t)
	if err == nil && !mayOnTopic(r, acl.Delete, row.Name) {
		if err = kerr.TopicAuthorizationFailed; !hidden(r, row.Name) {
			dt.Topic = &row.Name
		}
	}
	if err == nil {
		err = backend.NotInternal(row)
	}
	if err == nil {
		dt.Topic, dt.TopicID = &row.Name, row.ID
		err = r.Mutate(len(row.Shards), r.Version >= 5)
	}
	if err == nil {
		err = s.changes.DeleteTopic(ctx, row.ID)
	}
	if errors.Is(err, metadata.ErrNotFound) {
		err = errNotHosted
	}
	return err
}

// nameOrID is what a topic is called; its name, whatever the request calls it,
// where that is known and the client may delete it.
func (s *topicHandler) nameOrID(r *wire.Request, t *kmsg.DeleteTopicsRequestTopic) string {
	if t.Topic != nil {
		return "name " + *t.Topic
	}
	if row, ok := s.cluster.TopicByID(t.TopicID); ok && couldDelete(r, row.Name) {
		return "name " + row.Name
	}
	return "id " + metadata.TopicID(t.TopicID).String()
}

func (s *topicHandler) topicToDelete(ctx context.Context, r *wire.Request, t *kmsg.DeleteTopicsRequestTopic) (*metadata.Topic, error) {
	if !s.cfg.DeleteTopics {
		return nil, refuse(kerr.TopicDeletionDisabled, "delete.topic.enable is false")
	}
	if t.Topic != nil && t.TopicID != [16]byte{} {
		return nil, refuse(kerr.InvalidRequest, "a topic is named by name or by id, not both")
	}
	if t.Topic == nil && t.TopicID == [16]byte{} {
		return nil, refuse(kerr.InvalidRequest, "a topic is named by name or by id: neither is there")
	}
	if t.Topic != nil {
		if !couldDelete(r, *t.Topic) { // he costs the metadata store nothing
			return s.TopicFor(r, acl.Describe, *t.Topic, metadata.TopicID{}, false)
		}
		return s.changes.FindTopic(ctx, *t.Topic)
	}
	if row, ok := s.cluster.TopicByID(t.TopicID); ok {
		return row, nil
	}
	return nil, kerr.UnknownTopicID
}

func couldDelete(r *wire.Request, topic string) bool {
	return r.Could(acl.Delete, acl.Cluster) || r.Could(acl.Delete, acl.Topic(topic))
}
