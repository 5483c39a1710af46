package ingest

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/audit"
	"thermocline/ingest/group"
	"thermocline/ingest/group/topology"
	"thermocline/ingest/wire"
	"thermocline/metadata"
	"thermocline/metadata/settings"
)

// StreamsGroupHeartbeat v0 (KIP-1071): join with a topology, stay, learn the tasks and leave. The
// internal topics that the group lacks are created before the response leaves, as if the member
// had sent CreateTopics.
func streamsGroupHeartbeatAPI(s streamsHandler) wire.API {
	return wire.Handle(wire.API{Key: 88, Name: "StreamsGroupHeartbeat"}, kmsg.NewPtrStreamsGroupHeartbeatRequest, s.handleHeartbeat)
}

// streamsHandler joins a Streams group's coordinator with the creation of its topics.
type streamsHandler struct {
	groups *groupHandler
	topics *topicHandler
}

func (s streamsHandler) handleHeartbeat(r *wire.Request, req *kmsg.StreamsGroupHeartbeatRequest) {
	if err := s.admit(r, req); err != nil {
		r.Finish(&kmsg.StreamsGroupHeartbeatResponse{ErrorCode: code(err), ErrorMessage: message(err)})
		return
	}

	answered := make(chan kmsg.Response, 1)
	s.groups.callGroup(r, req.Group, req, func(resp kmsg.Response, k *kerr.Error) {
		if k != nil {
			resp = group.ErrorResponse(req, k)
		}
		answered <- resp
	})

	r.Go(func() { // a coordinator's goroutine must not wait for topics
		select {
		case <-r.Context().Done():
			r.Abort(r.Context().Err())
		case resp := <-answered:
			if missing, ok := resp.(*group.MissingTopics); ok {
				resp = s.createInternal(r, missing)
			}
			r.Finish(resp)
		}
	})
}

// admit checks the topics that a topology names.
func (s streamsHandler) admit(r *wire.Request, req *kmsg.StreamsGroupHeartbeatRequest) error {
	if !s.groups.hasShareState() {
		return refuse(kerr.UnsupportedVersion, notYetShareState)
	}
	if req.Topology == nil || !r.Could(acl.Read, acl.Group(req.Group)) { // the group is refused first
		return nil
	}

	names := topology.Topics(req.Topology.Subtopologies)
	for _, name := range names {
		if err := metadata.CheckTopicName(name); err != nil {
			return refuse(kerr.StreamsInvalidTopology, fmt.Sprintf("The topology is invalid: %v.", err))
		}
	}
	if namesHiddenTopic(r, req.Group, names) {
		return kerr.TopicAuthorizationFailed
	}
	return nil
}

// createInternal creates the topics that a Streams group lacks, and adds to the response's status
// why one could not be. What is left over is tried again at the next heartbeat.
func (s streamsHandler) createInternal(r *wire.Request, missing *group.MissingTopics) kmsg.Response {
	ctx, cancel := context.WithTimeout(r.Context(), autoCreateWait)
	defer cancel()

	var writes bulk
	failures := make([]error, len(missing.Topics))
	started := 0
	for i, t := range missing.Topics {
		if _, exists := s.topics.cluster.TopicByName(t.Topic); exists || started == maxAutoCreate {
			continue
		}

		nt, err := s.admitInternal(r, t)
		failures[i] = err
		if err != nil {
			continue
		}

		started++
		writes.do(func() {
			if _, err := s.topics.changes.CreateTopic(ctx, nt); err == nil {
				s.topics.warnOfIgnored(settings.OfTopics, "topic "+nt.Name, nt.Config)
				r.Audit(audit.Event{Resource: acl.Topic(nt.Name).String(), Detail: "created for a Streams group", Outcome: audit.Done})
			} else if !errors.Is(err, metadata.ErrExists) { // another member was quicker
				failures[i] = err
			}
		})
	}
	writes.wait()

	resp := missing.StreamsGroupHeartbeatResponse
	if i := slices.IndexFunc(failures, func(err error) bool { return err != nil }); i >= 0 {
		resp.Status[len(resp.Status)-1].StatusDetail += fmt.Sprintf("; %s cannot be created: %v", missing.Topics[i].Topic, failures[i])
	}
	return resp
}

// admitInternal is admitTopic for an internal topic of a Streams group.
func (s streamsHandler) admitInternal(r *wire.Request, t kmsg.TopicInfo) (NewTopic, error) {
	if !mayOnTopic(r, acl.Create, t.Topic) {
		return NewTopic{}, kerr.TopicAuthorizationFailed
	}

	asked := kmsg.CreateTopicsRequestTopic{Topic: t.Topic, NumPartitions: t.NumPartitions, ReplicationFactor: t.ReplicationFactor}
	if asked.ReplicationFactor == 0 {
		asked.ReplicationFactor = -1
	}
	for _, c := range t.Configs {
		asked.Configs = append(asked.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: c.Key, Value: &c.Value})
	}

	nt, err := s.topics.newTopic(r, &asked)
	if err == nil {
		err = r.Mutate(nt.Partitions, true)
	}
	return nt, err
}
