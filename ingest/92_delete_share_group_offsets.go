package ingest

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"thermocline/ingest/acl"
	"thermocline/ingest/internal/kafkaerr"
	"thermocline/ingest/wire"
	"thermocline/metadata"
)

// DeleteShareGroupOffsets v0. The group must have no members.
func deleteShareGroupOffsetsAPI(s *shareHandler) wire.API {
	return wire.Handle(wire.API{Key: 92, Name: "DeleteShareGroupOffsets"}, kmsg.NewPtrDeleteShareGroupOffsetsRequest, s.handleDeleteOffsets)
}

func (s *shareHandler) handleDeleteOffsets(r *wire.Request, req *kmsg.DeleteShareGroupOffsetsRequest) {
	r.GoFor(shareOffsetsWait, func(ctx context.Context) {
		resp := kmsg.NewPtrDeleteShareGroupOffsetsResponse()
		if err := s.deleteTopicOffsets(ctx, r, req, resp); err != nil {
			resp.Topics, resp.ErrorCode, resp.ErrorMessage, r.Failed = nil, code(err), kafkaerr.Message(err), true
		}
		r.Finish(resp)
	})
}

func (s *shareHandler) deleteTopicOffsets(ctx context.Context, r *wire.Request, req *kmsg.DeleteShareGroupOffsetsRequest, resp *kmsg.DeleteShareGroupOffsetsResponse) error {
	if err := s.admit(r, acl.Delete, req.GroupID, len(req.Topics)); err != nil {
		return err
	}

	var valid []kmsg.DeleteShareGroupOffsetsRequestTopic
	ids := map[metadata.TopicID]bool{}
	for _, t := range req.Topics {
		row, err := s.TopicFor(r, acl.Read, t.Topic, metadata.TopicID{}, false)
		to := kmsg.DeleteShareGroupOffsetsResponseTopic{Topic: t.Topic, ErrorCode: code(err), ErrorMessage: kafkaerr.Message(err)}
		if err == nil {
			to.TopicID, ids[row.ID] = row.ID, true
			valid = append(valid, t)
		}
		resp.Topics = append(resp.Topics, to)
	}

	if err := checkEmpty(ctx, s.coordinators, req.GroupID, valid...); err != nil {
		return err
	}
	if len(ids) == 0 {
		return nil
	}

	deleted, err := s.deleteOffsets(ctx, req.GroupID, slices.Collect(maps.Keys(ids)))
	had := map[metadata.TopicID]bool{}
	for _, o := range deleted {
		had[o.Topic] = true
	}
	for i := range resp.Topics {
		if to := &resp.Topics[i]; to.ErrorCode == 0 && !had[to.TopicID] {
			to.TopicID, to.ErrorCode, to.ErrorMessage = [16]byte{}, kerr.UnknownTopicOrPartition.Code, new("the group has no offsets in this topic")
		}
	}
	return err
}

// emptyShareGroups deletes the offsets of the share groups among those that are about to be deleted,
// so that a failure leaves none without its group. It returns the groups that must not be deleted.
func (s *shareHandler) emptyShareGroups(ctx context.Context, r *wire.Request, groups []string) map[string]*kerr.Error {
	var mu sync.Mutex
	var all errgroup.Group
	all.SetLimit(4 * shareLeadersAtOnce)
	refused := map[string]*kerr.Error{}
	for _, id := range groups {
		if !r.Could(acl.Delete, acl.Group(id)) {
			continue
		}
		all.Go(func() error {
			err := checkEmpty(ctx, s.coordinators, id)
			if err == nil {
				_, err = s.deleteOffsets(ctx, id, nil)
			} else if !kerr.IsRetriable(err) && !errors.Is(err, kerr.NonEmptyGroup) {
				return nil // It is no share group.
			}
			mu.Lock()
			defer mu.Unlock()
			refused[id] = kafkaerr.Of(err)
			return nil
		})
	}
	_ = all.Wait() // None returns an error.
	return refused
}
