package produce

import (
	"sync"

	"thermocline/ingest/partition"
)

// inFlight counts the idempotent batches of one connection that have been proposed, and have no outcome yet.
//
// A partition takes any sequence from a producer that it does not know. Say that batches 0 and 1 wait in a shard's
// queue, and the shard refuses 0 because a move has begun. The move is given up, and 1 would be written. 0 could
// then never follow. So 1 is marked (partition.Produce.Follows), and the partition takes it only behind 0.
type inFlight struct {
	mu     sync.Mutex
	counts map[inFlightKey]int
}

type inFlightKey struct {
	partition partition.Key
	producer  int64
}

// add counts a proposal's batches, and marks those that follow another.
func (f *inFlight) add(p *proposal) {
	f.each(p, func(command *partition.Produce, k inFlightKey) {
		if f.counts == nil {
			f.counts = map[inFlightKey]int{}
		}
		command.Follows = f.counts[k] > 0
		f.counts[k]++
	})
}

// remove is called once a proposal's refusals are noted, so that a later batch meets the one or the other.
func (f *inFlight) remove(p *proposal) {
	f.each(p, func(_ *partition.Produce, k inFlightKey) {
		if f.counts[k]--; f.counts[k] <= 0 {
			delete(f.counts, k)
		}
	})
}

// each calls fn under the lock with a proposal's idempotent batches.
func (f *inFlight) each(p *proposal, fn func(*partition.Produce, inFlightKey)) {
	f.mu.Lock()
	defer f.mu.Unlock()

	for i, command := range p.Commands {
		produce, ok := command.(*partition.Produce)
		if !ok {
			continue
		}
		if producer := p.req.results.sequence(p.results[i]).producer; producer >= 0 {
			fn(produce, inFlightKey{produce.Key, producer})
		}
	}
}
