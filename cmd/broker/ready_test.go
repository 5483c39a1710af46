package broker

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"thermocline/metadata"
	"thermocline/tiering/object"
	"thermocline/wal/vfs"
)

func says(what any, text string) error {
	if !strings.Contains(fmt.Sprint(what), text) {
		return fmt.Errorf("expected %q, found %v", text, what)
	}
	return nil
}

func TestNotReadyWhileTheDiskHangs(t *testing.T) {
	w := newWard(t, 3)
	disk := vfs.NewFaulty(vfs.OS(w.brokers[2].cfg.DataDir), nil)
	w.stop(2)
	w.start(2, disk)
	sick := w.brokers[2]
	until(t, sick.Ready)
	hanging, answer := context.WithCancel(w.ctx)
	defer answer()
	disk.SetJudge(func(vfs.Op) error { <-hanging.Done(); return nil })
	w.write(1)
	until(t, func() error {
		return errors.Join(says(sick.Ready(), "hangs: the log has waited"), says(sick.Status().Ready, "hangs: "), w.brokers[0].Ready())
	})
	answer()
	until(t, sick.Ready)
	w.read()
}

// Nobody writes: the broker finds out by itself, and the others take its shards and count it as away.
func TestAnIdleBrokerStepsAsideWhileItsDiskHangs(t *testing.T) {
	w := newWard(t, 3)
	disk := vfs.NewFaulty(vfs.OS(w.brokers[2].cfg.DataDir), nil)
	w.stop(2)
	w.start(2, disk)
	sick := w.brokers[2]
	state := func(well bool) func() error {
		return func() error {
			if leads, alive := len(sick.replicas.Led()) > 0, w.brokers[0].view.Cluster().Alive(sick.id); leads != well || alive != well {
				return fmt.Errorf("it leads: %v, and is listed: %v", leads, alive)
			}
			return nil
		}
	}
	until(t, state(true))
	hanging, answer := context.WithCancel(w.ctx)
	defer answer()
	disk.SetJudge(func(vfs.Op) error { <-hanging.Done(); return nil })
	until(t, state(false))
	w.must(says(sick.Ready(), "the disk of"))
	w.write(1)
	answer()
	until(t, sick.Ready)
	w.read()
}

// lateList is a store that answers no listing of one shard's objects until it is told to.
type lateList struct {
	object.Store
	shard  metadata.ShardID
	answer <-chan struct{}
}

func (s lateList) List(ctx context.Context, prefix, after string, fn func(object.Info) bool) error {
	if strings.HasSuffix(prefix, fmt.Sprintf("/%d/", s.shard)) {
		select {
		case <-s.answer:
		case <-ctx.Done():
		}
	}
	return s.Store.List(ctx, prefix, after, fn)
}

// The shard is at home on a broker that starts, and holds up none of its others.
func TestReadyBesideAShardThatCannotBegin(t *testing.T) {
	w := newWard(t, 3, "cluster.balance.enable", "false")
	w.stop(2)
	b := w.brokers[2]
	added := metadata.Shard{ID: 4, Added: true, Pinned: true, Home: b.id, Replicas: []metadata.Replica{{ID: b.replica, Broker: b.id}}}
	_, err := metadata.CreateShards(w.ctx, b.store, metadata.Guard{Key: "none"}, []metadata.Shard{added})
	w.must(err)
	back := make(chan struct{})
	b.uploads.Store = lateList{b.uploads.Store, added.ID, back}
	w.start(2, nil)
	b = w.brokers[2]
	until(t, func() error { return errors.Join(b.Ready(), says(b.observed.Remarks(), "shard 4 was added")) })
	close(back)
	w.must(b.view.WaitFor(w.ctx, func() bool { return !b.view.Cluster().Unbegun(&added) }))
	until(t, b.Ready)
}
