package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"thermocline/ingest/journal"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/metadata/memory"
)

// MoveCounts tells what happened in runs with moves.
type MoveCounts struct {
	// Partitions and Slots have moved; Open ones in the middle of a transaction.
	Partitions, Slots, Open int
	// Kept partitions were frozen, and stayed.
	Kept int
	// Struck are leaders that were hit in the middle of a move.
	Struck int
}

// moves is the part of a run with Options.Moves: real rows, which want partitions and slots now here,
// now there; a move.Mover with each leader (mover.go); and brokers whose views lag. Clients and
// checkers are those of all runs. A nil one leaves everything where it was made.
type moves struct {
	w      *world
	tasks  tasks
	store  *memory.Store
	rows   *metadata.View // never behind the store
	views  [nodes]view
	movers [shards][nodes]*mover
	// archived are the newest snapshots in the bucket.
	archived [shards]*partition.Set
	// awayUntil: so long etcd does not answer, and no snapshot is stored.
	awayUntil int64
	// keys are the partitions that move; each of slotsTopic takes slots along.
	keys       []partition.Key
	slotsTopic metadata.TopicID
	owners     map[partition.Key]owner
	counts     MoveCounts
}

// owner is the shard that has a partition, or had it last, by the committed logs.
type owner struct {
	shard       int
	epoch       int32
	has, frozen bool
}

// view is what a broker knows, from rows and from notices.
type view struct {
	cluster *metadata.Cluster
	topics  []*metadata.Topic
	cuts    metadata.Cuts
	shards  map[partition.Key]int
	bases   map[partition.Key]int32
}

// place notes where a partition is, unless a later place is known: epoch bases rise here.
func (v *view) place(k partition.Key, in metadata.ShardID, base int32) {
	if base >= v.bases[k] {
		v.shards[k], v.bases[k] = shardAt(uint32(in)), base
	}
}

func newMoves(w *world) *moves {
	m := &moves{w: w, tasks: tasks{w, map[*task]bool{}}, store: memory.New(), owners: map[partition.Key]owner{}}
	m.found()
	for i := range nodes {
		m.views[i] = view{shards: map[partition.Key]int{}, bases: map[partition.Key]int32{}}
		m.see(i)
		w.after(second, func() { m.attend(i) })
	}
	for s := range shards {
		for p := range partitions {
			m.keys = append(m.keys, topicKey(s, p))
		}
		for _, slot := range []uint32{plainSlot(s), groupSlot(s)} {
			m.keys = append(m.keys, m.keyOf(slot))
			w.after(0, func() { w.create(s, m.keyOf(slot)) })
		}
	}
	if p := &w.plan; w.o.Seed%4 > 1 { // amid all faults few moves get far: these runs leave it to strike
		p.cutEvery, p.crashEvery, p.slowDiskEvery, p.chokeEvery, p.loseEvery, p.transferEvery = 0, 0, 0, 0, 0, 0
		p.hold, p.loss, p.slowMsg, p.syncError, p.tornCommit, p.deposed = 0, 0, 0, 0, 0, false
	}
	w.plan.sealBytes *= 16 // as a roll, which takes all at once
	w.repeat(150, m.want)
	w.repeat(500, func() { w.deleteRecords(w.rng.IntN(shards)) })
	w.repeat(2500, func() { m.awayUntil = w.now + w.between(0, 600) })
	return m
}

// found writes the first rows.
func (m *moves) found() {
	ctx, unfenced := context.Background(), metadata.Guard{Key: "nobody"}
	_, err := metadata.EnsureCluster(ctx, m.store, metadata.ClusterInfo{ID: "sim"})
	m.must(err)
	var ids []metadata.ShardID
	for s := range shards {
		ids = append(ids, metadata.ShardID(shardID(s)))
		_, err := metadata.CreateShards(ctx, m.store, unfenced, []metadata.Shard{{ID: ids[s], Replicas: []metadata.Replica{{ID: 1}}}})
		m.must(err)
		_, err = metadata.CreateTopic(ctx, m.store, metadata.Topic{Name: fmt.Sprint("t", s), ID: topicKey(s, 0).Topic, Shards: slices.Repeat(ids[s:], partitions)})
		m.must(err)
	}
	slots := slices.Repeat(ids, 2)
	_, err = metadata.CreateCoordinators(ctx, m.store, unfenced, slots)
	m.must(errors.Join(err, metadata.EnsureOffsetsTopic(ctx, m.store, slots, time.UnixMilli(1))))
	m.rows, err = metadata.OpenView(ctx, m.store, metadata.ViewOptions{})
	m.must(err)
	m.slotsTopic = m.rows.Topic(metadata.OffsetsTopic).ID
}

