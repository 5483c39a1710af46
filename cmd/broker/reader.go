package broker

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"sync"
	"time"

	"thermocline/ingest"
	"thermocline/ingest/headroom"
	"thermocline/ingest/reader"
	"thermocline/ingest/repair"
	"thermocline/metadata"
	"thermocline/wal"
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
	if err := b.checkStore(ctx, clusterID); err != nil {
		return err
	}
	b.replica = newReplica()
	if err := b.makeReplicas(clusterID); err != nil {
		return err
	}
	secrets, err := b.secrets(ctx)
	if err != nil {
		return err
	}
	lines := transport.Options{ClusterID: clusterID, Replica: uint64(b.replica), Members: b.member, Secrets: secrets, TLS: b.peerTLS()}
	b.leaders = reader.NewLeaders(reader.Options{View: b.view, Lines: lines, Logger: b.log})
	b.makeCoordinators(lines)
	b.station = newStation(b, lines)
	if err := b.listen(&b.cfg, b.log); err != nil {
		return err
	}
	if err := b.register(ctx, ""); err != nil {
		return err
	}
	b.work.Go(func() {
		if b.marker.Wait(b.ctx) { // consumers come once brokers hear of this one
			b.leaders.Run(b.ctx)
		}
	})
	b.work.Go(b.watchParts)
	b.work.Go(func() { (&changeLog{b: b}).run(b.ctx) })
	return b.serveKafka(ctx)
}

// diskLog is a broker's log; that of a reader, which has none, never fails.
type diskLog struct {
	*wal.Writer
	headroom headroom.Watch
	repairer *repair.Repairer
}

// Failed is closed when the log is out of service.
func (l *diskLog) Failed() <-chan struct{} {
	if l.Writer == nil {
		return nil
	}
	return l.Writer.Failed()
}

// Err is why it is.
func (l *diskLog) Err() error {
	if l.Writer == nil {
		return nil
	}
	return l.Writer.Err()
}

// Usage is what the log takes.
func (l *diskLog) Usage() wal.Usage {
	if l.Writer == nil {
		return wal.Usage{}
	}
	return l.Writer.Usage()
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
		b.log.Info("waiting for the cluster: a reader does not begin one")
	}
}

// readerReady tells whether a reader can serve what is in the store.
func (b *Broker) readerReady() error {
	if why := b.marker.Doubt(); why != nil {
		return fmt.Errorf("broker %d: the object store: %w", b.id, why)
	}
	if n, _ := b.leaders.Connected(); n == 0 {
		return fmt.Errorf("broker %d: no broker with shards answers at its peer listener", b.id)
	}
	return nil
}

// answers are what this broker tells readers of the shards that it leads.
func (b *Broker) answers() *reader.Answers {
	return &reader.Answers{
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
			first, err := takeProducerIDs(ctx, b.replicas)
			return first, err == nil
		},
	}
}

// readers are what a broker knows of those without shards: the metadata, corrected by
// their lines to this broker, which end with them, seconds before their leases do.
type readers struct {
	view *metadata.View
	// asks tells whether a reader has a line here; nil on a reader.
	asks func(replica uint64) bool

	mu    sync.Mutex
	heard map[metadata.ReplicaID]bool // had a line here
}

// hears tells whether a reader has a line here now, and whether it has lost one.
func (r *readers) hears(b *metadata.Broker) (now, lost bool) {
	if r.asks == nil {
		return false, false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if now = r.asks(uint64(b.Replica)); now && !r.heard[b.Replica] {
		if r.heard == nil || len(r.heard) > maxHeard {
			r.heard = map[metadata.ReplicaID]bool{}
		}
		r.heard[b.Replica] = true
	}
	return now, !now && r.heard[b.Replica]
}

// maxHeard bounds the readers that are remembered.
const maxHeard = 1000

// SendsTo implements ingest.View.
func (r *readers) SendsTo(id metadata.BrokerID) bool {
	c := r.view.Cluster()
	for _, b := range c.Readers {
		if b.ID == id {
			now, _ := r.hears(b)
			return now && c.KnowReaders()
		}
	}
	return false
}

// alive lists the readers that are there.
func (r *readers) alive() (all []metadata.Broker) {
	for _, b := range r.view.Cluster().Readers {
		if _, lost := r.hears(b); !lost {
			all = append(all, *b)
		}
	}
	return all
}

// Departed implements ingest.View.
func (r *readers) Departed() (all []metadata.Broker) {
	c := r.view.Cluster()
	for _, d := range c.Departed {
		if time.Since(d.At) < ingest.StandInFor {
			all = append(all, d.Broker)
		}
	}
	for _, b := range c.Readers {
		if _, lost := r.hears(b); lost {
			all = append(all, *b)
		}
	}
	return all
}
