package shard

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal/transport"
)

// busyFrom is how many rounds of proposals in a tick make a shard a busy one,
// whose next entries are expected within a tick.
const busyFrom = 2

// outlet passes the core's messages on, but for those that tell a follower of a
// new commit index and nothing else while more entries are on their way, or to
// be expected: the next entries' message tells it as well. Each costs a frame,
// and an answer, for each follower: as many as the messages with entries do.
// Nobody's ack waits for them; a follower's own readers wait until the next
// message, at most two ticks. That bound also lets Raft's probe through, which looks the same: with a
// full window it is the only message that asks a follower where it stands.
type outlet struct {
	pass      func(*transport.Message)
	postponed []*transport.Message // at most one for each peer
	overdue   []uint64             // the peers that have had one postponed since the last tick
	rounds    int                  // of proposals in this tick
	busy      bool                 // the last tick's were many
}

// send takes messages; underWay tells whether entries are on their way.
func (o *outlet) send(ms []*transport.Message, underWay bool) {
	underWay = underWay || o.busy
	for _, m := range ms {
		if m.Raft.GetType() == raftpb.MsgApp {
			o.postponed = slices.DeleteFunc(o.postponed, func(p *transport.Message) bool { return p.To == m.To })
			if underWay && len(m.Raft.GetEntries()) == 0 {
				o.postponed = append(o.postponed, m)
				continue
			}
			o.overdue = slices.DeleteFunc(o.overdue, func(peer uint64) bool { return peer == m.To })
		}
		o.pass(m)
	}
	if !underWay {
		o.flush()
	}
}

// tick ends a tick. After a quiet one nothing waits any longer.
func (o *outlet) tick() {
	o.busy, o.rounds = o.rounds >= busyFrom, 0
	if !o.busy || len(o.overdue) > 0 {
		o.flush()
	}
	for _, m := range o.postponed {
		o.overdue = append(o.overdue, m.To)
	}
}

func (o *outlet) flush() {
	for _, m := range o.postponed {
		o.pass(m)
	}
	clear(o.postponed)
	o.postponed, o.overdue = o.postponed[:0], o.overdue[:0]
}