func (m *moves) must(err error) {
	if err != nil {
		m.w.violate("moves-run", "%v", err)
	}
}

// end lets go of the run's goroutines.
func (m *moves) end() MoveCounts {
	if m == nil {
		return MoveCounts{}
	}
	m.tasks.end()
	m.rows.Close()
	return m.counts
}

// newest waits, in real time, until the rows are those of the store.
func (m *moves) newest() *metadata.View {
	m.must(m.rows.Wait(context.Background(), m.store.Revision()))
	return m.rows
}

// see brings a broker's view up to date. A cut has all that is in it.
func (m *moves) see(node int) {
	v, rows := &m.views[node], m.newest()
	v.cluster, v.topics, v.cuts.Revision = rows.Cluster(), rows.Topics(), m.store.Revision()
	for _, t := range v.topics {
		for p, in := range t.Shards {
			v.place(partition.Key{Topic: t.ID, Partition: int32(p)}, in, t.EpochBase(int32(p)))
		}
	}
}

// attend gives a node's new leaders their movers, and comes back. A slow node's view stands still.
func (m *moves) attend(node int) {
	w, n := m.w, m.w.nodes[node]
	w.after(w.between(5, 40), func() { m.attend(node) })
	if w.calm || !n.slow && w.now >= m.awayUntil {
		m.see(node)
	}
	for s, r := range n.reps {
		if n.up && r.core.Leadership().Ready && !m.movers[s][node].leads() {
			m.movers[s][node] = newMover(m, r)
			m.tasks.start(m.movers[s][node].run)
		}
	}
}

// want has a partition wanted somewhere, which may call a move off that is under way.
func (m *moves) want() {
	k, in := m.keys[m.w.rng.IntN(len(m.keys))], shardID(m.w.rng.IntN(shards))
	_, err := metadata.UpdateTopic(context.Background(), m.store, m.newest().TopicByID(k.Topic).Name, func(t *metadata.Topic) error {
		t.Want(k.Partition, metadata.ShardID(in))
		return nil
	})
	m.must(err)
}

// strike hits, now and then, a leader that is about to commit a step of a move: faults that come
// by the clock would seldom meet these few milliseconds.
func (m *moves) strike(r *replica) {
	w := m.w
	if !w.chance(0.12) {
		return
	}
	m.counts.Struck++
	w.log("strike", uint64(r.node.index), uint64(r.shard))
	switch w.rng.IntN(3) {
	case 0:
		w.after(w.between(0, 8), func() { r.node.crash(true) })
	case 1:
		w.after(w.between(0, 8), func() { w.transfer(r.shard, w.nodes[w.rng.IntN(nodes)]) })
	case 2:
		for i := range nodes {
			w.net.cut[r.node.index][i] = true
		}
		w.after(w.between(900, 1500), w.healNetwork)
	}
}

// send carries a message between movers, which has a connection of its own: it may get through
// where Raft's do not, be lost, and come a second time much later.
func (m *moves) send(from, to int, arrive func()) {
	w := m.w
	if w.net.cut[from][to] && w.chance(0.5) || w.chance(w.plan.loss/2) {
		return
	}
	if w.after(w.between(0, 2), arrive); w.chance(0.1) {
		w.after(w.between(5, 2000), arrive)
	}
}

// keyOf is the partition that a slot moves with.
func (m *moves) keyOf(slot uint32) partition.Key {
	return partition.Key{Topic: m.slotsTopic, Partition: int32(slot % journal.FirstTransactions)}
}

func (m *moves) carries(k partition.Key) bool { return m != nil && slices.Contains(m.keys, k) }

// origins are the shards whose partitions and slots a shard may come to have.
func (m *moves) origins(s int) []int {
	list := []int{s}
	for i := 1; i < shards && m != nil; i++ {
		list = append(list, (s+i)%shards)
	}
	return list
}

// visitors are the partitions that a shard may have beside those of its own topic.
func (m *moves) visitors(s int) []partition.Key {
	if m == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(m.keys), func(k partition.Key) bool { return k.Topic == topicKey(s, 0).Topic })
}

// route is the shard that some broker names for a partition.
func (m *moves) route(k partition.Key) int {
	if !m.carries(k) {
		return shardOf(k)
	}
	return m.views[m.w.rng.IntN(nodes)].shards[k]
}

