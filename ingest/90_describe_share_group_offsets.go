package ingest

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/internal/kafkaerr"
	"thermocline/ingest/partition"
	"thermocline/ingest/wire"
	"thermocline/metadata"
)

// DescribeShareGroupOffsets v0-1. v1 adds the lag. As in Kafka, a partition that the group has not
// read has the start offset -1, also if the group or the topic does not exist.
func describeShareGroupOffsetsAPI(s *shareHandler) wire.API {
	return wire.Handle(wire.API{Key: 90, Name: "DescribeShareGroupOffsets", Max: 1, EntryBytes: 1536}, kmsg.NewPtrDescribeShareGroupOffsetsRequest, s.handleDescribeOffsets)
}

func (s *shareHandler) handleDescribeOffsets(r *wire.Request, req *kmsg.DescribeShareGroupOffsetsRequest) {
	if len(req.Groups) > maxGroupsPerRequest {
		r.Abort(tooMany("groups", len(req.Groups), maxGroupsPerRequest))
		return
	}
	if !takeTurn(r) {
		return
	}

	r.GoFor(shareOffsetsWait, func(ctx context.Context) {
		resp := kmsg.NewPtrDescribeShareGroupOffsetsResponse()
		size := answerSize{to: r}
		entries := 0

		for _, g := range req.Groups {
			for _, t := range g.Topics {
				entries += 1 + len(t.Partitions)
			}

			topics, err := s.describeOffsets(ctx, r, &g, entries)
			for i := 0; i < len(topics) && err == nil; i++ {
				if !size.add(len(topics[i].Topic) + 64*len(topics[i].Partitions)) {
					topics = nil
					err = kafkaerr.New(kerr.InvalidRequest, "the response would be too large: ask for fewer groups at a time")
				}
			}

			r.Failed = r.Failed || err != nil
			resp.Groups = append(resp.Groups, kmsg.DescribeShareGroupOffsetsResponseGroup{
				GroupID:      g.GroupID,
				Topics:       topics,
				ErrorCode:    code(err),
				ErrorMessage: kafkaerr.Message(err),
			})
		}
		r.Finish(resp)
	})
}

func (s *shareHandler) describeOffsets(ctx context.Context, r *wire.Request, g *kmsg.DescribeShareGroupOffsetsRequestGroup, entries int) (out []kmsg.DescribeShareGroupOffsetsResponseGroupTopic, err error) {
	if err := s.admit(r, acl.Describe, g.GroupID, entries); err != nil {
		return nil, err
	}
	if ctx.Err() != nil { // The request's earlier groups have used up its time.
		return nil, kerr.CoordinatorNotAvailable
	}

	found, err := s.askLeaders(ctx, describeShares, g.GroupID, func() map[metadata.ShardID][]shareOffset {
		return inShards(s.topicsAskedFor(g), nil)
	})
	if err != nil {
		return nil, err
	}

	offsets := map[partition.Key]shareOffset{}
	read := map[metadata.TopicID]bool{}
	for _, o := range found {
		offsets[o.key()] = o
		read[o.Topic] = true
	}
	asked := g.Topics
	if asked == nil {
		asked = s.wholeTopics(r, read)
	}

	for _, t := range asked {
		to := kmsg.DescribeShareGroupOffsetsResponseGroupTopic{Topic: t.Topic}
		no := denied(r, acl.Describe, acl.Topic(t.Topic))
		if row, ok := s.cluster.TopicByName(t.Topic); ok && no == nil {
			to.TopicID = row.ID
		}

		for _, p := range t.Partitions {
			o, ok := offsets[partition.Key{Topic: to.TopicID, Partition: p}]
			if !ok {
				o = shareOffset{Start: -1, Lag: -1}
			}
			to.Partitions = append(to.Partitions, kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{
				Partition:    p,
				StartOffset:  o.Start,
				LeaderEpoch:  o.LeaderEpoch,
				Lag:          o.Lag,
				ErrorCode:    code(no),
				ErrorMessage: kafkaerr.Message(no),
			})
		}
		out = append(out, to)
	}
	return out, nil
}

func (s *shareHandler) topicsAskedFor(g *kmsg.DescribeShareGroupOffsetsRequestGroup) (rows []*metadata.Topic) {
	if g.Topics == nil {
		return s.cluster.Topics()
	}

	seen := map[string]bool{}
	for _, t := range g.Topics {
		if row, ok := s.cluster.TopicByName(t.Topic); ok && !seen[t.Topic] {
			rows = append(rows, row)
			seen[t.Topic] = true
		}
	}
	return rows
}

// wholeTopics names all partitions of those topics that the client may know of.
func (s *shareHandler) wholeTopics(r *wire.Request, ids map[metadata.TopicID]bool) (topics []kmsg.DescribeShareGroupOffsetsRequestGroupTopic) {
	for id := range ids {
		if row, ok := s.cluster.TopicByID(id); ok && !hidden(r, row.Name) {
			t := kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: row.Name}
			for p := range row.Shards {
				t.Partitions = append(t.Partitions, int32(p))
			}
			topics = append(topics, t)
		}
	}

	slices.SortFunc(topics, func(a, b kmsg.DescribeShareGroupOffsetsRequestGroupTopic) int {
		return strings.Compare(a.Topic, b.Topic)
	})
	return topics
}
