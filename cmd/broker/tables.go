package broker

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"

	"thermocline/index"
	"thermocline/ingest/access"
	"thermocline/ingest/partition"
	"thermocline/ingest/reader"
	"thermocline/ingest/upkeep/tables"
	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/wal/transport"
)

// openTables makes what writes the topics' tables. A reader never runs it.
func openTables(b *Broker) {
	bucket := b.station.Tables()
	bucket.Store = provingAbsence(b)
	own := b.answers()
	leaders := reader.NewLeaders(reader.Options{
		View: b.view, Logger: slog.New(slog.DiscardHandler), // A table says when it lacks a partition's leader.
		Send: func(ctx context.Context, to metadata.ReplicaID, request []byte) ([]byte, error) {
			if to == b.replica {
				return own.To(request), nil
			}
			return b.transactions.peers.Ask(ctx, to, append([]byte{transport.KindBounds}, request...))
		},
	})
	values := b.settings.Values()
	b.upkeep.Tables = tables.New(tables.Options{
		Bucket: bucket, View: b.view, Registry: b.station.Schemas().Read,
		Log: &tableLog{Reader: b.reader, leaders: leaders, connect: sync.OnceFunc(func() { b.work.Go(func() { leaders.Run(b.ctx) }) })},
		Leads: func(id metadata.ShardID) bool {
			r, ok := b.replicas.Get(id)
			return ok && r.Leadership().Ready
		},
		MemoryBytes: values.Int("table.memory.bytes"), TempDir: filepath.Join(b.cfg.DataDir, "upload"), Pace: b.reader.Pace(),
		SegmentAge: b.cfg.SegmentMaxAge, ErasureDeadline: b.upkeep.ErasureDeadline, DeleteDelay: b.cfg.DeleteDelay,
		Retention:     b.observed.Retention,
		RestoreWindow: values.Millis("restore.window.ms"), Calendar: b.upkeep.Now,
		Delegate: tableTasks{b}.delegate,
		MayRead:  subjectsOfTables(b),
		Closed:   b.fence().Closes,
		Logger:   b.log,
	})
}

// subjectsOfTables returns the rule by which tables read the registry. It follows the ACLs by itself,
// since tables are at work before clients are served, and only once a table asks.
func subjectsOfTables(b *Broker) tables.MayRead {
	control := sync.OnceValue(func() *access.Control {
		return access.New(access.Options{Store: b.store, View: b.view, Settings: b.settings.Values(), Logger: slog.New(slog.DiscardHandler)})
	})

	return func(topic string, config settings.TopicTable, subject string) bool {
		return access.TableMayRead(control().Authorizer, topic, config, subject)
	}
}

// tableTasks carries the work of busy tables between brokers.
type tableTasks struct{ b *Broker }

// delegate implements tables.Delegate.
func (t tableTasks) delegate(ctx context.Context, shard metadata.ShardID, request []byte) ([]byte, error) {
	b := t.b
	cluster := b.view.Cluster()
	hint, known := cluster.Leader(shard)
	leader := cluster.Broker(hint.Broker)

	switch {
	case !known || leader == nil:
		return nil, fmt.Errorf("shard %d has no leader", shard)
	case leader.Replica == b.replica:
		return b.upkeep.Tables.Serve(ctx, request), nil
	}
	return b.transactions.peers.Ask(ctx, leader.Replica, append([]byte{transport.KindTable}, request...))
}

// serve is a transport.TalkHandler. Serve refuses at once what the broker has no memory for.
func (t tableTasks) serve(_ uint64, request []byte, respond func([]byte)) bool {
	b := t.b
	request = slices.Clone(request[1:])
	b.work.Go(func() {
		response := b.upkeep.Tables.Serve(b.ctx, request)
		if len(response) > transport.MaxTalk { // It would end the connection that transactions use too.
			response = nil
		}
		respond(response)
	})
	return true
}

// tableLog reads topics as a reader broker does. It connects to the leaders only once there is a table.
type tableLog struct {
	*index.Reader
	leaders *reader.Leaders
	connect func()
}

// Look implements tables.Log.
func (l *tableLog) Look(ctx context.Context, t *metadata.Topic, from []int64) []*tables.Bounds {
	l.connect()
	places := make([]reader.Place, len(t.Shards))
	for i := range places {
		p := int32(i)
		places[i] = reader.Place{Shard: t.ShardOf(p), Key: partition.Key{Topic: t.ID, Partition: p}, EpochBase: t.EpochBase(p), From: -1}
		if from != nil {
			places[i].From = from[i]
		}
	}
	bounds := make([]*tables.Bounds, len(places))
	for i, v := range l.leaders.Look(ctx, places) {
		if v != nil && v.Key == places[i].Key {
			stored := index.Partition{Manifest: v.Manifest, Ref: v.Ref, LogStart: v.LogStart, TieredEnd: v.TieredEnd, Cleaned: v.GapsBelow(), Loans: v.Loans}
			bounds[i] = &tables.Bounds{Stored: stored, Stable: v.LSO, End: v.HW, CleanedTo: v.CleanedTo, Aborted: v.Aborted}
		}
	}
	return bounds
}
