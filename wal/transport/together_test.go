package transport

import (
	"sync"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

func appendResponse(shard uint32) *Message {
	m := heartbeat(shard, 1, 2, 0)
	m.Raft.Type = raftpb.MsgAppResp.Enum()
	return m
}

func TestResponsesToTheAppendsOfOneSyncLeaveTogether(t *testing.T) {
	a, b := connectedPair(t, nil, nil)

	a.Together(func() {
		for shard := range uint32(3) {
			a.Send(appendResponse(shard))
		}
		if queued := a.peerStats(2).QueuedMessages; queued != 3 {
			t.Errorf("expected 3 responses to wait, found %d", queued)
		}
	})
	expectInOrder(t, b, 3)

	// Afterwards nothing waits.
	a.Send(appendResponse(0))
	expectInOrder(t, b, 1)
}

// Were a completion to hang, the broker would still be heard.
func TestOtherMessagesDoNotWaitForTheEndOfASync(t *testing.T) {
	a, b := connectedPair(t, nil, nil)

	a.Together(func() {
		a.Send(appendResponse(0))
		a.Send(heartbeat(1, 1, 2, 0))
		expectInOrder(t, b, 2)
	})
}

// A shard's own goroutine may send at the moment at which the log's completes a sync.
func TestNoResponseIsLeftBehindByAFlush(t *testing.T) {
	a, b := connectedPair(t, nil, nil)

	for range 2000 {
		var both sync.WaitGroup
		both.Go(func() { a.Together(func() {}) })
		both.Go(func() { a.Send(appendResponse(0)) })
		both.Wait()

		expectInOrder(t, b, 1)
	}
}
