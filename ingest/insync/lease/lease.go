package lease

import (
	"slices"
	"time"

	"thermocline/metadata"
	"thermocline/wal/shard"
)

// Duration is the length of a lease: less than a leader waits, by a margin for the clocks' rates.
const Duration = 4 * time.Second

// Lease is what a replica knows of one shard.
type Lease struct {
	// Until is the time, in Unix milliseconds, up to which no leader has acknowledged anything
	// without this replica, unless it has recorded that in the store.
	Until int64
	// Lost says that a majority was seen not to run while the lease held, and has not been seen since.
	Lost bool
}

// Table has the leases of a broker's replicas.
type Table map[metadata.ShardID]Lease

// Grant is what a replica says about the one that polls it.
type Grant uint8

// The values are part of the response's format.
const (
	// Waits: it does not lead, or it waits for the other replica.
	Waits Grant = iota
	// Complete: it leads and waits for the other replica, which has all that was acknowledged.
	Complete
	// Denied: it leads, and does without the other replica or is about to.
	Denied
)

// GrantOf is what a replica with this in-sync set says about another one, or about itself.
func GrantOf(set shard.InSync, to shard.ReplicaID) Grant {
	switch {
	case slices.Contains(set.Complete, to):
		return Complete
	case set.Members == nil || slices.Contains(set.Wanted, to):
		return Waits
	}
	return Denied
}

// Response is what one replica has said.
type Response struct {
	Term  uint64
	Grant Grant
}

// Poll is the outcome of asking all replicas of a shard, the own one included.
type Poll struct {
	// Start and End are Unix milliseconds before the first request and after the last response.
	Start, End int64
	// Voters is the size of the shard.
	Voters    int
	Responses []Response
	// Refused counts the replicas whose brokers do not run, and Silent those of which nothing is known.
	Refused, Silent int
	// Store tells whether the object store took a write. A firewall refuses connections too, so a
	// refusal counts only where leaders can be expected to have recorded what they did.
	Store bool
}

// Holds tells whether a lease of that length holds now. It does not once the clock has been set back.
func (l Lease) Holds(now int64, length time.Duration) bool {
	return l.Until-length.Milliseconds() <= now && now <= l.Until
}

// Next is the lease after a poll.
//
// It begins anew when a leader calls the replica complete and a majority is in that leader's term:
// any later leader is elected after the poll's start, and waits in its turn. Without such a leader
// it is extended while it holds, if every other replica either grants it or does not run.
func (l Lease) Next(p Poll, length time.Duration) Lease {
	majority := p.Voters/2 + 1
	until := p.Start + length.Milliseconds()
	if p.confirmed(majority) {
		return Lease{Until: until}
	}

	noQuorum := len(p.Responses) < majority
	denied := slices.ContainsFunc(p.Responses, func(r Response) bool { return r.Grant == Denied })
	if l.Holds(p.End, length) && p.Silent == 0 && !denied && (p.Refused == 0 || p.Store) {
		return Lease{Until: until, Lost: noQuorum}
	}
	return Lease{Until: l.Until, Lost: l.Lost && noQuorum}
}

func (p *Poll) confirmed(majority int) bool {
	var newest uint64
	for _, r := range p.Responses {
		newest = max(newest, r.Term)
	}

	following := 0
	complete := false
	for _, r := range p.Responses {
		if r.Term == newest {
			following++
			complete = complete || r.Grant == Complete
		}
	}
	return complete && following >= majority
}
