package controller

import (
	"slices"
	"sync"
	"time"

	"thermocline/metadata"
)

// A cluster grows in this order: new shards, partitions, replicas, leaders. Brokers are added when the
// links are nearly full, and copying a replica takes more of them, while moving partitions frees them.

// growthSettles is how long the shards' loads may still be those of before a growth. Each is the mean of five
// minutes. Replicas wait no longer than that for partitions, which cannot move while the store is away.
const growthSettles = 10 * time.Minute

// lastChange remembers when this broker has last seen something that changes the shards' loads. Any goroutine may use it.
type lastChange struct {
	mu sync.Mutex
	at time.Time
}

// isRecent tells whether the change is under way, or has not settled yet.
func (l *lastChange) isRecent(underWay bool, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	if underWay {
		l.at = now
	}
	return !l.at.IsZero() && now.Sub(l.at) < growthSettles
}

// afterPartitions takes the steps out that can wait until a growth has moved its partitions.
func afterPartitions(steps []Step, cl *metadata.Cluster, topics []*metadata.Topic, g Goal) []Step {
	addsShard := func(s Step) bool { return s.Action == AddShard }
	growing := cl.Grown() || slices.ContainsFunc(steps, addsShard) || g.grown && partitionsMove(topics)
	if !growing {
		return steps
	}

	return slices.DeleteFunc(steps, func(s Step) bool {
		return !addsShard(s) && s.From != s.To && g.Leaving[s.From] == ""
	})
}

func partitionsMove(topics []*metadata.Topic) bool {
	return slices.ContainsFunc(topics, func(t *metadata.Topic) bool { return len(t.Wanted) > 0 })
}
