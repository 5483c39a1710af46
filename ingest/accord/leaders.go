package accord

import (
	"context"
	"sync"
	"time"

	"thermocline/metadata"
	"thermocline/wal/sleep"
)

// leaders knows who leads shards, and ends what is asked of somebody who does not any
// more.
type leaders struct {
	view    *metadata.View
	replica func(metadata.ShardID) (Replica, bool)

	mu    sync.Mutex
	asked map[*asked]struct{}
}

// asked is under way while somebody is believed to lead a shard.
type asked struct {
	shard  metadata.ShardID
	of     leader
	cancel context.CancelFunc
}

// leader is what is known of who leads a shard.
type leader struct {
	replica metadata.ReplicaID // 0: nobody is known to
	// sure: this broker's own replica says so. The metadata may be behind, since nobody
	// can write to them while etcd is away.
	sure bool
}

func (l *leaders) of(shard metadata.ShardID) leader {
	if r, ok := l.replica(shard); ok {
		if now := r.Leadership(); now.Leader != 0 && !now.Stale {
			return leader{metadata.ReplicaID(now.Leader), true}
		}
	}
	c := l.view.Cluster()
	if hint, ok := c.Leader(shard); ok {
		if b := c.Broker(hint.Broker); b != nil {
			return leader{b.Replica, false}
		}
	}
	return leader{}
}

// whom is who is asked in a try, from 0 on: who is known to lead. Where that may be out
// of date every other try goes to another replica of the shard; 0 if there is none.
func (l *leaders) whom(shard metadata.ShardID, known leader, try int) metadata.ReplicaID {
	if known.sure || known.replica != 0 && try%2 == 0 {
		return known.replica
	}
	row := l.view.Cluster().Shard(shard)
	if row == nil || len(row.Replicas) == 0 {
		return known.replica
	}
	members := row.Members()
	return members[try/2%len(members)].ID
}

// while returns a context that ends with ctx, or once something else than before is known
// of who leads the shard. end must be called.
func (l *leaders) while(ctx context.Context, shard metadata.ShardID, before leader) (_ context.Context, end func()) {
	ctx, cancel := context.WithCancel(ctx)
	q := &asked{shard, before, cancel}
	l.mu.Lock()
	l.asked[q] = struct{}{}
	l.mu.Unlock()
	if l.of(shard) != before {
		cancel()
	}
	return ctx, func() {
		l.mu.Lock()
		delete(l.asked, q)
		l.mu.Unlock()
		cancel()
	}
}

// rest passes the time before another try: shorter if another one leads. False: ctx has
// ended.
func (l *leaders) rest(ctx context.Context, shard metadata.ShardID, before leader, pause time.Duration) bool {
	while, end := l.while(ctx, shard, before)
	defer end()
	t := time.NewTimer(pause)
	defer t.Stop()
	select {
	case <-while.Done():
	case <-t.C:
	}
	return ctx.Err() == nil
}

// look ends what is out of date.
func (l *leaders) look() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for q := range l.asked {
		if l.of(q.shard) != q.of {
			q.cancel()
		}
	}
}

// pauseOf is the pause after so many tries that failed, from 0 on.
func pauseOf(tries int) time.Duration {
	return sleep.Backoff{Min: pauseMin, Max: pauseMax}.Pause(tries)
}
