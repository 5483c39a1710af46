package cluster

import (
	"sync"
	"time"

	"thermocline/ingest"
	"thermocline/metadata"
)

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

// lost tells that a reader has gone, though its lease lasts.
func (r *readers) lost(b *metadata.Broker) bool { _, lost := r.hears(b); return lost }

// Departed implements ingest.View.
func (r *readers) Departed() (all []metadata.Broker) {
	c := r.view.Cluster()
	for _, d := range c.Departed {
		if time.Since(d.At) < ingest.StandInFor {
			all = append(all, d.Broker)
		}
	}
	for _, b := range c.Readers {
		if r.lost(b) {
			all = append(all, *b)
		}
	}
	return all
}
