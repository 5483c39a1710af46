package shard

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal/transport"
)

// An idle shard's entry is on its way to the followers when Propose returns; a large one, or one
// behind other work, is left to the shard's goroutine.
func TestProposerTakesATurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var turn atomic.Pointer[Runner]
		var borrowed, own atomic.Int64
		c := newRunnerCluster(t, func(c *Config) {
			send := c.Send
			c.Send = func(m *transport.Message) {
				if l := turn.Load(); l != nil && len(m.Raft.GetEntries()) > 0 {
					map[bool]*atomic.Int64{true: &borrowed, false: &own}[l.turn.borrowed].Add(1)
				}
				send(m)
			}
		})
		defer c.stop()
		defer turn.Store(nil) // The next leader sends entries too.
		l := c.ready()
		for i, x := range []struct {
			p      Proposal
			inline bool
		}{{Proposal{Inline: true}, true}, {Proposal{}, false}, {Proposal{Inline: true, Bytes: inlineBytes + 1}, false}} {
			synctest.Wait()
			turn.Store(l)
			done := make(chan []Outcome, 1)
			x.p.Commands, x.p.Acks, x.p.Done = []any{put(i)}, AcksAll, func(o []Outcome) { done <- o }
			if err := l.Propose(&x.p); err != nil || (<-done)[0].Err != nil {
				t.Fatalf("proposal %d has failed: %v", i, err)
			}
			synctest.Wait()
			if b, o := borrowed.Swap(0), own.Swap(0); b+o != 2 || (b == 2) != x.inline {
				t.Errorf("proposal %d: %d appends were sent in a borrowed turn, %d by the shard's goroutine", i, b, o)
			}
		}
	})
}

// The shard's goroutine gets its turn after a borrowed one, however soon the next is asked for.
func TestBorrowedTurnsDoNotStarveTicks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newQueues()
		if !q.borrow() {
			t.Fatal("an idle shard lends no turn")
		}
		acquired := make(chan struct{})
		go func() {
			q.acquire()
			close(acquired)
		}()
		synctest.Wait()
		q.take(&inputs{}, true, true)
		if q.giveBack(false); q.borrow() {
			t.Error("a turn is lent while the goroutine waits")
		}
		q.signal()
		<-acquired
	})
}

// What an entry costs between three replicas under a steady load: an append and its response for
// each follower, with the commit index riding along.
func TestCostOfAnEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var frames atomic.Int64
		c := newRunnerCluster(t, func(c *Config) {
			send := c.Send
			c.Tick, c.Send = DefaultTick, func(m *transport.Message) {
				if kind := m.Raft.GetType(); kind == raftpb.MsgApp || kind == raftpb.MsgAppResp {
					frames.Add(1)
				}
				send(m)
			}
		})
		defer c.stop()
		l, done, key := c.ready(), make(chan []Outcome, 1), 0
		pace := time.NewTicker(5 * time.Millisecond)
		defer pace.Stop()
		one := func() {
			<-pace.C
			key++
			p := &Proposal{Commands: []any{put(key)}, Acks: AcksAll, Inline: true, Done: func(o []Outcome) { done <- o }}
			if err := l.Propose(p); err != nil || (<-done)[0].Err != nil {
				t.Fatalf("entry %d has failed: %v", key, err)
			}
		}
		for range 50 {
			one()
		}
		synctest.Wait()
		frames.Store(0)
		const entries, allocationsMax = 200, 110
		allocations := testing.AllocsPerRun(entries-1, one)
		synctest.Wait()
		if frames.Load() != 4*entries || allocations > allocationsMax {
			t.Errorf("expected 4 frames and at most %d allocations for each entry, the test's network included; found %d for %d, and %v", allocationsMax, frames.Load(), entries, allocations)
		}
	})
}
