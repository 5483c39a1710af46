package ingest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/internal/backend"
	"thermocline/ingest/mirrored"
	"thermocline/ingest/quota"
	"thermocline/ingest/wire"
	"thermocline/metadata"
	"thermocline/metadata/settings"
)

// CreateTopics v2-7.
//
// v4 lets partitions and replication factor be -1 for the defaults, v5 returns
// counts and configs, v6 knows THROTTLING_QUOTA_EXCEEDED,
// v7 the topic id. The replication factor is the shard's:
// as many as the shards have is accepted, and the answer tells the real one. So a manual
// assignment may name some or all replicas of a shard. It is followed in the leaders, and in
// the order of the followers where a shard has that.
func createTopicsAPI(s *topicHandler) wire.API {
	return wire.Handle(wire.API{Key: 19, Name: "CreateTopics", Min: 2, Max: 7}, kmsg.NewPtrCreateTopicsRequest, s.handleCreateTopics)
}

func (s *topicHandler) handleCreateTopics(r *wire.Request, req *kmsg.CreateTopicsRequest) {
	r.GoFor(adminWait(req.TimeoutMillis), func(ctx context.Context) {
		resp := kmsg.NewPtrCreateTopicsResponse()
		twice := duplicates(req.Topics, func(t *kmsg.CreateTopicsRequestTopic) string { return t.Topic })
		resp.Topics = make([]kmsg.CreateTopicsResponseTopic, 0, len(req.Topics))
		var writes bulk
		for i := range req.Topics {
			t := &req.Topics[i]
			if again, told := twice[t.Topic]; again {
				twice[t.Topic] = false // one answer for all that name it
				resp.Topics = append(resp.Topics, createFailed(t.Topic, errNamedTwice))
				continue
			} else if told {
				continue
			}
			nt, err := s.admitTopic(r, req, t) // in order, so that a quota lets the first ones pass
			resp.Topics = append(resp.Topics, createFailed(t.Topic, err))
			if ct := &resp.Topics[len(resp.Topics)-1]; err == nil {
				writes.do(func() { *ct = s.createTopic(ctx, r, nt, req.ValidateOnly) })
			}
		}
		writes.wait()
		r.Charge(quota.Mutations, 0)
		r.Finish(resp)
	})
}

var errNamedTwice = refuse(kerr.InvalidRequest, "the request names the topic twice")

// adminWait is a client's timeout_ms within bounds.
func adminWait(ms int32) time.Duration {
	if ms <= 0 {
		return metadataWait
	}
	return min(time.Duration(ms)*time.Millisecond, 4*metadataWait)
}

// duplicates tells which names appear more than once.
func duplicates[T any](list []T, name func(*T) string) map[string]bool {
	seen := make(map[string]bool, len(list))
	twice := map[string]bool{}
	for i := range list {
		n := name(&list[i])
		if seen[n] {
			twice[n] = true
		}
		seen[n] = true
	}
	return twice
}

func createFailed(name string, err error) kmsg.CreateTopicsResponseTopic {
	ct := kmsg.NewCreateTopicsResponseTopic()
	ct.Topic, ct.ErrorCode, ct.ErrorMessage = name, code(err), message(err)
	ct.NumPartitions, ct.ReplicationFactor = -1, -1
	return ct
}

// admitTopic checks a topic of a request, and charges the client's quota for it.
func (s *topicHandler) admitTopic(r *wire.Request, req *kmsg.CreateTopicsRequest, t *kmsg.CreateTopicsRequestTopic) (NewTopic, error) {
	if n := len(req.Topics); n > maxCreateTopics {
		return NewTopic{}, refuse(kerr.InvalidRequest, fmt.Sprintf("the request names %d topics, at most %d are allowed", n, maxCreateTopics))
	}
	if !mayOnTopic(r, acl.Create, t.Topic) {
		return NewTopic{}, kerr.TopicAuthorizationFailed
	}
	nt, err := s.newTopic(r, t)
	if err == nil && !req.ValidateOnly {
		err = r.Mutate(nt.Partitions, r.Version >= 6)
	}
	return nt, err
}

