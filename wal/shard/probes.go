package shard

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

const (
	// probeBytes takes several packets of any MTU.
	probeBytes = 64 << 10
	// probeTimeouts is the pause between rounds of probes, in election time-outs (3 s).
	probeTimeouts = 5
	// probesNeeded is how many rounds in a row must pass before a replica that has given way once may lead again.
	probesNeeded = 3
	// probeTerm is older than that of any leader.
	probeTerm = 1
)

// probePadding is only read.
var probePadding = make([]byte, probeBytes)

// probes tell a replica that has given way whether its large messages arrive again.
//
// A probe is a padded MsgApp of a past term. It takes the connection that entries take, and Raft, in every
// release, responds to it with an empty MsgAppResp and does nothing else.
type probes struct {
	sentAt uint64
	// responded are the peers that have responded to the last round in time.
	responded []uint64
	// passed counts the rounds in a row that have reached a majority.
	passed, needed int
}

// hearProbed takes a MsgAppResp. While this replica does not lead, that is the response to a probe.
func (l *links) hearProbed(from uint64) {
	p := &l.probes
	inTime := l.at.tick <= p.sentAt+uint64(l.o.ElectionTicks)

	if l.declining && !l.at.leads() && inTime && !slices.Contains(p.responded, from) {
		p.responded = append(p.responded, from)
	}
}

// probe judges the last round once the next is due, and returns the messages of the next.
func (l *links) probe(voters []uint64) (round []*raftpb.Message) {
	p := &l.probes
	if !l.declining || l.at.leads() || l.at.tick < p.sentAt+uint64(probeTimeouts*l.o.ElectionTicks) {
		return nil
	}

	p.passed++
	if len(p.responded)+1 <= len(voters)/2 {
		p.passed = 0
	}
	if p.passed >= p.needed {
		l.declining = false
		l.o.Logger.Info("this broker's large messages arrive again: it may lead the shard", "shard", l.o.Shard)
		return nil
	}

	p.sentAt, p.responded = l.at.tick, nil
	self := uint64(l.o.ID)
	for _, peer := range voters {
		if peer != self {
			round = append(round, &raftpb.Message{Type: raftpb.MsgApp.Enum(), From: &self, To: &peer, Term: new(uint64(probeTerm)), Context: probePadding})
		}
	}
	return round
}
