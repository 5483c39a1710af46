package survey

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"thermocline/metadata"
)

// stuckAfter is how long entries may wait for a commit. A leader whose entries do not arrive gives way sooner.
const stuckAfter = 10 * time.Second

// commits knows for how long the shards that are led here have had entries and committed none. It
// writes nothing: an idle shard has committed all it has, and its leader steps down without a majority.
type commits struct {
	mu      sync.Mutex
	waiting map[metadata.ShardID]wait
}

// wait began when a shard was first seen with entries beyond a commit index.
type wait struct {
	commit uint64
	since  time.Time
}

// note takes the commit indexes of the shards that have entries beyond them.
func (c *commits) note(now time.Time, pending map[metadata.ShardID]uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()

	waiting := map[metadata.ShardID]wait{}
	for id, commit := range pending {
		w, known := c.waiting[id]
		if !known || w.commit != commit {
			w = wait{commit, now}
		}
		waiting[id] = w
	}
	c.waiting = waiting
}

func (c *commits) stuck(now time.Time) (ids []metadata.ShardID) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for id, w := range c.waiting {
		if now.Sub(w.since) >= stuckAfter {
			ids = append(ids, id)
		}
	}
	return ids
}

// watchCommits looks at the shards that are led here until the station ends.
func (s *Station) watchCommits() {
	for s.pause(beat) {
		pending := map[metadata.ShardID]uint64{}
		for _, r := range s.led() {
			ctx, cancel := context.WithTimeout(s.ctx, beat)
			status, err := r.Status(ctx)
			cancel()

			if err != nil || status.LastIndex > status.Commit { // one that does not respond commits nothing either
				pending[r.ID] = status.Commit
			}
		}
		s.commits.note(time.Now(), pending)
	}
}

func (c *Cluster) judgeCommits() {
	for _, b := range c.Brokers {
		stuck := c.shardsWith(func(s *Shard, _ Replica) bool { return s.Leader == b.ID && slices.Contains(b.stuck, s.ID) })
		if len(stuck) == 0 {
			continue
		}
		c.find(Critical, "brokers", fmt.Sprintf("nothing has been committed for %s in %s, led by broker %d: writes there wait", Span(stuckAfter.Seconds()), named("shard", stuck), b.ID),
			fmt.Sprintf("Its entries reach the disks of no majority. Check the MTU and the speed of the links from broker %d to the others, and run `thermocline doctor` on their machines.%s",
				b.ID, c.linkCauses(b.ID)))
	}
}

// linkCauses says which connections from and to some brokers fail, and why. It only explains other
// findings: a connection that nobody needs is not tried again, so its failure may be old.
func (c *Cluster) linkCauses(of ...metadata.BrokerID) string {
	var causes strings.Builder
	for _, from := range c.Brokers {
		for _, to := range c.Brokers {
			why, failed := from.unreachable[to.ID]
			if failed && (slices.Contains(of, from.ID) || slices.Contains(of, to.ID)) {
				fmt.Fprintf(&causes, " Broker %d cannot connect to broker %d: %s.", from.ID, to.ID, why)
			}
		}
	}
	return causes.String()
}