func (s *topicHandler) createTopic(ctx context.Context, r *wire.Request, nt NewTopic, validateOnly bool) kmsg.CreateTopicsResponseTopic {
	ct := kmsg.NewCreateTopicsResponseTopic()
	ct.Topic, ct.NumPartitions, ct.ReplicationFactor = nt.Name, int32(nt.Partitions), nt.ReplicationFactor
	if !validateOnly {
		row, err := s.changes.CreateTopic(ctx, nt)
		if err != nil {
			return createFailed(nt.Name, err)
		}
		s.warnOfIgnored(settings.OfTopics, "topic "+nt.Name, nt.Config)
		ct.TopicID, ct.NumPartitions = row.ID, int32(len(row.Shards))
		if len(row.Shards) > 0 {
			if n := len(backend.NewPlacement(s.cluster).Of(row.Shards[0]).Replicas); n > 0 {
				ct.ReplicationFactor = int16(n)
			}
		}
	}
	if !r.Could(acl.DescribeConfigs, acl.Topic(nt.Name)) {
		ct.ConfigErrorCode, ct.NumPartitions, ct.ReplicationFactor = kerr.TopicAuthorizationFailed.Code, -1, -1
		return ct
	}
	d := configDescriber{srv: s.brokerSettings, values: s.settings()}
	for _, c := range d.topic(nt.Config, nil) {
		ct.Configs = append(ct.Configs, kmsg.CreateTopicsResponseTopicConfig{
			Name: c.Name, Value: c.Value, ReadOnly: c.ReadOnly, Source: int8(c.Source), IsSensitive: c.IsSensitive,
		})
	}
	return ct
}

// newTopic checks everything that can be checked without the store.
func (s *topicHandler) newTopic(r *wire.Request, t *kmsg.CreateTopicsRequestTopic) (NewTopic, error) {
	nt := NewTopic{Name: t.Topic, Partitions: int(t.NumPartitions), ReplicationFactor: t.ReplicationFactor, Config: map[string]string{}}
	if err := metadata.CheckTopicName(t.Topic); err != nil {
		return nt, err
	}
	if _, ok := s.cluster.TopicByName(t.Topic); ok {
		return nt, refuse(kerr.TopicAlreadyExists, fmt.Sprintf("topic %q already exists", t.Topic))
	}
	if other, ok := s.cluster.Collision(t.Topic); ok && hidden(r, other.Name) {
		return nt, refuse(kerr.InvalidTopicException, fmt.Sprintf("the name %q is not available", t.Topic))
	} else if ok {
		return nt, refuse(kerr.InvalidTopicException, fmt.Sprintf("topic %q collides with topic %q: they differ only in '.' and '_'", t.Topic, other.Name))
	}
	for _, c := range t.Configs {
		if c.Value == nil || len(*c.Value) > maxConfigValue {
			return nt, refuse(kerr.InvalidConfig, fmt.Sprintf("value of %s is null or longer than %d bytes", c.Name, maxConfigValue))
		}
		nt.Config[c.Name] = *c.Value
	}

	settings.Normalize(nt.Config)
	delete(nt.Config, settings.MirrorEnded) // Only a cut-over sets it.
	if err := cmp.Or(settings.CheckTopic(nt.Config, s.configLimits()), admitTable(r, t.Topic, nil, nt.Config, nil)); err != nil {
		return nt, err
	}
	if metadata.FirstEpochBase(nt.Config) > 0 && s.cluster.StateVersion() < mirrored.StateVersion {
		return nt, refuse(kerr.InvalidConfig, "not every broker knows mirrored topics yet: finish the upgrade first")
	}
	if len(t.ReplicaAssignment) > 0 {
		if nt.Partitions != -1 || nt.ReplicationFactor != -1 {
			return nt, refuse(kerr.InvalidRequest, "partitions and replication factor must be -1 beside a replica assignment")
		}
		lists, err := byPartition(t.ReplicaAssignment)
		if err != nil {
			return nt, err
		}
		if nt.Leaders, err = s.assignedLeaders(lists); err != nil {
			return nt, err
		}
		nt.Partitions, nt.Shards = len(lists), s.assignedShards(lists)
	}
	if nt.Partitions == -1 {
		nt.Partitions = int(s.cfg.NumPartitions)
	}
	if nt.ReplicationFactor == -1 {
		nt.ReplicationFactor = s.defaultReplicas()
	}
	most := s.mostReplicas()
	switch {
	case nt.ReplicationFactor < 1, nt.ReplicationFactor > most && nt.Partitions >= 1: // in Kafka's order
		return nt, refuse(kerr.InvalidReplicationFactor,
			fmt.Sprintf("replication factor is %d: write 1 to %d (every partition has the replicas of its shard; shard.replicas is %d)", nt.ReplicationFactor, most, s.cfg.ShardReplicas))
	case nt.Partitions < 1 || nt.Partitions > maxPartitionsPerTopic:
		return nt, refuse(kerr.InvalidPartitions, fmt.Sprintf("number of partitions is %d: write 1 to %d", nt.Partitions, maxPartitionsPerTopic))
	}
	return nt, nil
}

