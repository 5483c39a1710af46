package broker

import (
	"context"
	"io"
	"math"
	"path/filepath"
	"sync"

	"thermocline/cmd/config"
	"thermocline/cmd/datadir"
	"thermocline/index"
	"thermocline/ingest"
	"thermocline/ingest/archive"
	"thermocline/ingest/insync"
	"thermocline/ingest/insync/lease"
	"thermocline/ingest/partition"
	"thermocline/ingest/reconcile"
	"thermocline/ingest/repair"
	"thermocline/ingest/replacement"
	"thermocline/ingest/replica"
	"thermocline/ingest/restore"
	"thermocline/ingest/sealing"
	"thermocline/ingest/upkeep"
	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/wal"
	"thermocline/wal/shard"
	"thermocline/wal/transport"
	"thermocline/wal/vfs"
)

// duties are what runs while a shard is led here, anew in each term.
func (b *Broker) duties(drill bool) []replica.Duty {
	if drill {
		return []replica.Duty{b.reconcile, replica.Hint(b.view, b.store, b.id)}
	}
	duties := []replica.Duty{
		b.reconcile,
		func(ctx context.Context, r *replica.Replica, term uint64) { handOver(ctx, b, r, term) },
		replica.Hint(b.view, b.store, b.id),
		replica.TellLoad(b.view, b.store),
		b.moves,
		b.sealing.Seal,
		b.sealing.Warm,
		b.sealing.Detour,
		b.upkeep.Retain,
		b.upkeep.Compact,
		b.upkeep.Erase,
		b.upkeep.Collect,
		b.upkeep.ScrubNowAndThen,
	}
	if b.ownStore() { // it lacks what other leaders have uploaded
		return duties
	}
	return append(duties, b.upkeep.WatchStore)
}

// reconcile brings a shard's state in line with the topic rows and the settings.
func (b *Broker) reconcile(ctx context.Context, r *replica.Replica, _ uint64) {
	o := reconcile.Options{Shard: r.ID, State: r.State(), Moved: partition.MovesOf(r.State()).Any, Propose: r.DoAll, View: b.view, Store: b.store, Logger: r.Log}
	var expiry sync.WaitGroup
	expiry.Go(func() { reconcile.ProducerExpiry(ctx, o, b.settings) })
	reconcile.Run(ctx, o)
	expiry.Wait()
}

