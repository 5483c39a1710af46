// Package streams is a member of a Streams group that processes nothing, for tests of the tools that
// show such groups. Only Java has a real one.
package streams

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/wal/sleep"
)

// counting reads a topic, repartitions it and counts it in a store.
func counting(group, source string) *kmsg.StreamsGroupHeartbeatRequestTopology {
	repartition := group + "-counts-repartition"
	return &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
		{SubtopologyID: "0", SourceTopics: []string{source}, RepartitionSinkTopics: []string{repartition}},
		{
			SubtopologyID: "1", RepartitionSourceTopics: []kmsg.TopicInfo{{Topic: repartition}},
			StateChangelogTopics: []kmsg.TopicInfo{{Topic: group + "-counts-changelog"}},
		},
	}}
}

// Join returns when the member has tasks. It sends no heartbeats after that, so it stays until it
// leaves or its session expires.
func Join(ctx context.Context, cl *kgo.Client, group, source string) (leave func() error, _ error) {
	member := rand.Text()
	req := &kmsg.StreamsGroupHeartbeatRequest{
		Group:                  group,
		MemberID:               member,
		RebalanceTimeoutMillis: 60_000,
		ProcessID:              &member,
		Topology:               counting(group, source),
		ActiveTasks:            []kmsg.TaskIDs{},
		StandbyTasks:           []kmsg.TaskIDs{},
		WarmupTasks:            []kmsg.TaskIDs{},
	}
	next := func(epoch int32) *kmsg.StreamsGroupHeartbeatRequest {
		return &kmsg.StreamsGroupHeartbeatRequest{Group: group, MemberID: member, MemberEpoch: epoch, RebalanceTimeoutMillis: -1}
	}

	for {
		resp, err := heartbeat(ctx, cl, req)
		if err != nil {
			return nil, err
		}
		if len(resp.ActiveTasks) > 0 {
			return func() error {
				_, err := heartbeat(ctx, cl, next(-1))
				return err
			}, nil
		}

		req = next(resp.MemberEpoch)
		sleep.For(ctx, pause)
	}
}

const pause = 50 * time.Millisecond

// heartbeat sends a request until a coordinator has taken it, or ctx ends.
func heartbeat(ctx context.Context, cl *kgo.Client, req *kmsg.StreamsGroupHeartbeatRequest) (resp *kmsg.StreamsGroupHeartbeatResponse, err error) {
	for {
		found := kadm.NewClient(cl).FindGroupCoordinators(ctx, req.Group)[req.Group]
		if err = found.Err; err == nil {
			resp, err = req.RequestWith(ctx, cl.Broker(int(found.NodeID)))
		}
		if err == nil {
			err = kerr.ErrorForCode(resp.ErrorCode)
		}
		if !kerr.IsRetriable(err) || !sleep.For(ctx, pause) {
			return resp, err
		}
	}
}
