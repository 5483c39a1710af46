package shard

import (
	"bytes"
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal/transport"
)

// BrokerShard is the shard of a broker's own heartbeats. No shard has this number, so older releases drop them.
const BrokerShard = 0

const (
	// beatAfter is the least pause between equal heartbeats of a broker. The pulse comes every 0.1 s, so they are 0.2 s apart.
	beatAfter = 3 * DefaultTick
	// beatCounts is for how long one vouches for its shards. That is half of an election time-out.
	beatCounts = 6 * DefaultTick

	beatVersion = 1
	markBytes   = 4 + 8 + 8
	// marksMax keeps a heartbeat within a small packet. Further shards of the same two brokers send their own.
	marksMax = 40
)

func (m idleMark) encode() (b [markBytes]byte) {
	binary.LittleEndian.PutUint32(b[0:], uint32(m.shard))
	binary.LittleEndian.PutUint64(b[4:], m.term)
	binary.LittleEndian.PutUint64(b[12:], m.index)
	return b
}

// beat is a broker's heartbeat to one peer: the encoded marks of the idle shards that the two have in common.
type beat struct {
	marks []byte
	at    time.Time
}

func (b beat) has(m idleMark) bool {
	wanted := m.encode()
	for mark := range slices.Chunk(b.marks, markBytes) {
		if bytes.Equal(mark, wanted[:]) {
			return true
		}
	}
	return false
}

// beats has the last heartbeat that each peer has sent, and was sent. The transport bounds the peers.
type beats struct {
	mu          sync.Mutex
	heard, sent map[uint64]beat
}

// Receive takes a message of BrokerShard. One that it cannot read vouches for no shard.
func (p *Pulse) Receive(in *transport.Inbound) {
	b := &p.beats
	b.mu.Lock()
	defer b.mu.Unlock()

	marks, known := bytes.CutPrefix(in.Raft.GetContext(), []byte{beatVersion})
	if !known || len(marks) > marksMax*markBytes {
		delete(b.heard, in.From)
		return
	}

	if b.heard == nil {
		b.heard = map[uint64]beat{}
	}
	b.heard[in.From] = beat{marks: marks, at: time.Now()}
}

// agree tells whether a mark was exchanged with all of these peers lately, and the age of the oldest of their heartbeats.
func (b *beats) agree(m idleMark, peers []uint64, now time.Time) (age time.Duration, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()

	for _, peer := range peers {
		heard := b.heard[peer]
		age = max(age, now.Sub(heard.at))
		if age >= beatCounts || !heard.has(m) || !b.sent[peer].has(m) {
			return 0, false
		}
	}
	return age, true
}

// marksByPeer lists what the next heartbeats are to say.
func marksByPeer(shards []restingShard) map[uint64][]byte {
	byPeer := map[uint64][]byte{}
	for _, s := range shards {
		mark := s.ticker.mark.encode()
		for _, peer := range s.ticker.tell {
			if len(byPeer[peer]) < marksMax*markBytes {
				byPeer[peer] = append(byPeer[peer], mark[:]...)
			}
		}
	}
	return byPeer
}

// due returns the heartbeats that have news, or whose time has come. A peer without marks gets one last, empty heartbeat.
func (b *beats) due(self uint64, marks map[uint64][]byte, now time.Time) (messages []*transport.Message) {
	b.mu.Lock()
	defer b.mu.Unlock()

	maps.DeleteFunc(b.heard, func(_ uint64, heard beat) bool { return now.Sub(heard.at) >= beatCounts })
	if b.sent == nil {
		b.sent = map[uint64]beat{}
	}

	for peer := range b.sent {
		if marks[peer] == nil {
			delete(b.sent, peer)
			messages = append(messages, beatMessage(self, peer, nil))
		}
	}

	for peer, next := range marks {
		if last := b.sent[peer]; now.Sub(last.at) >= beatAfter || !bytes.Equal(last.marks, next) {
			b.sent[peer] = beat{marks: next, at: now}
			messages = append(messages, beatMessage(self, peer, next))
		}
	}
	return messages
}

func beatMessage(from, to uint64, marks []byte) *transport.Message {
	m := &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: &from, To: &to, Context: append([]byte{beatVersion}, marks...)}
	return &transport.Message{Shard: BrokerShard, From: from, To: to, Raft: m}
}
