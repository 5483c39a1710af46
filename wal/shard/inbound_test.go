package shard

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal/transport"
)

// What cannot be true is dropped: commit indexes and acknowledgements beyond the
// log, terms out of all reach, and whatever a stranger says. The shard goes on, and
// acknowledges nothing that is on one disk only.
func TestMessagesThatCannotBeTrue(t *testing.T) {
	const far, stranger = 1 << 40, 666
	c := newTestCluster(t, 3, func(o *Options) { o.Planned = func(id ReplicaID) bool { return id <= 4 } })
	l := c.leader()
	c.put(l, AcksAll, put(1))
	c.settle()
	c.tick(2)
	f, g := c.replicas[l.id%3+1], c.replicas[(l.id+1)%3+1]
	term, end := l.core.at.term, l.core.at.end
	for _, x := range []struct {
		name            string
		to              *testReplica
		from            ReplicaID
		hw, term, index uint64
		kind            raftpb.MessageType
	}{
		{"a stranger leads", f, stranger, 0, term + 1000, 0, raftpb.MsgHeartbeat},
		{"a stranger asks for votes", f, stranger, 0, term + 1, end, raftpb.MsgVote},
		{"a commit index beyond the log", f, l.id, 0, term, far, raftpb.MsgHeartbeat},
		{"the same from who would lead", f, g.id, 0, term + 1, far, raftpb.MsgHeartbeat},
		{"an acknowledgement of what is still to come", l, f.id, 0, term, end + 1, raftpb.MsgAppResp},
		{"an acknowledgement from far ahead", l, g.id, 0, term, far, raftpb.MsgAppResp},
		{"a commit index without a term", f, l.id, 0, 0, far, raftpb.MsgHeartbeat},
		{"an append without a term", f, g.id, 0, 0, end, raftpb.MsgApp},
		{"an acknowledgement without a term", l, f.id, 0, 0, end + 1, raftpb.MsgAppResp},
		{"the last of all terms", f, g.id, 0, ^uint64(0), 0, raftpb.MsgHeartbeat},
		{"a snapshot without a stream", f, l.id, 0, term, 0, raftpb.MsgSnap},
		{"a confirmed read that nobody asked for", l, f.id, 0, term, end, raftpb.MsgReadIndexResp},
	} {
		before := x.to.core.o.Stats.BadMessages.Load()
		x.to.core.Step(&transport.Inbound{Shard: uint32(testShard), From: uint64(x.from), To: uint64(x.to.id), HW: x.hw, Raft: &raftpb.Message{
			Type: x.kind.Enum(), From: new(uint64(x.from)), To: new(uint64(x.to.id)), Term: new(x.term), Index: new(x.index), Commit: new(x.index),
		}})
		if x.to.core.o.Stats.BadMessages.Load() != before+1 || x.to.core.at.term != term || x.to.core.Failed() != nil {
			t.Errorf("%s: was believed (term %d, failed %v)", x.name, x.to.core.at.term, x.to.core.Failed())
		}
	}
	// Both others are away: nothing is acknowledged on their behalf.
	f.cut, g.cut = true, true
	alone := c.put(l, AcksAll, put(2))
	c.settle()
	alone.wantOpen(t)
	f.cut, g.cut = false, false
	c.tick(3)
	alone.wantErr(t, nil)
	c.wantLogs(2)
}

// The high watermark comes from the leader alone, and no further than it says to
// have committed.
func TestForgedHighWatermark(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	l := c.leader()
	c.put(l, AcksAll, put(1))
	c.settle()
	c.tick(2)
	f, g := c.replicas[l.id%3+1], c.replicas[(l.id+1)%3+1]
	want := l.core.at.hw
	say := func(from, to *testReplica, kind raftpb.MessageType, term uint64) {
		to.core.Step(&transport.Inbound{Shard: uint32(testShard), From: uint64(from.id), To: uint64(to.id), HW: 1 << 62, Raft: &raftpb.Message{
			Type: kind.Enum(), From: new(uint64(from.id)), To: new(uint64(to.id)), Term: new(term), Commit: new(want),
		}})
	}
	say(f, l, raftpb.MsgAppResp, 0)
	say(f, l, raftpb.MsgAppResp, l.core.at.term)
	say(g, f, raftpb.MsgHeartbeat, l.core.at.term-1)
	say(l, f, raftpb.MsgHeartbeat, l.core.at.term)
	c.settle()
	for _, id := range c.order {
		if hw := c.replicas[id].core.at.hw; hw != want {
			t.Errorf("replica %d: expected a high watermark of %d, found %d", id, want, hw)
		}
	}
}

// Who takes over knows all that the leader before it has told its clients, though
// that has not sent its followers the newest commit index yet.
func TestNextLeaderKnowsWhatWasTold(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	l := c.leader()
	f := c.replicas[l.id%3+1]
	c.tick(2)
	l.slow = true // the others are faster: what is under way is committed late
	o := c.put(l, AcksAll, put(1))
	c.flush(l)
	deliver := func(kinds ...raftpb.MessageType) {
		msgs := c.messages
		c.messages = nil
		for _, m := range msgs {
			for _, k := range kinds {
				if m.Raft.GetType() == k && (k != raftpb.MsgApp || len(m.Raft.GetEntries()) > 0) {
					c.deliver(m) // but for commit indexes alone, which may wait
					break
				}
			}
		}
		for _, id := range c.order {
			for c.flush(c.replicas[id]) {
			}
		}
	}
	deliver(raftpb.MsgApp)
	l.core.TransferLeader(f.id)
	deliver(raftpb.MsgAppResp)
	l.slow = false
	c.flush(l)
	o.wantErr(t, nil)
	told := l.core.at.hw
	deliver(raftpb.MsgHeartbeat, raftpb.MsgTimeoutNow)
	if f.core.at.hw < told || f.core.Applied() < told {
		t.Errorf("the old leader told of index %d, the next one knows %d and has applied %d", told, f.core.at.hw, f.core.Applied())
	}
	c.settle()
	if f.core.Leadership().Leader != f.id {
		t.Errorf("leadership was not handed over: %+v", f.core.Leadership())
	}
}

// A replica that has deleted its log, and waits to be added again, helps nobody to lead.
func TestAnEmptyReplicaHasNoVote(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	empty := c.add(4)
	c.start(empty)
	empty.core.Step(&transport.Inbound{Shard: uint32(testShard), From: 1, To: 4, Raft: &raftpb.Message{
		Type: raftpb.MsgVote.Enum(), From: new(uint64(1)), To: new(uint64(4)), Term: new(uint64(9)), Index: new(uint64(1)), LogTerm: new(uint64(1)),
	}})
	if vote := empty.core.rn.library().BasicStatus().HardState.GetVote(); vote != 0 {
		t.Errorf("it has voted for %d", vote)
	}
}
