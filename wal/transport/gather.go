package transport

import (
	"io"

	"go.etcd.io/raft/v3/raftpb"
)

// Heartbeats of many shards share a write, and so do the responses to them. Each keeps its own frame
// and its place in the urgent lane: it waits in the queue, and the lane's goroutine is not woken for it.
// Any other message leaves at once, and takes those before it along.

// packetBytes bounds a write of the urgent lane, as messageBytes counts. A link with a wrong MTU
// must still pass heartbeats, since they are how a shard finds out what is wrong.
const packetBytes = 1024

// Gather is Send, but a heartbeat may wait until Flush, which the caller owes.
func (t *Transport) Gather(m *Message) { t.send(m, m.Raft.GetType() == raftpb.MsgHeartbeat) }

// Flush sends what Gather has left waiting. It never blocks.
func (t *Transport) Flush() {
	const usualPeers = 16
	lanes := make([]*lane, 0, usualPeers)

	t.mu.Lock()
	for _, p := range t.peers {
		lanes = append(lanes, p.lanes[laneUrgent])
	}
	t.mu.Unlock()

	for _, l := range lanes {
		l.mu.Lock()
		l.sendQueued()
	}
}

// responder reads a peer's urgent connection. The responses to the heartbeats that one read brings
// wait for the next read, so they are never held while this side waits for the peer.
type responder struct {
	from io.Reader
	// to is the urgent lane back to that peer.
	to *lane
}

func (r responder) Read(p []byte) (int, error) {
	r.flush()
	n, err := r.from.Read(p)

	r.to.mu.Lock()
	r.to.responding = true
	r.to.mu.Unlock()
	return n, err
}

func (r responder) flush() {
	r.to.mu.Lock()
	r.to.responding = false
	r.to.sendQueued()
}