func (m *moves) routeSlot(slot uint32) int {
	if m == nil {
		return int(slot % journal.FirstTransactions % shards)
	}
	return m.route(m.keyOf(slot))
}

// hasSlot tells whether a replica's broker would run a slot's coordinator on it.
func (m *moves) hasSlot(r *replica, slot uint32) bool {
	return m == nil || m.views[r.node.index].shards[m.keyOf(slot)] == r.shard && !r.set.Slot(slot).Moving
}

// learn takes what a shard's newest entry has left of a partition, and tells whether it has that.
// One shard at most has it, and goes on where the last one ended, in a higher epoch.
func (m *moves) learn(mo *model, k partition.Key, v *partition.View, has bool) bool {
	w := m.w
	was, made := m.owners[k]
	switch {
	case !has:
		if made && was.shard == mo.shard {
			m.owners[k] = owner{shard: was.shard, epoch: was.epoch}
		}
		return false
	case !made:
	case was.shard != mo.shard && was.has:
		w.violate("one-owner", "partition %x/%d is in shards %d and %d", k.Topic[0], k.Partition, was.shard, mo.shard)
	case was.shard != mo.shard:
		m.arrived(mo, k, v, was)
	case was.frozen && !v.Frozen:
		m.counts.Kept++
	}
	m.owners[k] = owner{mo.shard, v.Epoch, true, v.Frozen}
	return true
}

func (m *moves) arrived(mo *model, k partition.Key, v *partition.View, from owner) {
	w, l := m.w, m.w.model[from.shard].logs[k]
	w.log("arrived", uint64(mo.shard), uint64(k.Topic[0]), uint64(k.Partition), uint64(v.LogEnd))
	if v.LogStart != mo.starts[k] || v.LogEnd != l.end {
		w.violate("moves-whole", "partition %x/%d: [%d, %d) has left, [%d, %d) arrives", k.Topic[0], k.Partition, mo.starts[k], l.end, v.LogStart, v.LogEnd)
	}
	if v.Epoch <= from.epoch {
		w.violate("epochs-rise", "partition %x/%d has left in epoch %d, and arrives in %d", k.Topic[0], k.Partition, from.epoch, v.Epoch)
	}
	if mo.logs[k] = l; k.Topic == m.slotsTopic {
		m.counts.Slots++
		return
	}
	m.counts.Partitions++
	m.counts.Open += min(len(l.open), 1)
}

// checkLoans: a shard drops its copy of a partition only when another one serves that, and lets go
// of no record above the log start.
func (m *moves) checkLoans(sm *machine) {
	if m == nil {
		return
	}
	for _, l := range partition.MovesOf(sm.Set).Lent() {
		if o := m.owners[l.Key]; l.Heir != 0 && o.shard == sm.r.shard && !o.has {
			m.w.violate("copy-stays", "partition %x/%d has departed from shard %d, and no other has it", l.Key.Topic[0], l.Key.Partition, o.shard)
		}
		if start := m.w.model[sm.r.shard].starts[l.Key]; l.LogStart > start {
			m.w.violate("loans-stay", "shard %d has let go of partition %x/%d up to %d, which starts at %d", sm.r.shard, l.Key.Topic[0], l.Key.Partition, l.LogStart, start)
		}
	}
}

// settled: everything is where it is wanted, the rows say so, and no shard has a move left over.
func (m *moves) settled() bool {
	if m == nil {
		return true
	}
	rows := m.newest()
	for _, k := range m.keys {
		if o, t := m.owners[k], rows.TopicByID(k.Topic); !o.has || len(t.Wanted) > 0 || uint32(t.Shards[k.Partition]) != shardID(o.shard) {
			return false
		}
	}
	return len(rows.Cluster().Moves) == 0 && !slices.ContainsFunc(m.w.nodes[0].reps[:], func(r *replica) bool {
		out, in := partition.MovesOf(r.set.Set).Pending()
		return out.Number+in.Number > 0
	})
}

// stuck describes where everything is.
func (m *moves) stuck(b *strings.Builder) {
	if m == nil {
		return
	}
	fmt.Fprintf(b, "\nmoves: %+v", m.newest().Cluster().Moves)
	for _, k := range m.keys {
		t := m.rows.TopicByID(k.Topic)
		fmt.Fprintf(b, "\n%s/%d: %+v; its row names shard %d, and wants %d", t.Name, k.Partition, m.owners[k], shardAt(uint32(t.Shards[k.Partition])), shardAt(uint32(t.Wanted[k.Partition])))
	}
}
