package ingest

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/backend"
	"thermocline/metadata"
	"thermocline/wal/shard"
	"thermocline/wal/sleep"
)

// A client that has lost a leader asks for metadata at once. If the response names the dead broker, or nobody,
// the client leaves a pause of its own before it asks again: 5 s with franz-go, where an election takes one.
// So the response waits for an election that concerns it, and for a second one if the votes were split.
const (
	electionWait = 3 * time.Second
	electionPoll = 10 * time.Millisecond
	// hangUpCounts is how long a leader that has hung up counts as lost. Clients notice a killed broker
	// within milliseconds, and its followers only once it has missed a heartbeat.
	hangUpCounts = time.Second
)

// elections watches the shards of a request, for replicas on this broker that expect a new leader soon.
type elections struct {
	replicas backend.Replicas
	hungUp   func(replica uint64, within time.Duration) bool // may be nil
	shards   []metadata.ShardID
}

// electionsFor finds the elections in the shards of the requested topics.
func electionsFor(s *partitions, req *kmsg.MetadataRequest, all bool) elections {
	e := elections{replicas: s.Replicas, hungUp: s.hungUp, shards: s.knownShards()}
	if all || !e.pending() {
		return e
	}

	requested := map[metadata.ShardID]bool{}
	seen := map[metadata.TopicID]bool{}
	for i := range req.Topics {
		topic, found := s.requestedTopic(&req.Topics[i])
		if !found || seen[topic.ID] {
			continue
		}

		seen[topic.ID] = true
		for _, id := range topic.Shards {
			requested[id] = true
		}
	}

	e.shards = slices.DeleteFunc(e.shards, func(id metadata.ShardID) bool { return !requested[id] })
	return e
}

// pending looks at all shards each time, since those of one lost broker do not notice that at the same moment.
func (e *elections) pending() bool {
	return slices.ContainsFunc(e.shards, func(id metadata.ShardID) bool {
		replica, here := e.replicas.Replica(id)
		return here && e.expected(replica.Leadership())
	})
}

func (e *elections) expected(l shard.Leadership) bool {
	return l.Electing || e.hungUp != nil && e.hungUp(uint64(l.Leader), hangUpCounts)
}

// await returns once the shards have leaders, or no longer expect any, or ctx has ended.
func (e *elections) await(ctx context.Context) {
	for waits := true; waits && e.pending(); {
		waits = sleep.For(ctx, electionPoll)
	}
}
