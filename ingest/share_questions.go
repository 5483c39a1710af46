package ingest

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/fetch"
	"thermocline/ingest/internal/kafkaerr"
	"thermocline/ingest/partition"
	"thermocline/metadata"
)

// shareQuestions are what a partition's leader asks the coordinator of a share group, which may be
// on another broker.
type shareQuestions struct {
	leaders *shareHandler
	// allKnow tells whether all brokers know the questions that came with group.ShareTopicsLevel.
	allKnow func() bool
}

// findGroup returns nil if a share group exists. Its errors are those that share consumers retry.
func (s shareQuestions) findGroup(ctx context.Context, id string) error {
	_, err := s.askGroup(ctx, &shareLeaderRequest{op: findShareGroup, group: id})
	return forShareConsumer(err)
}

// isAdded tells whether a partition was added to a topic that the group was already reading.
func (s shareQuestions) isAdded(ctx context.Context, id string, key partition.Key) (bool, error) {
	if !s.allKnow() {
		return false, nil
	}

	about := []shareOffset{{Topic: key.Topic, Partition: key.Partition}}
	added, err := s.askGroup(ctx, &shareLeaderRequest{op: isAddedPartition, group: id, offsets: about})
	return added, forShareConsumer(err)
}

// claimLastAttempt is fetch.ShareOptions.ClaimLastAttempt. While the coordinator does not respond,
// the record waits.
func (s shareQuestions) claimLastAttempt(ctx context.Context, a fetch.LastAttempt, lockMillis int64) bool {
	if !s.allKnow() {
		return true
	}

	about := []shareOffset{{Topic: a.Key.Topic, Partition: a.Key.Partition, Start: a.Offset}}
	granted, err := s.askGroup(ctx, &shareLeaderRequest{op: claimLastAttempt, group: a.Group, offsets: about, member: a.Member, lockMillis: lockMillis})
	return err == nil && granted
}

// askGroup sends a request to the broker that has the group's coordinator, and returns its yes or no.
func (s shareQuestions) askGroup(ctx context.Context, req *shareLeaderRequest) (bool, error) {
	slots := s.leaders.cluster.CoordinatorSlots()
	if len(slots) == 0 {
		return false, kerr.CoordinatorNotAvailable
	}

	req.shard = slots[metadata.CoordinatorSlot(req.group, len(slots))]
	confirmed, err := s.leaders.askLeader(ctx, req)
	return len(confirmed) > 0, err
}

// forShareConsumer turns a coordinator's error into one that a ShareFetch may have.
func forShareConsumer(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, kerr.GroupIDNotFound):
		return kafkaerr.New(kerr.UnknownServerError, "there is no such share group: join it before fetching")
	}
	return kafkaerr.New(kerr.KafkaStorageError, "a share group begins to read a partition when its coordinator responds: "+err.Error())
}
