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
	ctx, cancel := context.WithTimeout(ctx, peerDeadline)
	defer cancel()

	request := w.message(ctx)
	self := w.peers.Replica
	asked := map[uint64]bool{self: true}

	var wg sync.WaitGroup
	for _, row := range w.o.View.Cluster().Replicas(metadata.ReplicaID(self)) {
		for _, r := range append(row.Target(), row.Replicas...) {
			if peer := uint64(r.ID); !asked[peer] {
				asked[peer] = true
				wg.Go(func() { w.askPeer(ctx, peer, request) })
			}
		}
	}
	wg.Wait()
}

func (w *Witness) askPeer(ctx context.Context, peer uint64, request []byte) {
	line := transport.NewLine(w.peers, peer)
	defer line.Close()

	response, err := line.Ask(ctx, request)
	if err != nil {
		return
	}

	understood := w.hear(peer, response)
	if !understood {
		w.note(peer, progress{}) // A broker of an older release knows no reports, and is taken at its word.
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

// hear takes a peer's request or response, and tells whether it was a report.
func (w *Witness) hear(from uint64, message []byte) bool {
	if len(message) == 0 || message[0] != requestKind {
		return false
	}

	p, err := decode(message[1:])
	if err != nil {
		return false
	}

	w.note(from, p)
	return true
}

func (w *Witness) note(from uint64, p progress) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.machine.HearPeer(metadata.ReplicaID(from), Report{Committed: p.Shards, Ends: p.Ends, Copied: p.Copied})
}
