package main

import (
	"context"
	"errors"
	"net"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

func TestListingWaitsForALeaderThatDied(t *testing.T) {
	dead := &net.OpError{Op: "dial", Err: errors.New("connection refused")}
	unreachable := &kadm.ShardErrors{Name: "ListOffsets", Errs: []kadm.ShardError{{Err: dead}}}
	asked := 0
	_, err := listOffsetsUntil(t.Context(), func(context.Context) (kadm.ListedOffsets, error) {
		if asked++; asked < 3 {
			return nil, unreachable
		}
		return kadm.ListedOffsets{}, nil
	})
	if err != nil || asked != 3 {
		t.Errorf("a leader that is replaced: expected the third answer, found %v after %d", err, asked)
	}

	asked = 0
	_, err = listOffsetsUntil(t.Context(), func(context.Context) (kadm.ListedOffsets, error) {
		asked++
		return nil, kerr.UnknownTopicOrPartition
	})
	if !errors.Is(err, kerr.UnknownTopicOrPartition) || asked != 1 {
		t.Errorf("a topic that is not there: expected to be told at once, found %v after %d", err, asked)
	}

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	asked = 0
	_, err = listOffsetsUntil(ctx, func(ctx context.Context) (kadm.ListedOffsets, error) {
		if asked++; asked == 2 { // the time is over while it asks
			cancel()
			return nil, ctx.Err()
		}
		return nil, unreachable
	})
	if !errors.Is(err, dead) {
		t.Errorf("no leader in time: expected the last error, found %v", err)
	}
}

func TestUnderReplicatedTopics(t *testing.T) {
	all := []int32{1, 2, 3}
	well := kadm.PartitionDetail{Leader: 1, Replicas: all, ISR: all}
	got := underReplicated(kadm.TopicDetails{
		"well":  {Topic: "well", Partitions: kadm.PartitionDetails{0: well}},
		"short": {Topic: "short", Partitions: kadm.PartitionDetails{0: well, 1: {Partition: 1, Leader: 1, Replicas: all, ISR: all[:2]}}},
		"unled": {Topic: "unled", Partitions: kadm.PartitionDetails{0: {Leader: -1, Replicas: all, ISR: all}}},
	})
	if !slices.Equal(got, []string{"short", "unled"}) {
		t.Errorf("found %v", got)
	}
	b := fakeCluster(t)
	if out := mustCLI(t, "", "topic", "describe", "--under-replicated", "-o", "json", "-b", b); out != "[]\n" {
		t.Errorf("while all is well: %q", out)
	}
	if _, err := execute(t, "", "topic", "describe", "mistyped", "--under-replicated", "-b", b); err == nil {
		t.Error("a topic that does not exist was found well")
	}
}
