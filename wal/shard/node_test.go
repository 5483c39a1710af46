package shard

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"weak"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal/transport"
)

// ledCluster is led by replica 1, and has no election by itself.
func ledCluster(t *testing.T, n int) *testCluster {
	c := newTestCluster(t, n, func(o *Options) { o.ElectionTicks = 1000 })
	c.must(c.replicas[1].core.rn.library().Campaign())
	c.tick(2)
	return c
}

// randomStep does one thing that a network or a disk may do, but loses nothing.
func randomStep(c *testCluster, random *rand.Rand, key int) {
	leader, r := c.replicas[1], c.replicas[c.order[random.IntN(len(c.order))]]
	switch kind := random.IntN(100); {
	case kind < 40:
		c.put(leader, AcksAll, put(key))
	case kind < 65: // all that is under way from or to one replica
		sent := random.IntN(2) == 0
		var later []*transport.Message
		for _, m := range c.messages {
			if sent && m.From == uint64(r.id) || !sent && m.To == uint64(r.id) {
				c.deliver(m)
			} else {
				later = append(later, m)
			}
		}
		c.messages = later
	case kind < 95:
		r.slow = false
		c.flush(r)
	case kind < 98:
		r.core.Tick()
	default:
		r.core.Status()
	}
	for _, id := range c.order {
		c.replicas[id].slow = true
		c.flush(c.replicas[id])
	}
}

// With the same inputs, replicas on the fast path stand where those stand that leave everything to the library.
func TestFastPathAgreesWithTheLibrary(t *testing.T) {
	for seed := range uint64(30) {
		n := []int{1, 3, 5}[seed%3]
		fast, plain := ledCluster(t, n), ledCluster(t, n)
		for _, r := range plain.replicas {
			r.core.rn.library()
			r.core.o.NoFastPath = true
		}
		one, other, used := rand.New(rand.NewPCG(seed, 1)), rand.New(rand.NewPCG(seed, 1)), 0
		const steps = 600
		for step := range steps {
			randomStep(fast, one, step)
			randomStep(plain, other, step)
			for id, r := range fast.replicas {
				if found, expected := position(r), position(plain.replicas[id]); found != expected {
					t.Fatalf("seed %d, step %d, replica %d: expected %s, found %s", seed, step, id, expected, found)
				}
				if r.core.rn.fast {
					used++
				}
			}
		}
		if used < steps*n/2 {
			t.Errorf("seed %d: only %d of %d steps ended on the fast path", seed, used, steps*n)
		}
	}
}

// position leaves out a follower's commit index, which the library repeats now and then.
func position(r *testReplica) string {
	at := &r.core.at
	if !at.leads() {
		return fmt.Sprintf("end %d, durable %d", at.end, r.log.last)
	}
	return fmt.Sprintf("end %d, durable %d, commit %d, applied %d, acknowledged %d", at.end, r.log.last, at.commit, at.applied, at.hw)
}

func TestAVoteCountsEntriesOfTheFastPath(t *testing.T) {
	c := ledCluster(t, 3)
	voter := c.replicas[2].core
	before := voter.at.end
	c.put(c.replicas[1], AcksAll, put(1))
	c.settle()
	if !voter.rn.fast || voter.rn.end != before {
		t.Fatal("the library has seen the entry already")
	}
	voter.Step(&transport.Inbound{From: 3, To: 2, Raft: &raftpb.Message{
		Type: raftpb.MsgVote.Enum(), From: new(uint64(3)), To: new(uint64(2)), Context: []byte("CampaignTransfer"),
		Term: new(voter.at.term + 1), LogTerm: new(voter.at.term), Index: &before,
	}})
	for c.flush(c.replicas[2]) {
	}
	refused := func(m *transport.Message) bool { return m.Raft.GetType() == raftpb.MsgVoteResp && m.Raft.GetReject() }
	if !slices.ContainsFunc(c.messages, refused) {
		t.Errorf("a candidate without an acknowledged entry was not refused: %v", c.messages)
	}
}

// A follower that responds to nothing ends the fast path, so that Raft's flow control holds for it.
func TestTheFastPathIsBounded(t *testing.T) {
	c := ledCluster(t, 3)
	leader := c.replicas[1]
	c.replicas[3].slow = true
	for key := range 2 * inflightEntries {
		c.put(leader, AcksAll, put(key))
		c.settle()
		for id, r := range c.replicas {
			if n := len(r.core.rn.steady.entries); n > unreplayedMax {
				t.Fatalf("replica %d has %d entries that the library has not seen", id, n)
			}
		}
	}
	const window = inflightEntries*descriptorWire/DescriptorLen + entriesPerMessage
	if sent := c.replicas[3].core.at.end - c.replicas[3].log.last; leader.core.rn.fast || sent > window {
		t.Errorf("expected at most %d entries under way, found %d; fast path: %v", window, sent, leader.core.rn.fast)
	}
}

func TestAReplayThatDisagreesPanics(t *testing.T) {
	c := ledCluster(t, 3)
	leader := c.replicas[1]
	c.put(leader, AcksAll, put(1))
	leader.core.rn.steady.commit++
	if err := contained(func() error { leader.core.Tick(); return nil }); err == nil {
		t.Error("a commit index that the library does not arrive at went unnoticed")
	}
}

// A shard that has fallen idle must not keep what it has trimmed, which may be millions of entries.
func TestTrimmedEntriesAreFreed(t *testing.T) {
	for _, n := range []int{1, 3} {
		c := ledCluster(t, n)
		for key := range 4 * unreplayedMax {
			c.put(c.replicas[1], AcksAll, put(key))
			c.settle()
		}
		early := map[ReplicaID]weak.Pointer[raftpb.Entry]{}
		for id, r := range c.replicas {
			early[id] = weak.Make(r.core.st.entry(unreplayedMax / 2))
			r.sm.tiered = r.core.at.applied
			r.core.RequestSnapshot()
		}
		c.settle()
		runtime.GC()
		for id, r := range c.replicas {
			if kept := early[id].Value() != nil; kept || len(r.core.st.entries) > 0 {
				t.Errorf("replica %d of %d: its log has %d entries, and a trimmed one is in memory: %v", id, n, len(r.core.st.entries), kept)
			}
		}
	}
}

// A message that pointed to one of an earlier block would keep every block in memory, back to the first.
func TestRepeatedAppendsKeepNoMemory(t *testing.T) {
	for heartbeats := range 2 { // Each shifts the messages within their blocks.
		c := ledCluster(t, 3)
		c.putOnFastPath(1)
		at := &c.replicas[2].core.at
		for range heartbeats {
			c.exchange(1, 2, at.term, &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum()})
		}
		repeat := func() *raftpb.Message {
			return c.exchange(1, 2, at.term, &raftpb.Message{Type: raftpb.MsgApp.Enum(), Index: new(at.end), LogTerm: new(at.term)})[0]
		}
		first := weak.Make(repeat())
		for range 8 * slabLen {
			repeat()
		}
		runtime.GC()
		if first.Value() != nil {
			t.Errorf("after %d heartbeats, the first response is still in memory", heartbeats)
		}
		runtime.KeepAlive(c)
	}
}
