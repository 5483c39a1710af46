package move_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"thermocline/ingest/move"
	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/metadata"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// losses is what a world knows in which shards are rebuilt with a loss, at any moment.
type losses struct {
	records, commits [partitions]takers
	// How many rebuilt sources were in doubt, and how many partitions rebuilt targets have dropped.
	doubts, disowned int
}

// takers are the shards that have acknowledged a log's writes; 0 where that has been lost since.
type takers []uint32

// add notes write number n. It may take the place of writes that were lost with their shards. Those
// behind it stay listed: a second rebuilding may bring them back out of the bucket.
func (t *takers) add(what string, n int, by uint32) {
	check(n <= len(*t) && !slices.ContainsFunc((*t)[n:], func(id uint32) bool { return id != 0 }), "%s has forked: shard %d takes write %d after those of %v", what, by, n, *t)
	*t = slices.Replace(*t, n, min(n+1, len(*t)), by)
}

func (t takers) excuse(lost uint32) {
	for i, id := range t {
		if id == lost {
			t[i] = 0
		}
	}
}

// writePlainly writes without a producer: what a loss does to those is not the moves' concern.
func (w *world) writePlainly(m *member, p int32) bool {
	v, _ := m.set.View(keyOf(p))
	b := batch.NewBuilder(batch.BuilderOptions{}).Add(v.LogEnd, nil, []byte("v")).Build()
	if _, err := m.apply(&partition.Produce{Key: keyOf(p), Batch: b}); !taken(err) {
		return false
	}
	w.records[p].add(fmt.Sprint("partition ", p), int(v.LogEnd), m.id)
	l := &w.logs[p]
	l.epochs = l.epochs[:v.LogEnd]
	l.appended(m, p, v.LogEnd)
	return true
}

// checkOwners: no two shards would take a write for one partition.
func (w *world) checkOwners() {
	owners := map[partition.Key]uint32{}
	for _, m := range w.shards[1:] {
		for _, k := range m.set.Keys() {
			if v, ok := m.set.View(k); ok && !v.Frozen {
				check(owners[k] == 0, "%s/%d has two owners: shards %d and %d", v.Topic, k.Partition, owners[k], m.id)
				owners[k] = m.id
			}
		}
	}
}

// strike may have the ends of a move lost at the worst moment: when the target has begun to serve.
func (w *world) strike(n *move.Notice) {
	if !w.lossy || w.calm || len(n.Partitions) == 0 || w.rng.IntN(12) > 0 {
		return
	}
	r := n.Partitions[0]
	w.writePlainly(w.shards[r.To], r.Partition)
	w.commitOffset(w.shards[r.To], r.Partition)
	w.seal(w.shards[r.To])
	for range 1 + w.rng.IntN(2) {
		w.rebuild(w.shards[[]metadata.ShardID{r.From, r.To}[w.rng.IntN(2)]])
	}
}

// rebuild does what package survivor does to a shard without a proof.
func (w *world) rebuild(m *member) {
	incarnation := shard.NextIncarnation(m.term)
	m.index, m.term = m.index+1000, shard.FirstTerm(incarnation)
	state := w.remains(m)
	moves := partition.MovesOf(state)
	topics := w.view.TopicByID
	if w.bugs.keepLatePartition {
		topics = func(metadata.TopicID) *metadata.Topic { return nil }
	}
	w.disowned += len(moves.Resume(w.intentsFor(m), topics))
	if moves.InDoubt() {
		w.doubts++
	}
	for _, l := range m.leaders {
		l.dead = true
	}
	image := imageOf(state)
	m.set, m.lagging = partition.Plant(partition.Options{Shard: m.id}, w.bugs.Bugs), image
	must(errors.Join(m.set.Restore(bytes.NewReader(image)), m.follower.Restore(bytes.NewReader(image))))
	if !w.bugs.believeFormerLife {
		must(metadata.RebuildShard(ctx, w.meta, metadata.ShardID(m.id), metadata.Replica{ID: 1}, incarnation))
	}
	w.see()
	w.elect(m)
	for p := range partitions {
		w.named[p][m.id] = false // its broker starts with a new view
		w.records[p].excuse(m.id)
		w.commits[p].excuse(m.id)
	}
}

// remains is the state of a replica that lags, or else what the bucket has.
func (w *world) remains(m *member) *partition.Set {
	stored, own := stateOf(m.id, m.stored), stateOf(m.id, m.lagging)
	later, err := restore.Later(ctx, w.bucket, clusterID, stored.Manifest(), ^uint64(0))
	must(err)
	end := own.Status().Index
	if m.uploaded <= end && (stored.Status().Index <= end || partition.MovesOf(stored).Equal(partition.MovesOf(own))) {
		return own
	}
	_, err = stored.Revive(later, partition.Beginning{Index: m.index, Term: m.term})
	must(err)
	return stored
}

func (w *world) intents() move.Intents { return move.Intents{Store: w.bucket, Cluster: clusterID} }

func (w *world) intentsFor(m *member) (list []*partition.Intent) {
	for _, source := range w.shards[1:] {
		in, err := w.intents().Newest(ctx, metadata.ShardID(source.id))
		if must(err); in == nil || source == m && w.bugs.forgetFreeze {
			continue
		}
		if source != m && w.bugs.keepLatePartition {
			in.Keys = nil
		}
		if source != m && w.bugs.beginSlotAnew {
			in.Slots = nil
		}
		list = append(list, in)
	}
	return list
}
