package metadata

import (
	"context"
	"fmt"
	"slices"
)

// RebuildShard makes a survivor the only replica of a shard, in a new incarnation. The
// others have left: should they come back, they delete their logs before they get a place.
func RebuildShard(ctx context.Context, s Store, id ShardID, survivor Replica, incarnation uint32) error {
	row, err := GetShard(ctx, s, id)
	if err != nil {
		return err
	}
	former := slices.Concat(row.Replicas, row.Target())
	row.Replicas, row.Home, row.Replacing, row.Incarnation = []Replica{survivor}, survivor.Broker, nil, incarnation
	for _, r := range former {
		row.leave(r)
	}
	return writeShard(ctx, s, row)
}

// SignAllOff ends the registrations and the office in a store that no broker uses. etcd
// renews every lease when it starts: lost brokers would pass for alive, and be given work.
func SignAllOff(ctx context.Context, s Store) error {
	alive, err := s.List(ctx, prefixLive)
	if err != nil {
		return fmt.Errorf("registrations: %w", err)
	}
	writes := []Write{{Key: keyController, Delete: true}}
	for _, r := range alive.Rows {
		writes = append(writes, Write{Key: r.Key, Delete: true})
	}
	return commitAll(ctx, s, writes)
}

// TakeCut brings a store that no broker uses to the rows and snapshots of a later cut, and
// returns once its view has them. Brokers and shards are taken too: those of the cut may
// still run. Cuts.Newest says from then on that the store is not behind that cut.
func TakeCut(ctx context.Context, s Store, view *View, number uint64, rows []Row, snapshots []SnapshotPointer) error {
	taken := RestoredRows(rows, view.Cluster().Info, nil, nil)
	for _, r := range rows {
		if kind := kindOf(r.Key); kind == prefixBrokers || kind == prefixShards {
			taken = append(taken, r)
		}
	}
	writes, err := foundingWrites(ctx, s, taken, snapshots)
	if err != nil {
		return err
	}
	cuts := *view.Cuts()
	cuts.Newest = number
	if err := commitAll(ctx, s, append(writes, Write{Key: keyCuts, Value: encodeCuts(&cuts)})); err != nil {
		return err
	}
	last, err := s.Get(ctx, keyCuts)
	if err != nil {
		return err
	}
	return view.Wait(ctx, last.Modified)
}

// MarkDeleted has the shards let go of a topic whose row is gone: they have come back from before
// its deletion.
func MarkDeleted(ctx context.Context, s Store, t *Topic) error {
	return commitAll(ctx, s, []Write{{Key: deletedKey(t.ID), Value: encodeTopic(t.deletion())}})
}
