package restore

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal/shard"
)

// states are those of all shards.
func (p *Plan) states() (sets []*partition.Set) {
	for _, s := range p.Shards {
		sets = append(sets, s.State)
	}
	return sets
}

// followMoves has the topics' rows say where partitions are, and which shards lend them records:
// a cut may have been written in the middle of a move, or before one that segments tell of.
func (p *Plan) followMoves() {
	living, changed := map[metadata.TopicID]*metadata.Topic{}, map[metadata.TopicID]*metadata.Topic{}
	for _, t := range p.Topics {
		*t = *t.Clone()
		living[t.ID] = t
	}
	for _, t := range p.found {
		changed[t.ID] = t
	}
	for _, s := range p.Shards {
		moves, id := partition.MovesOf(s.State), metadata.ShardID(s.ID)
		for _, k := range s.State.Keys() {
			v, _ := s.State.View(k)
			if t, base := living[k.Topic], v.Epoch-int32(s.at.Term); t != nil && (t.Shards[k.Partition] != id || moves.Any() && t.EpochBase(k.Partition) != base) {
				t.Moved(k.Partition, id, base)
				changed[t.ID] = t
			}
		}
		for _, l := range moves.Lent() {
			if t := living[l.Key.Topic]; t != nil {
				t.LentBy(id)
				changed[t.ID] = t
			} else {
				p.deletion(l).LentBy(id)
			}
		}
	}
	p.found = byName(changed)
}

// deletion is the deleted topic that a shard still lends records to.
func (p *Plan) deletion(l partition.Lent) *metadata.Topic {
	if i := slices.IndexFunc(p.deleted, func(t *metadata.Topic) bool { return t.ID == l.Key.Topic }); i >= 0 {
		return p.deleted[i]
	}
	t := &metadata.Topic{Name: l.Topic, ID: l.Key.Topic, ReplicationFactor: -1}
	p.deleted = append(p.deleted, t)
	return t
}

// abort has the transactions that do not return count as aborted in their partitions, wherever those have moved since.
func (p *Plan) abort(h *halves) {
	aborted := map[partition.Key][]format.AbortedTransaction{}
	for _, e := range h.ends {
		if !e.stored || h.returns(name{e.ProducerID, e.Number}) {
			continue
		}

		aborted[e.key] = append(aborted[e.key], format.AbortedTransaction{ProducerID: e.ProducerID, FirstOffset: e.FirstOffset, LastOffset: e.LastOffset})
		if first, ok := p.undone[e.key]; !ok || e.FirstOffset < first {
			p.undone[e.key] = e.FirstOffset
		}
	}

	for key, transactions := range aborted {
		for _, s := range p.Shards {
			if v, ok := s.State.View(key); ok {
				partition.StoredOf(s.State).AbortAll(v.Ref, transactions)
			}
		}
	}
}

// slotsThen sorts slots by the shards that had them when a cut was written.
func slotsThen(cut *format.Cut, slots map[*Shard][]uint32) (map[uint32][]slotAt, error) {
	topics, err := metadata.CutTopics(cutRows(cut))
	var placed []metadata.ShardID
	if i := slices.IndexFunc(topics, (*metadata.Topic).HasSlots); i >= 0 {
		placed = topics[i].Shards
	}
	then := map[uint32][]slotAt{}
	for s, list := range slots {
		for _, slot := range list {
			id := s.ID
			if int(slot) < len(placed) {
				id = uint32(placed[slot])
			}
			then[id] = append(then[id], slotAt{s, slot})
		}
	}
	return then, err
}

// unused says why a shard that was added to a cluster may not begin empty: the bucket knows one
// with its number. The metadata have gone back then, to before that was made.
func unused(ctx context.Context, store object.Store, cluster string, id metadata.ShardID) error {
	var used error
	err := store.List(ctx, fmt.Sprintf("%s%d/", format.Prefix(cluster, format.KindSnapshot), id), "", func(i object.Info) bool {
		used = fmt.Errorf("shard %d is new to the metadata, but the store has %s. If etcd was restored from a backup that is older than the shard, "+
			"take a newer one, or `thermocline restore`", id, i.Key)
		return false
	})
	return cmp.Or(used, err)
}

// FirstOfAdded is FirstOfAddedTo for a cluster that was never restored.
func FirstOfAdded(ctx context.Context, store object.Store, cluster string, id metadata.ShardID, newest metadata.SnapshotPointer) (shard.First, error) {
	return FirstOfAddedTo(ctx, store, metadata.ClusterInfo{ID: cluster}, id, newest)
}

// FirstOfAddedTo is First for a shard that was added to a running cluster.
func FirstOfAddedTo(ctx context.Context, store object.Store, info metadata.ClusterInfo, id metadata.ShardID, newest metadata.SnapshotPointer) (shard.First, error) {
	if newest.Index != 0 {
		return shard.First{}, nil
	}
	if err := unused(ctx, store, info.ID, id); err != nil {
		return shard.First{}, errors.New(err.Error()) // nothing of this is damage to the broker's own directory
	}

	set := partition.NewSet(partition.Options{Shard: uint32(id)})
	if info.Restored.Cut != 0 {
		if err := set.Outlive(firstProducerID(info.Owner)); err != nil {
			return shard.First{}, err
		}
	}
	return shard.EmptyFirst(set), nil
}

// firstProducerID is where a shard that is added to a restored cluster begins to count. Another life may have added one
// with the same number, of which the store knows nothing, and its producers may go on here. Two producers with one id
// lose records as each other's duplicates. All replicas must begin alike, so the life's random name decides.
//
// A replica of 0.3.0 begins at 0. It counts on by the same steps, so no id is given out twice within the life.
func firstProducerID(owner string) int64 {
	const least = 1 << 38 // a quarter of a shard's ids

	sum := sha256.Sum256([]byte(owner))
	return least + int64(binary.LittleEndian.Uint64(sum[:])%least)
}
