package lives

import (
	"context"
	"errors"
	"fmt"
	"time"

	"thermocline/ingest/insync/witness"
	"thermocline/ingest/replica"
	"thermocline/ingest/survivor"
	"thermocline/wal"
	"thermocline/wal/transport"
)

// newWitness makes the witness of a machine's log, and has it read the bucket.
func (l *life) newWitness(o *opened) *witness.Witness {
	known := make(chan struct{})
	close(known)
	w := witness.New(witness.Options{
		Cluster: clusterID, Broker: 1, View: o.view, Store: l.bucket, StoreKnown: known, Recovered: o.recovered, Logger: quiet,
		Replicas: func() []*replica.Replica { return nil },
		Etcd:     func() (string, uint64) { return o.etcdPosition() },
	})
	w.Start(l.ctx, transport.Options{})
	return w
}

// etcdPosition is the id of the embedded etcd, and its committed index.
func (o *opened) etcdPosition() (string, uint64) {
	return o.view.Cluster().Info.Owner, uint64(len(o.etcd.committed))
}

// writeProgress brings a stopped machine's progress object up to date. A broker that runs does so
// within seconds of each commit.
func (l *life) writeProgress(m *machine) {
	o := l.open(m)
	w := l.newWitness(o)
	l.runFor(time.Second, func(ctx context.Context) { w.Run(ctx) })
	l.must(o.close())
}

// mayServe makes the checks that a broker, its etcd and its replicas make before they serve.
func (l *life) mayServe(b *broker) error {
	errs := []error{survivor.CheckStart(l.ctx, l.bucket, b.view.Cluster(), b.recovered)}
	stored, err := witness.Read(l.ctx, l.bucket, clusterID)
	l.must(err)
	if id, index := b.etcdPosition(); index < stored.Etcd(id) {
		errs = append(errs, fmt.Errorf("etcd ends at %d, and has committed %d", index, stored.Etcd(id)))
	}
	w := l.newWitness(b.opened)
	for _, s := range b.leaders {
		known := w.Committed(s.id)
		for i, at := range known {
			known[i].Acknowledged = max(at.Acknowledged, at.Index) // no log wins an election without all that is committed
		}
		if err := b.remains(wal.ShardID(s.id)).Check(known); err != nil {
			errs = append(errs, fmt.Errorf("shard %d: %w", s.id, err))
		}
	}
	return errors.Join(errs...)
}
