package shard

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal/transport"
)

// held keeps a follower's goroutine busy until free is called, and fills its queue
// of appends: so many connections wait for room in it. then is run once it is free.
func held(t *testing.T, c *runnerCluster, waiting int, then func(*Runner)) (f *Runner, free func(), returned chan bool) {
	t.Helper()
	l := c.ready()
	f = c.runners[uint64(l.c.Core.ID)%3+1]
	gate, in := make(chan struct{}), make(chan struct{})
	f.post(func() { close(in); <-gate; then(f) })
	<-in
	msg := func() *transport.Inbound {
		return &transport.Inbound{Shard: uint32(testShard), From: uint64(l.c.Core.ID), To: uint64(f.c.Core.ID), Raft: &raftpb.Message{
			Type: raftpb.MsgApp.Enum(), From: new(uint64(l.c.Core.ID)), To: new(uint64(f.c.Core.ID)), Term: new(uint64(1)),
		}}
	}
	full := func() bool {
		f.queues.mu.Lock()
		defer f.queues.mu.Unlock()
		return len(f.queues.inputs.msgApps) >= msgAppsMax
	}
	for !full() {
		f.Receive(msg())
	}
	returned = make(chan bool, waiting)
	for range waiting {
		go func() {
			f.Receive(msg())
			returned <- true
		}()
	}
	synctest.Wait() // all of them wait
	return f, func() { close(gate) }, returned
}

func wantReturned(t *testing.T, returned chan bool, n int) {
	t.Helper()
	for i := range n {
		select {
		case <-returned:
		case <-time.After(time.Minute):
			t.Fatalf("%d of %d connections wait on", n-i, n)
		}
	}
}

// A peer's connection that waits for room in a follower's queue goes on as soon as
// there is some.
func TestReceiveGoesOnWhenThereIsRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRunnerCluster(t)
		defer c.stop()
		const waiting = 8
		_, free, returned := held(t, c, waiting, func(*Runner) {})
		free()
		wantReturned(t, returned, waiting)
	})
}

// Nor does it outlive the replica.
func TestReceiveEndsWithTheReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRunnerCluster(t)
		defer c.stop()
		const waiting = 8
		f, free, returned := held(t, c, waiting, func(f *Runner) { f.toDiskMax = 0 }) // takes nothing any more
		free()
		if err := f.Close(context.Background()); err != nil {
			t.Fatal(err)
		}
		wantReturned(t, returned, waiting)
	})
}

// TestSystemProposalsFindRoom: clients who keep the queue full hold up neither what frees
// the log nor the ends of transactions.
func TestSystemProposalsFindRoom(t *testing.T) {
	for what, p := range map[string]Proposal{"bytes": {Bytes: queueBytes / 4}, "count": {}} {
		q := newQueues()
		for q.propose(&p) {
		}
		if !q.propose(&Proposal{Class: ClassSystem, Bytes: 100}) {
			t.Errorf("%s: a system proposal is refused, since clients' wait", what)
		}
	}
	q, n := newQueues(), 0
	for q.propose(&Proposal{Class: ClassSystem}) {
		n++
	}
	if n != queueCount {
		t.Errorf("%d system proposals wait, expected %d", n, queueCount)
	}
}

func TestAQuietSourceFindsRoomForAnyUsualBatch(t *testing.T) {
	for _, busy := range []int{16 << 10, 128 << 10, 1 << 20} {
		q := newQueues()
		q.takenLately = queueBytes
		for q.propose(&Proposal{Source: 1, Bytes: busy}) {
		}

		// The large ones of many sources leave room for a small one too.
		source := uint64(2)
		for q.propose(&Proposal{Source: source, Bytes: 1 << 20}) {
			source++
		}
		if taken := source - 2; taken != 8 || !q.propose(&Proposal{Source: source, Bytes: 100}) {
			t.Errorf("beside batches of %d bytes: expected room for 8 large ones and a small one, found %d large ones", busy, taken)
		}
	}
}

func TestALargeBatchFindsRoomAsSoonAsASmallerOne(t *testing.T) {
	for _, large := range []int{1 << 20, 9 << 20, 64 << 20} {
		q := newQueues()
		for source := uint64(1); q.propose(&Proposal{Source: source, Bytes: 128 << 10}); source++ {
		}

		q.client.Pop()
		if !q.propose(&Proposal{Source: 1 << 20, Bytes: large}) {
			t.Errorf("only a batch of less than %d bytes could take the place of the one that has left", large)
		}
	}
}

func TestAProposalThatWaitsIsCountedOnce(t *testing.T) {
	a := admission{stats: &Stats{}}
	a.backlog.Store(true)

	first, second := &Proposal{Acks: AcksAll}, &Proposal{Acks: AcksAll}
	for _, p := range []*Proposal{first, first, second, first} {
		if err := a.refusal(p); !errors.Is(err, ErrBusy) {
			t.Fatalf("expected ErrBusy, found %v", err)
		}
	}
	if counted := a.stats.QueueFull.Load(); counted != 2 {
		t.Errorf("expected 2 proposals to be counted, found %d", counted)
	}
}

// Nine connections send all that they can, on links of several speeds.
func TestAConnectionsBacklogIsBoundedInTime(t *testing.T) {
	const sources, batchBytes, ticksPerSecond = 9, 32 << 10, int(time.Second / DefaultTick)

	for _, perSecond := range []int{2 << 20, 10 << 20} {
		q := newQueues()
		queuedAt := map[*Proposal]int{}
		longest := 0

		for tick := range 60 * ticksPerSecond {
			for source := range uint64(sources) {
				for p := new(Proposal); ; p = new(Proposal) {
					if p.Source, p.Bytes = source+1, batchBytes; !q.propose(p) {
						break
					}
					queuedAt[p] = tick
				}
			}

			for _, p := range q.proposals(nil, &admission{allow: queueBytes}, perSecond/ticksPerSecond) {
				longest = max(longest, tick-queuedAt[p])
			}
			q.tick()
		}

		if longest > 2*ticksPerSecond {
			t.Errorf("at %d bytes a second: expected a wait of 2 s at most, found %d ticks", perSecond, longest)
		}
	}
}

func TestAFastConnectionMayFillTheQueue(t *testing.T) {
	q := newQueues()
	for range 8 {
		for q.propose(&Proposal{Source: 1, Bytes: 64 << 10}) {
		}
		q.proposals(nil, &admission{allow: queueBytes}, queueBytes)
		q.tick()
	}

	for q.propose(&Proposal{Source: 1, Bytes: 64 << 10}) {
	}
	if waiting := q.client.Bytes(); waiting != queueBytes {
		t.Errorf("expected room for %d bytes, found %d", queueBytes, waiting)
	}
}
