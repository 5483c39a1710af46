package shard

import (
	"slices"
	"sync/atomic"
)

const (
	// backlogTicks bounds in time what a shard lets wait for a link (0.1 s), and backlogLeast is what always may.
	backlogTicks = 2
	backlogLeast = 256 << 10
	// rateTicks is the time over which a link's rate is averaged.
	rateTicks = 8
	// A slow link may hold clients up for holdTicks at once, and then for holdRatio ticks for each in which it does not.
	// Two seconds outlast the times in which TCP favours one of two connections that share a link.
	holdTicks, holdRatio = 40, 2
)

// backlogs keep a leader from taking more from its clients than its links carry. Entries wait in the
// order of the log, and hold up all that follows. Proposals wait in a queue where clients take turns.
//
// Where acknowledgements wait for all followers, the slowest link counts. Else equal links would drift
// apart by seconds, as TCP shares them. But it counts for two thirds of the time at most: a follower
// that is much slower than another is to fall behind and leave the in-sync set, not to set the pace.
type backlogs struct {
	pace *pace
	set  *inSync
	// uncommitted is the bytes that were proposed, and are not applied yet.
	uncommitted *int

	peers []*backlog
	// held grows in each tick in which one link has no room and another nothing to do, and shrinks in the others.
	held int
}

// backlog counts the payload bytes that one shard has handed to the transport for one peer.
type backlog struct {
	to   ReplicaID
	sent int64
	// left counts those that the transport has written or dropped. It adds to it from its own goroutines.
	left atomic.Int64
	// rate is the mean growth of left in a tick, and leftBefore its value at the last tick.
	rate, leftBefore int64
}

func (p *backlog) waiting() int64 { return p.sent - p.left.Load() }

func (b *backlogs) of(peer ReplicaID) *backlog {
	for _, p := range b.peers {
		if p.to == peer {
			return p
		}
	}

	b.peers = append(b.peers, &backlog{to: peer})
	return b.peers[len(b.peers)-1]
}

// tick measures the rates, and forgets the peers that no longer count.
func (b *backlogs) tick() {
	idle := func(id ReplicaID) bool { return b.of(id).waiting() == 0 }
	if least, _ := b.rooms(); b.held < holdTicks && least <= 0 && slices.ContainsFunc(b.pace.keeping, idle) {
		b.held++
	} else {
		b.held = max(0, b.held-holdRatio)
	}

	for _, p := range b.peers {
		left := p.left.Load()
		p.rate += (left - p.leftBefore - p.rate) / rateTicks
		p.leftBefore = left
	}

	b.peers = slices.DeleteFunc(b.peers, func(p *backlog) bool { return p.sent == p.leftBefore && !slices.Contains(b.pace.keeping, p.to) })
}

// room is how many more bytes may be proposed now.
func (b *backlogs) room() int {
	least, most := b.rooms()
	if b.set.kept() && b.held < holdTicks {
		return int(least)
	}
	return int(most)
}

// rooms is how many more bytes may wait for the worst and the best link to a follower that keeps up.
func (b *backlogs) rooms() (least, most int64) {
	if len(b.pace.keeping) == 0 {
		room := b.roomAlone()
		return room, room
	}

	least = passBytes
	for _, id := range b.pace.keeping {
		p := b.of(id)
		limit := max(backlogLeast, backlogTicks*p.rate)
		room := min(passBytes, limit-p.waiting())
		least, most = min(least, room), max(most, room)
	}
	return least, most
}

// roomAlone is the room of a leader with whom no follower keeps up, as when an outage begins or a term does.
// All that it took then would have to cross the links before the next write.
func (b *backlogs) roomAlone() int64 {
	if len(b.set.members.conf.GetVoters()) <= 1 {
		return passBytes
	}
	return int64(backlogLeast - *b.uncommitted)
}
