package shard

import (
	"context"
	"testing"
)

// A pin that nobody releases would keep its file on the disk until the next start.
func TestAbandonedPinIsReleased(t *testing.T) {
	c := newRunnerCluster(t, func(*Config) {})
	defer c.stop()
	l := c.ready()
	first, err := l.Snapshots.Pin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	first.Release()

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	busy := make(chan struct{})
	l.post(func() { <-busy })
	_, err = l.Snapshots.Pin(ctx)
	close(busy)
	if err == nil {
		t.Fatal("a shard that stands still has answered")
	}
	pinned, err := ask(t.Context(), l.queues, func() bool { return l.core.snapshots.files.pinned(first.File) })
	if pinned || err != nil {
		t.Errorf("%s is pinned: %v, %v", first.File, pinned, err)
	}
}
