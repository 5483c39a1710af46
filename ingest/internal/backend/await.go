package backend

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/wal/shard"
)

// Wait bounds all waits of one request together. Its time starts with the first of them.
type Wait struct {
	Max time.Duration
	// Writes makes it wait for a frozen partition too, which can still be read.
	Writes   bool
	deadline time.Time
}

// Await waits until a condition holds for a partition, and returns false if the wait or ctx
// ends first. It tests the condition whenever the partition, its shard's leadership or the
// metadata have changed.
func (s *Partitions) Await(ctx context.Context, t Target, wait *Wait, holds func(Target) bool) bool {
	if wait.deadline.IsZero() {
		wait.deadline = time.Now().Add(wait.Max)
	}
	if !time.Now().Before(wait.deadline) {
		return false
	}

	ctx, cancel := context.WithDeadline(ctx, wait.deadline)
	defer cancel()

	w := partition.NewWaiter()
	defer w.Close()
	unsubscribe := t.Replica.Subscribe(func(shard.Leadership) { w.Wake() })
	defer unsubscribe()
	if !t.Replica.State().Subscribe(w, t.Key) {
		return false
	}

	for {
		w.Rearm()
		changed := s.Cluster.Changed()
		if holds(t) {
			return true
		}

		select {
		case <-w.C():
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// AwaitView returns the view of a partition that this broker leads, and waits for one that is
// being created or moved. After a move t names the new shard.
func (s *Partitions) AwaitView(ctx context.Context, t *Target, wait *Wait) (partition.View, error) {
	for {
		v, ok := t.Replica.State().View(t.Key)
		if ok && usable(&v, wait.Writes) {
			return v, nil
		}

		if !s.Await(ctx, *t, wait, func(t Target) bool { return s.Settled(t, wait.Writes) }) {
			return v, t.Missing()
		}

		topic, ok := s.Cluster.TopicByID(t.Topic.ID)
		if !ok {
			return v, kerr.UnknownTopicOrPartition
		}

		var err error
		if *t, err = s.LocateLeader(topic, t.Key.Partition); err != nil {
			return v, err
		}
	}
}

func usable(v *partition.View, writes bool) bool { return !v.Frozen || !writes }

// Settled tells whether t's replica serves the partition, or is no longer the one to wait at.
func (s *Partitions) Settled(t Target, writes bool) bool {
	if v, ok := t.Replica.State().View(t.Key); ok && usable(&v, writes) {
		return true
	}
	return s.HasLeft(t) || t.Leads() != nil
}

// HasLeft tells whether a partition is known to be deleted, or to have moved out of t's shard.
func (s *Partitions) HasLeft(t Target) bool {
	topic, ok := s.Cluster.TopicByID(t.Topic.ID)
	return !ok || topic.ShardOf(t.Key.Partition) != t.Shard
}

// BetweenLeaders tells whether this broker is a shard's last known leader and takes no requests
// for it: it has just been elected, or has just handed over. No broker can be named to clients.
func (s *Partitions) BetweenLeaders(id metadata.ShardID) bool {
	if leader, _, known := s.Cluster.Leader(id); !known || leader != s.Cluster.Self() {
		return false
	}

	r, ok := s.Replicas.Replica(id)
	return ok && !r.Leadership().Ready && r.Failed() == nil
}
