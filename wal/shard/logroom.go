package shard

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal/transport"
)

// A follower tells how full its broker's log is at the end of the context of
// its heartbeat answers, which Raft must not see: used share in 1/1000, one
// byte of version. The receiver takes it off before it steps the message.
const (
	roomTrailerLen     = 3
	roomTrailerVersion = 1
	// volumeFullBit is set in the share while the volume is full.
	volumeFullBit = 1 << 15
	// roomHeardTicksFactor: a report counts for this many heartbeat intervals
	// (1 s with heartbeats of 100 ms).
	roomHeardTicksFactor = 10
)

// logRoom is how full the logs are that hold this shard, in 1/1000 of their budgets:
// this broker's, and those of which peers have told.
//
// Rule: what a peer has told counts as long as it is heard. One that died with a full
// log, or was replaced, does not stop the producers.
type logRoom struct {
	o       *Options
	at      *standing
	own     uint16
	ownFull bool // the volume
	peers   map[uint64]peerRoom
}

type peerRoom struct {
	used uint16
	full bool   // the volume
	tick uint64 // when it was told
}

func (r *logRoom) told(from uint64, used uint16) {
	if r.peers == nil {
		r.peers = map[uint64]peerRoom{}
	}
	r.peers[from] = peerRoom{used &^ volumeFullBit, used&volumeFullBit != 0, r.at.tick}
}

// worst is the fullest log among this replica's and those heard of within a second:
// what the leader's intake goes by. A peer whose volume is full does not count: it waits
// for an operator, not for tiering.
func (r *logRoom) worst() uint16 {
	worst := r.own
	for _, p := range r.peers {
		if r.heard(p) && !p.full {
			worst = max(worst, p.used)
		}
	}
	return worst
}

// tooManyFull: this volume is full, or those with room are no majority of the voters that are heard.
func (r *logRoom) tooManyFull(learners []uint64) bool {
	roomy, full := 1, 0
	for id, p := range r.peers {
		switch {
		case !r.heard(p), slices.Contains(learners, id):
		case p.full:
			full++
		default:
			roomy++
		}
	}
	return r.ownFull || full >= roomy
}

func (r *logRoom) heard(p peerRoom) bool {
	within := uint64(r.o.HeartbeatTicks * roomHeardTicksFactor)
	return p.tick+within >= max(r.at.tick, within)
}

// volumeFull tells a peer that is not to lead: it would take no records. While this
// volume is full, that is every peer which has not said otherwise.
func (r *logRoom) volumeFull(id ReplicaID) bool {
	if p, ok := r.peers[uint64(id)]; ok && r.heard(p) {
		return p.full
	}
	return r.ownFull
}

// fits tells whether a command of n bytes has a place in the replicas' logs, beside
// what is under way: ErrTooLarge if it never has, ErrLogFull if it has none now. Raft
// would take it, the leader's own log refuse it, and the shard lose its leader at each
// try. The limits that intake keeps look after ordinary payloads; a larger one is
// counted by itself.
func (r *logRoom) fits(n, underWay int) error {
	if r.o.LogBytes == 0 || n <= r.o.PayloadBytes {
		return nil
	}
	if int64(n) > r.o.LogBytes {
		return fmt.Errorf("%d bytes in a log of %d: %w", n, r.o.LogBytes, ErrTooLarge)
	}
	left := r.o.LogBytes / fullAt * int64(max(0, fullAt-int(r.worst())))
	if int64(n+underWay) > left {
		r.o.Stats.LogFull.Add(1)
		return fmt.Errorf("%d bytes where %d are left: %w", n, left, ErrLogFull)
	}
	return nil
}

// tell adds the trailer to a heartbeat answer, which Raft has made and forgotten.
func (r *logRoom) tell(m *raftpb.Message) *raftpb.Message {
	used := r.own
	if r.ownFull {
		used |= volumeFullBit
	}
	b := binary.LittleEndian.AppendUint16(bytes.Clone(m.GetContext()), used)
	m.Context = append(b, roomTrailerVersion)
	return m
}

// hear takes the trailer off; false refuses the message.
func (r *logRoom) hear(in *transport.Inbound) bool {
	ctx := in.Raft.GetContext()
	n := len(ctx) - roomTrailerLen
	if n != 0 && n != 8 || ctx[n+2] != roomTrailerVersion {
		return false
	}
	r.told(in.From, binary.LittleEndian.Uint16(ctx[n:]))
	m := in.Raft // which a test's network may deliver twice
	in.Raft = &raftpb.Message{Type: m.Type, To: m.To, From: m.From, Term: m.Term}
	if n > 0 {
		in.Raft.Context = ctx[:n:n]
	}
	return true
}

// Load is what a driver has measured of its broker lately.
type Load struct {
	// LogUsed is how full the broker's log is, in 1/1000 of its budget.
	LogUsed uint16
	// VolumeFull is wal.Usage's.
	VolumeFull bool
	// Damaged is the shard's last entry whose payload the log has lost, or 0.
	Damaged uint64
	// LateTicks is how late the driver's own loop has been.
	LateTicks int
	// CacheBytes takes the place of Options.CacheBytes, unless it is 0: replicas come and go.
	CacheBytes int
}

// SetLoad tells of the broker's load: peers hear how full the log is, from half of its
// budget on whatever can be freed is, and Raft's clock slows down with a late driver.
// A leader that cannot store entries, or read its own, gives way.
func (c *Core) SetLoad(l Load) {
	c.room.own, c.room.ownFull, c.at.damaged = l.LogUsed, l.VolumeFull, l.Damaged
	if l.VolumeFull && !c.outbound.transfer.asked {
		c.TransferLeader(0)
	}
	if c.at.leads() && !c.at.ready() && c.at.damaged > c.at.applied {
		c.restartRaft()
	}
	if l.CacheBytes > 0 {
		c.table.budget = l.CacheBytes // only this goroutine reads it
	}
	c.clock.late = max(0, min(l.LateTicks, c.o.ElectionTicks))
	if c.snapshots.timing.press(l.LogUsed >= pressureAt || l.VolumeFull) {
		c.advance()
	}
}
