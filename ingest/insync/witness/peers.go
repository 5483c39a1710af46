package witness

import (
	"context"
	"sync"
	"time"

	"thermocline/metadata"
	"thermocline/wal/transport"
)

const (
	// requestKind is the first byte of a request and of its response.
	requestKind = 0x90
	// peerDeadline bounds the wait for a peer that takes connections, or whose machine is gone.
	peerDeadline = 2 * time.Second
)

// askPeers exchanges positions with the brokers that share a shard with this one. One that does
// not listen yet will do the same when it does.
func (w *Witness) askPeers(ctx context.Context) {
	peers := w.peers
	ctx, cancel := context.WithTimeout(ctx, peerDeadline)
	defer cancel()
	request := w.message(ctx)
	asked := map[uint64]bool{peers.Replica: true}
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, row := range w.o.View.Cluster().Replicas(metadata.ReplicaID(peers.Replica)) {
		for _, r := range append(row.Target(), row.Replicas...) {
			to := uint64(r.ID)
			if asked[to] {
				continue
			}
			asked[to] = true
			wg.Go(func() {
				line := transport.NewLine(peers, to)
				defer line.Close()
				if response, err := line.Ask(ctx, request); err == nil && !w.hear(to, response) {
					w.note(to, progress{}) // an older broker, which counts as it always has
				}
			})
		}
	}
}

// Respond handles a peer's request; ok is false if it is not this package's. Any goroutine may call it.
func (w *Witness) Respond(ctx context.Context, from uint64, request []byte) (response []byte, ok bool) {
	if !w.hear(from, request) {
		return nil, false
	}
	return w.message(ctx), true
}

func (w *Witness) message(ctx context.Context) []byte {
	own := w.poll(ctx)
	p := progress{Broker: w.o.Broker, Shards: own.Committed, Ends: own.Ends, Copied: own.Copied}
	return append([]byte{requestKind}, p.encode()...)
}

func (w *Witness) hear(from uint64, message []byte) bool {
	if len(message) == 0 || message[0] != requestKind {
		return false
	}
	p, err := decode(message[1:])
	if err == nil {
		w.note(from, p)
	}
	return err == nil
}

func (w *Witness) note(from uint64, p progress) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.machine.HearPeer(metadata.ReplicaID(from), Report{Committed: p.Shards, Ends: p.Ends, Copied: p.Copied})
}
