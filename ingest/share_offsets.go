package ingest

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"thermocline/ingest/acl"
	"thermocline/ingest/group"
	"thermocline/ingest/internal/backend"
	"thermocline/ingest/internal/kafkaerr"
	"thermocline/ingest/partition"
	"thermocline/ingest/wire"
	"thermocline/metadata"
	"thermocline/wal/sleep"
)

const (
	// shareOffsetsWait bounds a request for share groups' offsets, and shareLeaderWait one attempt at a leader.
	shareOffsetsWait = 15 * time.Second
	shareLeaderWait  = 3 * time.Second
	// shareLeadersAtOnce bounds the leaders that one request waits for.
	shareLeadersAtOnce = 16
)

// shareHandler serves the offsets of share groups. Their coordinators know only the members: the
// offsets lie with the partitions, so it asks the leaders of the shards.
type shareHandler struct {
	*groupHandler
	ask func(ctx context.Context, to metadata.ReplicaID, request []byte) ([]byte, error)
}

// askCoordinator hands a request to a group's coordinator, and waits for the response.
func askCoordinator(ctx context.Context, coordinators Coordinators, id string, req kmsg.Request) (kmsg.Response, error) {
	done := make(chan kmsg.Response, 1)
	call := group.Call{Request: req, Done: ctx.Done(), Reply: func(resp kmsg.Response) { done <- resp }}
	if k := coordinators.Submit(id, call); k != nil {
		return nil, k
	}

	select {
	case resp := <-done:
		return resp, nil
	case <-ctx.Done():
		return nil, kerr.CoordinatorNotAvailable
	}
}

// checkEmpty returns nil if a share group exists and has no members. The group then forgets that it
// has read the given topics.
func checkEmpty(ctx context.Context, coordinators Coordinators, id string, forget ...kmsg.DeleteShareGroupOffsetsRequestTopic) error {
	resp, err := askCoordinator(ctx, coordinators, id, &kmsg.DeleteShareGroupOffsetsRequest{GroupID: id, Topics: forget})
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.(*kmsg.DeleteShareGroupOffsetsResponse).ErrorCode)
}

// admit checks the client's right on a group, that share groups have begun, and the request's size.
// entries counts its topics and partitions.
func (s *shareHandler) admit(r *wire.Request, op acl.Operation, id string, entries int) error {
	switch err := denied(r, op, acl.Group(id)); {
	case err != nil:
		return err
	case !s.hasShareState():
		return kafkaerr.New(kerr.UnsupportedVersion, notYetShareState)
	case len(id) > partition.MaxShareGroupName:
		return kafkaerr.New(kerr.InvalidGroupID, fmt.Sprintf("no group has an id of %d bytes", len(id)))
	case entries > maxShareEntries:
		return kafkaerr.New(kerr.InvalidRequest, tooMany("topics and partitions of the request", entries, maxShareEntries).Error())
	}
	return nil
}

// inShards lists the shards of these topics' partitions, each with the same offsets.
func inShards(topics []*metadata.Topic, offsets []shareOffset) map[metadata.ShardID][]shareOffset {
	shards := map[metadata.ShardID][]shareOffset{}
	for _, t := range topics {
		for _, id := range t.Shards {
			shards[id] = offsets
		}
	}
	return shards
}

// askLeaders sends a request to the leaders of the shards that route names, and returns the offsets
// of all their responses. Leaders change and partitions move, so after a failure it routes again.
func (s *shareHandler) askLeaders(ctx context.Context, op shareOp, id string, route func() map[metadata.ShardID][]shareOffset) ([]shareOffset, error) {
	var changed []shareOffset
	for attempt := 0; ; attempt++ {
		var mu sync.Mutex
		var found []shareOffset
		var all errgroup.Group
		all.SetLimit(shareLeadersAtOnce)

		shards := route()
		for _, shard := range slices.Sorted(maps.Keys(shards)) {
			all.Go(func() error {
				offsets, err := s.askLeader(ctx, &shareLeaderRequest{op: op, shard: shard, group: id, offsets: shards[shard]})
				mu.Lock()
				defer mu.Unlock()
				found = append(found, offsets...)
				return err
			})
		}

		err := all.Wait()
		found = append(found, changed...)
		if op == deleteShares {
			changed = found // The next attempt will not find them.
		}
		if err == nil || errors.Is(err, errSharesFull) {
			return found, err
		}

		if !sleep.For(ctx, sleep.Backoff{Min: 20 * time.Millisecond, Max: time.Second}.Pause(attempt)) {
			return nil, kafkaerr.New(kerr.CoordinatorNotAvailable, "the offsets of a share group lie with its partitions: "+err.Error())
		}
	}
}

var errSharesFull = kafkaerr.New(kerr.PolicyViolation, "a partition or its shard has no room for another share group: delete those that are not used")

func (s *shareHandler) askLeader(ctx context.Context, req *shareLeaderRequest) (offsets []shareOffset, err error) {
	ctx, cancel := context.WithTimeout(ctx, shareLeaderWait)
	defer cancel()

	var response []byte
	leader, _, known := s.cluster.Leader(req.shard)
	b, alive := backend.FindBroker(s.cluster.Brokers(), leader)
	if known && leader == s.cluster.Self() {
		response = req.serve(ctx, s.Replicas, s.coordinators)
	} else if !known || !alive || s.ask == nil {
		return nil, fmt.Errorf("shard %d has no leader", req.shard)
	} else if response, err = s.ask(ctx, b.Replica, req.encode()); err != nil {
		return nil, fmt.Errorf("the leader of shard %d does not respond: %w", req.shard, err)
	}

	if len(response) < 2 {
		return nil, fmt.Errorf("the leader of shard %d does not know share groups", req.shard)
	}
	switch code := int16(binary.BigEndian.Uint16(response)); code {
	case 0:
		return decodeShareOffsets(response[2:])
	case kerr.PolicyViolation.Code:
		return nil, errSharesFull
	default:
		return nil, fmt.Errorf("the leader of shard %d: %w", req.shard, kerr.ErrorForCode(code))
	}
}

// deleteOffsets deletes a group's shares in some topics, or in all if topics is nil, and returns them.
// A partition may move from a shard that is asked later to one that was asked earlier, so all are
// asked twice.
func (s *shareHandler) deleteOffsets(ctx context.Context, id string, topics []metadata.TopicID) (deleted []shareOffset, err error) {
	var only []shareOffset
	for _, topic := range topics {
		only = append(only, shareOffset{Topic: topic})
	}

	for range 2 {
		found, err := s.askLeaders(ctx, deleteShares, id, func() map[metadata.ShardID][]shareOffset { return inShards(s.cluster.Topics(), only) })
		if err != nil {
			return nil, err
		}
		deleted = append(deleted, found...)
	}
	return deleted, nil
}