// byPartition puts the lists of an assignment in order.
func byPartition(list []kmsg.CreateTopicsRequestTopicReplicaAssignment) ([][]int32, error) {
	if len(list) > maxPartitionsPerTopic {
		return nil, refuse(kerr.InvalidPartitions, fmt.Sprintf("number of partitions is %d: write at most %d", len(list), maxPartitionsPerTopic))
	}
	lists, seen := make([][]int32, len(list)), make([]bool, len(list))
	for _, a := range list {
		if a.Partition < 0 || int(a.Partition) >= len(list) || seen[a.Partition] {
			return nil, refuse(kerr.InvalidReplicaAssignment, "partitions of an assignment must be numbered from 0 without gaps")
		}
		lists[a.Partition], seen[a.Partition] = a.Replicas, true
	}
	return lists, nil
}

// assignedLeaders checks an assignment, and returns the first broker of each partition; nil if
// one of them is home to no shard that takes new partitions, so that the controller chooses.
func (s *topicHandler) assignedLeaders(lists [][]int32) (leaders []metadata.BrokerID, _ error) {
	var shards [][]int32
	place, homes := backend.NewPlacement(s.cluster), map[int32]bool{}
	for _, id := range s.knownShards() {
		if replicas := place.Of(id).Replicas; len(replicas) > 0 {
			shards = append(shards, replicas)
			if row, _ := s.cluster.Shard(id); !row.Pinned {
				homes[replicas[0]] = true
			}
		}
	}
	for _, list := range lists {
		if len(list) != len(lists[0]) {
			return nil, refuse(kerr.InvalidReplicaAssignment, fmt.Sprintf("expected %d replicas for each partition, found %d", len(lists[0]), len(list)))
		}
		if !slices.ContainsFunc(shards, func(replicas []int32) bool { return among(list, replicas) }) {
			return nil, refuse(kerr.InvalidReplicaAssignment, fmt.Sprintf("replicas %v are not among those of any shard: leave placement to the cluster", list))
		}
		if homes[list[0]] {
			leaders = append(leaders, metadata.BrokerID(list[0]))
		}
	}
	if len(leaders) < len(lists) {
		return nil, nil
	}
	return leaders, nil
}

// assignedShards finds for each list of an assignment a shard whose replicas begin with it. It
// returns nil if one has none, or names only its leader, so that the controller chooses.
func (s *topicHandler) assignedShards(lists [][]int32) (shards []metadata.ShardID) {
	place, known := backend.NewPlacement(s.cluster), s.knownShards()
	for i, list := range lists {
		fit := slices.DeleteFunc(slices.Clone(known), func(id metadata.ShardID) bool {
			row, _ := s.cluster.Shard(id)
			replicas := place.Of(id).Replicas
			return row.Pinned || len(list) < 2 || len(list) > len(replicas) || !slices.Equal(replicas[:len(list)], list)
		})
		if len(fit) == 0 {
			return nil
		}
		shards = append(shards, fit[i%len(fit)])
	}
	return shards
}

// among tells whether a list names some of the replicas, each once.
func among(list, replicas []int32) bool {
	for i, b := range list {
		if !slices.Contains(replicas, b) || slices.Contains(list[:i], b) {
			return false
		}
	}
	return len(list) > 0
}
