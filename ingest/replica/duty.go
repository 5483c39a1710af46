package replica

import (
	"context"

	"thermocline/wal/shard"
)

// Work runs beside a replica until ctx ends: when the broker stops, or the replica moves away.
type Work func(ctx context.Context, r *Replica)

// Duty is what a leader does for its shard. It is called once in each term in which
// this replica leads, when that has applied all that earlier terms have committed;
// ctx ends with leadership. The next term's call waits until it has returned. One
// that returns early has done its part for that term.
type Duty func(ctx context.Context, r *Replica, term uint64)

// leader is what carry needs of a runner.
type leader interface {
	Leadership() shard.Leadership
	Subscribe(fn func(shard.Leadership)) (cancel func())
}

// carry calls duty in each term that l leads, until ctx ends.
func carry(ctx context.Context, l leader, duty func(ctx context.Context, term uint64)) {
	changed, stop := changes(l)
	defer stop()
	for ctx.Err() == nil {
		if now := l.Leadership(); now.Ready {
			led, end := during(ctx, l, now.Term)
			duty(led, now.Term)
			<-led.Done()
			end()
			continue
		}
		select {
		case <-ctx.Done():
		case <-changed:
		}
	}
}

// changes has an element after each change of leadership, replicas or in-sync set.
func changes(l leader) (changed <-chan struct{}, stop func()) {
	c := make(chan struct{}, 1)
	return c, l.Subscribe(func(shard.Leadership) {
		select {
		case c <- struct{}{}:
		default:
		}
	})
}

// during is a context that ends when leadership in a term does.
func during(ctx context.Context, l leader, term uint64) (context.Context, func()) {
	led, cancel := context.WithCancel(ctx)
	look := func(now shard.Leadership) {
		if !now.Ready || now.Term != term {
			cancel()
		}
	}
	unsubscribe := l.Subscribe(look)
	look(l.Leadership()) // it may have ended before anybody was told
	return led, func() {
		unsubscribe()
		cancel()
	}
}