// makeReplicas makes what holds this broker's replicas, and what works for them.
func (b *Broker) makeReplicas(clusterID string, drill bool) error {
	b.newest = &archive.Newest{Store: b.cold, View: b.view}
	// Cold reads have a client, workers and memory of their own, so that they cannot
	// slow a producer.
	b.reader = index.NewReader(b.cold, index.Options{
		Cluster: clusterID, DataBytes: int64(b.cfg.ColdCacheBytes), ReadAheadMax: int64(b.cfg.ColdReadAhead),
		Connections: b.cfg.ColdConns, Lender: b.newest.Manifest, Logger: b.log, Disk: diskCache(b),
		Missing: func(key string) { b.upkeep.NoteMissing(key) },
	})
	var disk vfs.FS // a reader has none
	var recovered map[wal.ShardID]*wal.RecoveredShard
	uploadDir := ""
	if b.dir != nil {
		disk, recovered, uploadDir = b.dir.FS(), b.dir.Recovered(), filepath.Join(b.cfg.DataDir, "upload")
	}
	var err error
	b.sealing, err = sealing.New(sealing.Options{
		Cluster: clusterID, Replica: b.replica, View: b.view, Store: provingAbsence(b), Ready: b.witness.Wait,
		TempDir: uploadDir, SegmentBytes: int64(b.cfg.SegmentBytes), SegmentAge: b.cfg.SegmentMaxAge, Tracer: b.tracer,
		LinkWaits: &b.shardStats.LinkWaits, Log: b.writer.Writer, Reader: b.reader, GatherDelay: cacheLease(&b.cfg),
		Rolled: func(id metadata.ShardID) { b.archiver.Ask(id, math.MaxUint64) }, Fail: b.fail, Logger: b.log,
	})
	if err != nil {
		return err
	}
	b.upkeep = upkeep.New(upkeep.Options{
		View: b.view, Settings: b.settings, Store: b.uploads, Reader: b.reader, Ready: b.awaitUpkeep, Sealer: b.sealing.Sealer,
		AskSnapshot: func(id metadata.ShardID, index uint64) { b.archiver.Ask(id, index) }, Snapshot: b.newest.State, Full: b.uploads.Full, DeleteDelay: b.cfg.DeleteDelay,
		Window: b.settings.Values().Millis("restore.window.ms"), ScrubInterval: b.cfg.ScrubInterval, StoreMoved: b.marker.Moved(), Logger: b.log,
		Closed: b.fence().Closes,
	})
	policy, keepRecords := ackPolicy(&b.cfg, b.settings.Values(), &insync.Keeper{Store: b.uploads, Ready: b.witness.Wait, View: b.view, Rebuilt: b.fail})
	b.replicas = replica.New(replica.Options{
		Broker: b.id, Replica: b.replica, View: b.view, Store: b.store, InSync: policy, MaxLag: b.settings.Values().Millis("replica.lag.time.max.ms"),
		Log: b.writer.Writer, FS: disk, Dir: datadir.LogDir, Recovered: recovered, Committed: b.witness.Committed, Doubt: b.witness.Doubt, Send: b.send,
		Link: func(peer uint64) transport.LinkState { return b.peers.Link(peer) },
		First: func(ctx context.Context, id metadata.ShardID) (shard.First, error) {
			newest, _ := b.view.SnapshotPointer(id)
			if row := b.view.Cluster().Shard(id); row != nil && row.Added {
				return restore.FirstOfAddedTo(ctx, b.uploads, b.view.Cluster().Info, id, newest)
			}
			return restore.First(ctx, b.uploads, b.view.Cluster().Info, id, newest)
		},
		Buffers: b.buffers, Stats: b.shardStats, CacheBytes: int(b.cfg.TailCacheBytes), NoFastPath: !b.settings.Values().Bool("raft.fast.path.enable"),
		Work: []replica.Work{b.coordinators.serve, b.sealing.NoteRolls}, Duties: append(b.duties(drill), keepRecords), Logger: b.log,
	})
	b.fence().WatchShards(func() uint64 { return replicasClosedFor(b) })
	b.replacer = replacement.New(replacement.Options{
		Replicas: b.replicas, View: b.view, Store: b.store, Replaced: func() { b.shardStats.Replacements.Add(1) },
		UploadTail: b.sealing.UploadTail, Logger: b.log,
	})
	values := b.settings.Values()
	b.archiver = archive.New(archive.Options{
		FS: disk, Dir: datadir.LogDir, Led: b.snapshots,
		CutterOptions: archive.CutterOptions{
			Store: b.uploads, Metadata: b.store, View: b.view, Office: func() bool { return b.office.Leading() }, GiveWay: func() { b.office.GiveWay() },
			Age: values.Millis("restore.age.ms"), Window: values.Millis("restore.window.ms"), Delay: b.cfg.DeleteDelay, Alone: b.ownStore(), Logger: b.log,
			Hurry: b.fence().Closes, Settings: b.settings.Values,
		},
	})
	return nil
}

// ackPolicy is what acknowledgements wait for beyond a majority, and what a leader owes to
// the records of in-sync sets.
func ackPolicy(c *config.Config, values *settings.Values, keeper *insync.Keeper) (*replica.InSyncPolicy, replica.Duty) {
	if !c.AcksInSync() {
		return nil, keeper.Void
	}
	return &replica.InSyncPolicy{MaxLag: values.Millis("replica.lag.time.max.ms"), Record: keeper.Record}, keeper.Scrub
}

// newLeaseHolder makes what proves this broker's replicas complete beside the records of in-sync sets.
func newLeaseHolder(b *Broker) *lease.Holder {
	return lease.NewHolder(lease.Options{
		Self: b.replica, View: b.view, Dir: b.cfg.DataDir, Replicas: b.replicas.All, Send: b.transactions.peers.Ask, Logger: b.log,
		Store: func(ctx context.Context) error { return tryWrite(ctx, b.uploads) },
	})
}

// snapshots are those of the shards that are led here.
func (b *Broker) snapshots() (led []archive.Shard) {
	for _, r := range b.replicas.All() {
		if l := r.Leadership(); l.Ready {
			led = append(led, archive.Shard{ID: r.ID, Term: l.Term, Applied: r.State().Status().Index, Hold: r.Snapshots.Pin})
		}
	}
	return led
}

// served are the replicas as the protocol's handlers see them (ingest.Replicas).
type served struct{ *replica.Replicas }

// Replica implements ingest.Replicas.
func (s served) Replica(id metadata.ShardID) (ingest.Replica, bool) {
	r, ok := s.Get(id)
	return r, ok
}

// newRepairer makes what gets back from other brokers, and from the store, what b's disk
// has lost.
func (b *Broker) newRepairer(peers transport.Options) *repair.Repairer {
	return repair.New(repair.Options{
		Log: b.writer.Writer, FS: b.dir.FS(), Dir: datadir.LogDir, Replicas: b.replicas, View: b.view, Peers: peers, Logger: b.log,
		Stored: func(ctx context.Context, p metadata.SnapshotPointer) (shard.SnapshotMeta, io.Reader, error) {
			return archive.OpenSnapshot(ctx, b.cold, peers.ClusterID, p.Object)
		},
	})
}
