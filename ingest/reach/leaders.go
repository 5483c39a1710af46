package reach

import (
	"bytes"
	"context"
	"encoding/json"
	"sync"

	"thermocline/metadata"
)

// Leaders announce themselves in the metadata store. Without it, a broker that has no replica of a shard
// would send clients to a dead leader for as long as the outage lasts. So it asks the others what they lead.
//
// The request is the byte 'L' on a transport.Talk. The response is 'L' and a JSON array of ledShard.
// A release before 0.4.0 refuses it.
const leadersRequest = "L"

type ledShard struct {
	Shard  metadata.ShardID    `json:"shard"`
	Broker metadata.BrokerID   `json:"broker"`
	Term   uint64              `json:"term"`
	InSync []metadata.BrokerID `json:"in_sync"`
	Closed bool                `json:"closed,omitempty"`
}

// LeadersResponse tells another broker of the shards that are led here.
func LeadersResponse(hints []metadata.LeaderHint) []byte {
	led := make([]ledShard, len(hints))
	for i, hint := range hints {
		led[i] = ledShard(hint)
	}

	body, _ := json.Marshal(led) // Numbers cannot fail.
	return append([]byte(leadersRequest), body...)
}

// FollowLeaders keeps a view's leaders up to date during each outage of its store, until ctx ends.
// It asks every broker, so ask must also respond for this one.
func FollowLeaders(ctx context.Context, view *metadata.View, ask func(context.Context, metadata.ReplicaID, []byte) ([]byte, error)) {
	for view.WaitFor(ctx, func() bool { return !view.Health().Healthy }) == nil && ctx.Err() == nil {
		within, cancel := context.WithTimeout(ctx, round)

		var asking sync.WaitGroup
		for _, other := range view.Cluster().Brokers {
			asking.Go(func() {
				if response, err := ask(within, other.Replica, []byte(leadersRequest)); err == nil {
					view.NoteLeaders(parseLeaders(response))
				}
			})
		}

		<-within.Done()
		asking.Wait()
		cancel()
	}
}

// parseLeaders finds none in a refusal.
func parseLeaders(response []byte) (hints []metadata.LeaderHint) {
	var led []ledShard
	body, ok := bytes.CutPrefix(response, []byte(leadersRequest))
	if !ok || json.Unmarshal(body, &led) != nil {
		return nil
	}

	for _, one := range led {
		hints = append(hints, metadata.LeaderHint(one))
	}
	return hints
}
