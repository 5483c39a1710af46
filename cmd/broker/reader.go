package broker

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"time"

	"thermocline/cmd/observe"
	"thermocline/ingest/cluster"
	"thermocline/ingest/reader"
	"thermocline/metadata"
	"thermocline/wal/transport"
)

// startReader starts a broker without log and shards (role: reader). It has the parts
// that work for replicas too, and none of them ever gets one: so every request but a
// fetch is answered as by a broker that happens to have none of the shards.
func (b *Broker) startReader(ctx context.Context) error {
	clusterID, err := b.findCluster(ctx)
	if err != nil {
		return err
	}
	owner := b.view.Cluster().Info.Owner
	raiseFence(b)
	if err := b.checkStore(ctx, clusterID); err != nil {
		return err
	}
	b.replica = newReplica()
	if err := b.makeReplicas(clusterID, false); err != nil {
		return err
	}
	lines, err := b.peerOptions(ctx, clusterID)
	if err != nil {
		return err
	}
	b.readers.leaders = reader.NewLeaders(reader.Options{View: b.view, Lines: lines, Logger: b.log})
	b.makeCoordinators(lines)
	b.station = b.newStation(lines, nil)
	openTables(b)
	if err := b.listeners.Listen(); err != nil {
		return err
	}
	if err := b.register(ctx, ""); err != nil {
		return err
	}
	b.work.Go(func() {
		if b.marker.Wait(b.ctx) { // consumers come once brokers hear of this one
			b.readers.leaders.Run(b.ctx)
		}
	})
	b.work.Go(b.watchParts)
	b.work.Go(func() { endWithCluster(b, owner) })
	b.work.Go(func() { observe.LogChanges(b.ctx, b.id, b.view, b.replicas, b.log) })
	return b.serveKafka(ctx)
}

// endWithCluster ends a reader once its etcd has a restored or promoted cluster. It has no data directory that would
// tell it so, and would go on with the former cluster's fence and schemas.
func endWithCluster(b *Broker, owner string) {
	err := b.view.WaitFor(b.ctx, func() bool {
		now := b.view.Cluster().Info
		return now.ID != "" && now.Owner != owner
	})
	if err == nil {
		b.fail(errors.New("the cluster was restored or promoted since this reader started: start it again"))
	}
}

// newReplica names this process among the peers; no log goes with it.
func newReplica() metadata.ReplicaID {
	var id [8]byte
	_, _ = rand.Read(id[:]) // never fails
	return metadata.ReplicaID(binary.LittleEndian.Uint64(id[:]) | 1)
}

// sayWaiting is the pause between remarks about a cluster that is not there.
const sayWaiting = 10 * time.Second

// findCluster waits until the brokers with shards have founded the cluster.
func (b *Broker) findCluster(ctx context.Context) (string, error) {
	if err := b.openView(ctx); err != nil {
		return "", err
	}
	for {
		within, cancel := context.WithTimeout(ctx, sayWaiting)
		err := b.view.WaitFor(within, func() bool { return b.view.Cluster().Info.ID != "" })
		cancel()
		if err == nil {
			return b.view.Cluster().Info.ID, nil
		}
		if ctx.Err() != nil {
			return "", ctx.Err()
		}
		b.log.Info("waiting for the cluster: a reader cannot create one")
	}
}

// answers are what this broker tells readers of the shards that it leads.
func (b *Broker) answers() *reader.Answers {
	return &reader.Answers{
		Visits: &b.readers.visits,
		Led: func(id metadata.ShardID) (reader.State, bool) {
			r, ok := b.replicas.Get(id)
			if !ok || !r.Leadership().Ready {
				return nil, false
			}
			return r.State(), true
		},
		ProducerIDs: func() (int64, bool) {
			ctx, cancel := context.WithTimeout(b.ctx, transport.AskEvery)
			defer cancel()
			first, err := cluster.TakeProducerIDs(ctx, b.replicas)
			return first, err == nil
		},
	}
}
