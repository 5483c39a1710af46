package controller

import (
	"slices"
	"sync"
	"time"

	"thermocline/metadata"
)

// unevenFor is longer than the five minutes after which each shard reports its load, at a time of its own.
// When an even load begins or ends, the first reports make it look uneven.
const unevenFor = 6 * time.Minute

// unevenness remembers since when the loads have called for other leaders. Any goroutine may use it.
type unevenness struct {
	mu    sync.Mutex
	since time.Time
}

// isNew tells that leaders would move for loads which not all shards have had the time to report.
func (u *unevenness) isNew(cl *metadata.Cluster, g Goal, now time.Time) bool {
	uneven := movesForLoad(cl, g)

	u.mu.Lock()
	defer u.mu.Unlock()

	if !uneven {
		u.since = time.Time{}
	} else if u.since.IsZero() {
		u.since = now
	}
	return uneven && now.Sub(u.since) < unevenFor
}

// forget is for an outage of the metadata store, in which no shard can report.
func (u *unevenness) forget() {
	u.mu.Lock()
	defer u.mu.Unlock()

	u.since = time.Time{}
}

// movesForLoad tells that a leader would move which stays if only the numbers of leaders are evened.
func movesForLoad(cl *metadata.Cluster, g Goal) bool {
	if len(cl.Loads) == 0 {
		return false
	}

	g.Even, g.moved = true, false
	byLoad, _ := Plan(cl, g)
	if len(byLoad) == 0 {
		return false
	}

	g.moved = true
	byNumber, _ := Plan(cl, g)
	return !slices.EqualFunc(byLoad, byNumber, func(a, b Step) bool { return a.Shard == b.Shard && a.To == b.To })
}
