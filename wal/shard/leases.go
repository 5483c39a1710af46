package shard

import (
	"maps"
	"slices"
)

// leases let a leader go on without a replica while the store cannot record that.
//
// The record in force then names a replica that lacks acknowledged entries, so a record alone
// proves nothing. Each replica also holds a lease (ingest/insync/lease), which it renews from
// InSync.Wanted and InSync.Complete. The leader's part is one rule: it waits for a replica for
// LeaseTicks after that replica was last wanted. Every term begins with all voters wanted, so
// the rule also covers the leases that earlier leaders have renewed.
type leases struct {
	// unwantedSince has the replicas that a record may name and that are not wanted, by tick.
	unwantedSince map[ReplicaID]uint64
	// expired and complete are InSync.Unrecorded and InSync.Complete.
	expired, complete []ReplicaID
}

// tickLeases follows the choice of who is wanted.
func (s *inSync) tickLeases(rn *node) {
	l, o := &s.leases, s.o.InSync
	l.expired = nil

	unwanted := func(id ReplicaID) bool { return slices.Contains(s.promised, id) && !slices.Contains(s.wanted, id) }
	maps.DeleteFunc(l.unwantedSince, func(id ReplicaID, _ uint64) bool { return !unwanted(id) })

	for _, id := range s.promised {
		switch since, known := l.unwantedSince[id]; {
		case !unwanted(id):
		case !known:
			if l.unwantedSince == nil {
				l.unwantedSince = map[ReplicaID]uint64{}
			}
			l.unwantedSince[id] = s.at.tick
		case s.at.tick-since > uint64(o.LeaseTicks) && o.Leased != nil && o.Leased():
			l.expired = append(l.expired, id)
		}
	}

	// With this term's first entry it has all that earlier leaders have acknowledged.
	lacks := func(id ReplicaID) bool {
		pr, _ := progress(rn, id)
		return pr.Match < max(s.at.firstOwn, s.at.hw)
	}
	l.complete = s.wanted
	if slices.ContainsFunc(s.wanted, lacks) {
		l.complete = slices.DeleteFunc(slices.Clone(s.wanted), lacks)
	}
}
