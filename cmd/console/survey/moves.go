package survey

import (
	"fmt"
	"slices"

	"thermocline/metadata"
)

// MovingHere is part of a broker's remark on a replica that it gets. That alone is no reason to act.
const MovingHere = "is moving here"

// isUnderWay is false of a transfer that is done, which stays listed for a while.
func (t Transfer) isUnderWay() bool { return t.Partitions+t.Slots > 0 }

func (c *Cluster) judgeMoves() {
	for _, s := range c.Shards {
		if why := moveFailure(c, &s); why != "" {
			c.find(Warning, "brokers", fmt.Sprintf("the move of a replica of shard %d to broker %d is held up, and is tried again: %s", s.ID, s.Move.To, why), "")
		}
	}

	if moving := c.shardsWith(func(s *Shard, _ Replica) bool { return s.Move != nil }); len(moving) > 0 {
		c.find(Notice, "brokers", fmt.Sprintf("replicas of %s are moving", named("shard", moving)), "Clients are served meanwhile.")
	}
	if slices.ContainsFunc(c.Transfers, Transfer.isUnderWay) {
		c.find(Notice, "brokers", "partitions are moving between shards", "Clients are served meanwhile.")
	}
}

// moveFailure says why a shard's new replica does not get on. It is empty if no reason is known.
func moveFailure(c *Cluster, s *Shard) string {
	if s.Move == nil {
		return ""
	}

	peerOf := map[metadata.BrokerID]metadata.BrokerID{s.Leader: s.Move.To, s.Move.To: s.Leader}
	for _, b := range c.Brokers {
		if peer, involved := peerOf[b.ID]; involved && b.unreachable[peer] != "" {
			return fmt.Sprintf("broker %d cannot connect to broker %d: %s", b.ID, peer, b.unreachable[peer])
		}
	}
	return s.Move.Error
}
