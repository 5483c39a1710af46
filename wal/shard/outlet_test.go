package shard

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal/transport"
)

// TestCommitOnlyMessagesWait: a message that only tells of a commit waits while
// entries are on their way or to be expected, gives way to a better one to the
// same peer, and leaves with the last commit or at the next tick. Everything else
// leaves at once.
func TestCommitOnlyMessagesWait(t *testing.T) {
	var sent []*transport.Message
	o := outlet{pass: func(m *transport.Message) { sent = append(sent, m) }}
	message := func(kind raftpb.MessageType, to uint64, entries int) *transport.Message {
		m := &transport.Message{To: to, Raft: &raftpb.Message{Type: kind.Enum()}}
		for range entries {
			m.Raft.Entries = append(m.Raft.Entries, &raftpb.Entry{})
		}
		return m
	}
	expect := func(what string, want ...*transport.Message) {
		t.Helper()
		if len(sent) != len(want) {
			t.Fatalf("%s: %d messages left, expected %d", what, len(sent), len(want))
		}
		for i, m := range want {
			if sent[i] != m {
				t.Errorf("%s: message %d is %v to %d", what, i, sent[i].Raft.GetType(), sent[i].To)
			}
		}
		sent = nil
	}
	commitTo2, commitTo3 := message(raftpb.MsgApp, 2, 0), message(raftpb.MsgApp, 3, 0)
	entriesTo2, beatTo2 := message(raftpb.MsgApp, 2, 1), message(raftpb.MsgHeartbeat, 2, 0)

	o.send([]*transport.Message{commitTo2, commitTo3, beatTo2}, true)
	expect("entries on their way", beatTo2)
	o.send([]*transport.Message{entriesTo2}, true)
	expect("entries to one peer", entriesTo2)
	o.tick()
	expect("a tick", commitTo3)
	o.send([]*transport.Message{commitTo2}, true)
	expect("again")
	o.send(nil, false)
	expect("all is committed", commitTo2)
	o.send([]*transport.Message{commitTo3}, false)
	expect("nothing on its way", commitTo3)

	o.rounds = busyFrom
	o.tick()
	o.send([]*transport.Message{commitTo2, commitTo3, entriesTo2}, false)
	expect("entries are to be expected", entriesTo2)
	o.tick()
	expect("a tick without proposals", commitTo3)
	o.send([]*transport.Message{commitTo2}, false)
	expect("none are to be expected", commitTo2)
}

// With a full window an append without entries is Raft's probe, and the only message that the follower will get.
func TestAProbeLeavesABusyShard(t *testing.T) {
	probes := 0
	o := outlet{busy: true, pass: func(m *transport.Message) {
		if m.To == 2 {
			probes++
		}
	}}

	for range 2 {
		probe := &transport.Message{To: 2, Raft: &raftpb.Message{Type: raftpb.MsgApp.Enum()}}
		entries := &transport.Message{To: 3, Raft: &raftpb.Message{Type: raftpb.MsgApp.Enum(), Entries: []*raftpb.Entry{{}}}}
		o.send([]*transport.Message{probe, entries}, true)
		o.rounds = busyFrom
		o.tick()
	}
	if probes != 1 {
		t.Errorf("expected one probe within two ticks, found %d", probes)
	}
}

func TestMessagesWaitAgainOnceAnOverdueOneHasLeft(t *testing.T) {
	passed := 0
	o := outlet{busy: true, pass: func(*transport.Message) { passed++ }}
	busyTick := func() {
		o.rounds = busyFrom
		o.tick()
	}

	for round := range 2 {
		o.send([]*transport.Message{{To: 2, Raft: &raftpb.Message{Type: raftpb.MsgApp.Enum()}}}, true)
		busyTick()
		if passed != round {
			t.Fatalf("message %d has left at its first tick", round)
		}

		busyTick()
		if passed != round+1 {
			t.Fatalf("message %d has not left at its second tick", round)
		}
	}
}
