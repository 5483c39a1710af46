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
// message, at most two ticks.
type outlet struct {
	pass      func(*transport.Message)
	postponed []*transport.Message // at most one for each peer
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
		}
		o.pass(m)
	}
	if !underWay {
		o.flush()
	}
}

// tick ends a tick. After a quiet one nothing waits any longer.
func (o *outlet) tick() {
	if o.busy, o.rounds = o.rounds >= busyFrom, 0; !o.busy {
		o.flush()
	}
}

func (o *outlet) flush() {
	for _, m := range o.postponed {
		o.pass(m)
	}
	clear(o.postponed)
	o.postponed = o.postponed[:0]
}
