package reach

import (
	"context"
	"slices"
	"sync"
	"time"

	"thermocline/metadata"
)

const (
	// askFor is how long a broker is asked after a client has needed it. It outlasts the client's pause before a retry.
	askFor = 30 * time.Second
	// confirmedFor is how long its response counts.
	confirmedFor = 3 * round
)

// UnheardLeaders asks the leaders that this broker's replicas do not hear whether they still lead.
// A replica cannot tell a cut link from a leader that is gone. It has one goroutine for each broker that is being asked.
type UnheardLeaders struct {
	// Ask has a deadline, and goes round a cut link.
	Ask func(context.Context, metadata.ReplicaID, []byte) ([]byte, error)

	mu    sync.Mutex
	asked map[metadata.ReplicaID]*unheardLeader
}

type unheardLeader struct {
	needed, responded time.Time
	led               []metadata.LeaderHint
}

// Leads tells whether a broker has just confirmed that it leads a shard. It does not block: the broker is asked
// in the background, until ctx ends at the latest.
func (u *UnheardLeaders) Leads(ctx context.Context, broker metadata.ReplicaID, shard metadata.ShardID) bool {
	u.mu.Lock()
	defer u.mu.Unlock()

	if u.asked == nil {
		u.asked = map[metadata.ReplicaID]*unheardLeader{}
	}
	leader := u.asked[broker]
	if leader == nil {
		leader = &unheardLeader{}
		u.asked[broker] = leader
		go u.follow(ctx, broker)
	}
	leader.needed = time.Now()

	leads := slices.ContainsFunc(leader.led, func(h metadata.LeaderHint) bool { return h.Shard == shard })
	return leads && time.Since(leader.responded) < confirmedFor
}

func (u *UnheardLeaders) follow(ctx context.Context, broker metadata.ReplicaID) {
	for {
		response, _ := u.Ask(ctx, broker, []byte(leadersRequest)) // A failure confirms nothing.
		if !u.note(broker, parseLeaders(response)) {
			return
		}

		select {
		case <-time.After(round):
		case <-ctx.Done():
			return
		}
	}
}

func (u *UnheardLeaders) note(broker metadata.ReplicaID, led []metadata.LeaderHint) (needed bool) {
	u.mu.Lock()
	defer u.mu.Unlock()

	leader := u.asked[broker]
	if time.Since(leader.needed) > askFor {
		delete(u.asked, broker)
		return false
	}

	leader.led, leader.responded = led, time.Now()
	return true
}
