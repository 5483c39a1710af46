package lives

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"thermocline/index"
	"thermocline/ingest/archive"
	"thermocline/ingest/insync"
	"thermocline/ingest/move"
	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object/memory"
	"thermocline/wal"
	"thermocline/wal/shard"
	"thermocline/wal/vfs"
)

var (
	quiet    = slog.New(slog.DiscardHandler)
	replicas = []metadata.Replica{{ID: 1, Broker: 1}, {ID: 2, Broker: 2}, {ID: 3, Broker: 3}}
)

// broker leads all shards, and is the controller.
type broker struct {
	*opened
	leaders  []*leader // by shard
	archiver *archive.Archiver
	scratch  vfs.FS // for snapshots on their way into the bucket
	newest   *archive.Newest
	reader   *index.Reader
	cancel   context.CancelFunc
	work     sync.WaitGroup
	// closing tells that a planned promotion waits for checkpoints.
	closing atomic.Bool
}

// found begins the cluster.
func (l *life) found() {
	l.bucket = &bucket{Store: memory.New(memory.Options{}), life: l, lost: map[format.Name]bool{}, uncommitted: map[string]bool{}}
	l.must(l.start(l.join()))
	slots := make([]metadata.ShardID, groupSlots)
	for i := range slots {
		slots[i] = metadata.ShardID(1 + i%l.shards)
	}
	l.must(metadata.EnsureOffsetsTopic(l.ctx, l.broker.etcd, slots, time.Now()))
	l.reconcile()
	l.newClients()
	l.sleep(2 * time.Second) // for the first checkpoint
}

// join makes a machine as brokers with empty data directories do: for a new cluster, or for the
// one that a restore has prepared.
func (l *life) join() *machine {
	m := l.newMachine()
	info, err := restore.Found(l.ctx, l.bucket, m.etcd, metadata.ClusterInfo{ID: clusterID, Created: time.Now(), Owner: "first"}, quiet)
	l.must(err)
	fence, err := metadata.Campaign(l.ctx, m.etcd, 1, 0)
	l.must(err)
	o := l.open(m)
	defer func() { l.must(o.close()) }()
	for id := metadata.ShardID(1); int(id) <= l.shards; id++ {
		_, err := metadata.CreateShards(l.ctx, m.etcd, fence, []metadata.Shard{{ID: id, Home: 1, Replicas: replicas}})
		l.must(err)
		pointer, _ := o.view.SnapshotPointer(id)
		first, err := restore.First(l.ctx, l.bucket, info, id, pointer)
		l.must(err)
		a, _, err := shard.InitialSnapshot(m.disk, logDir, wal.ShardID(id), []uint64{1, 2, 3}, first)
		l.must(err)
		l.must(shard.SubmitAndWait(o.log, a))
	}
	return m
}

// start runs a broker on a machine. After an error, which is the product's refusal to serve, none runs.
func (l *life) start(m *machine) error {
	b := &broker{opened: l.open(m), scratch: vfs.NewMem(l.seed)}
	l.must(marker.New(l.bucket, m.etcd, clusterID, quiet).Start(l.ctx))
	for id := wal.ShardID(1); int(id) <= l.shards; id++ {
		set, remains := partition.NewSet(partition.Options{Shard: uint32(id)}), b.remains(id)
		l.must(remains.Replay(set))
		b.leaders = append(b.leaders, &leader{Set: set, life: l, broker: b, id: metadata.ShardID(id), term: max(remains.Hard.Term, set.Status().Term)})
	}
	if err := l.mayServe(b); err != nil {
		l.must(b.close())
		return err
	}
	b.newest = &archive.Newest{Store: l.bucket, View: b.view}
	b.reader = index.NewReader(l.bucket, index.Options{Cluster: clusterID, Lender: b.newest.Manifest})
	b.archiver = archive.New(archive.Options{FS: b.scratch, Dir: ".", CutterOptions: archive.CutterOptions{
		Store: l.bucket, Metadata: m.etcd, View: b.view, Office: func() bool { return true },
		Age: l.age, Window: l.window, Delay: deleteDelay, Hurry: b.closing.Load, Logger: quiet,
	}})
	ctx, cancel := context.WithCancel(l.ctx)
	b.cancel, l.broker = cancel, b
	// Steps happen at whole milliseconds, and checkpoints are written between them.
	l.sleep(time.Millisecond / 2)
	b.work.Go(func() { b.archiver.Cutter.Run(ctx) })
	l.sleep(time.Millisecond / 2)
	for _, s := range b.leaders {
		s.lead()
	}
	l.settleMoves()
	return nil
}

// stop ends the broker without warning, and returns what is left of it.
func (l *life) stop() *machine {
	b := l.broker
	l.broker = nil
	for _, s := range b.leaders {
		s.stepDown()
	}
	b.cancel()
	b.work.Wait()
	b.reader.Close()
	l.must(b.close())
	return b.machine
}

// led lists the shards that have a leader.
func (b *broker) led() (list []*leader) {
	for _, s := range b.leaders {
		if s.sealer != nil {
			list = append(list, s)
		}
	}
	return list
}

// owner finds the shard that serves a partition, with or without a leader; nil in the middle of a move.
func (l *life) owner(key partition.Key) (found *leader, view partition.View) {
	for _, s := range l.broker.leaders {
		switch v, ok := s.View(key); {
		case !ok:
		case found == nil || view.Frozen:
			found, view = s, v
		case !v.Frozen:
			l.failf("two shards take writes for %s/%d: %d and %d", v.Topic, key.Partition, found.id, s.id)
		}
	}
	return found, view
}

// writable is the leader that takes a partition's writes; nil if clients have to wait.
func (l *life) writable(key partition.Key) *leader {
	if s, v := l.owner(key); s != nil && s.sealer != nil && !v.Frozen {
		return s
	}
	return nil
}

// recordInSync puts an in-sync set in force.
func (s *leader) recordInSync(number uint64, members ...metadata.ReplicaID) error {
	ledger := insync.Ledger{Store: s.life.bucket, Cluster: clusterID, Shard: s.id}
	return ledger.Write(s.life.ctx, insync.Record{Name: insync.Name{Term: s.term, Number: number}, Members: members, Binding: true, Written: time.Now()})
}

// peers carries the messages of moves, and loses some.
type peers struct {
	life *life
	*broker
}

var errNoAnswer = errors.New("no answer")

// Ask implements move.Peers.
func (p peers) Ask(ctx context.Context, to metadata.ShardID, q move.Question) (move.Answer, error) {
	s, l := p.leaders[to-1], p.life
	if s.sealer == nil || l.chance(l.lostMessage/2) {
		return move.Answer{}, errNoAnswer
	}
	if q.Notice != nil {
		p.Announce(ctx, q.Notice)
	}
	a, err := s.mover.Answer(ctx, q)
	if l.chance(l.lostMessage / 2) {
		return move.Answer{}, errNoAnswer
	}
	return a, err
}

// Announce implements move.Peers.
func (p peers) Announce(_ context.Context, n *move.Notice) {
	p.newest.Anticipate(n.Manifest)
	p.view.Anticipate(n.Partitions)
}
