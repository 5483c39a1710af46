package survivor

import (
	"fmt"
	"slices"
	"time"

	"thermocline/ingest/insync/lease"
	"thermocline/metadata"
	"thermocline/metadata/settings"
)

// checkLease finds out whether the other replicas may have gone on without the survivor at a
// time when the store could not record that.
func (s *Shard) checkLease(p *Plan) {
	o, row := &p.o, s.Row

	// A replica that is joining may have its vote before the row says so.
	joining := slices.DeleteFunc(row.Target(), func(r metadata.Replica) bool { return row.Has(r.ID) })
	voters := slices.Concat(row.Replicas, joining)
	others := slices.DeleteFunc(slices.Clone(voters), func(r metadata.Replica) bool { return r.ID == o.Self.ID })

	c := o.View.Cluster()
	holdsLeases := c.Broker(o.Self.Broker) != nil || len(o.Leases) > 0
	if !holdsLeases || !c.AcksLeased(row.ID) || len(others) <= len(voters)/2 {
		return
	}

	held := o.Leases[row.ID]
	until := time.UnixMilli(held.Until).UTC().Format(time.RFC3339)
	// Brokers that were all stopped in good order are likely to have been started again.
	crashed := slices.ContainsFunc(others, func(r metadata.Replica) bool { return !p.progress.StoppedCleanly(r.Broker) })

	switch {
	case held.Until == 0:
		s.unleased = "this broker has no lease for it, so the others may have gone on without it while the object store was unavailable"
	case held.Holds(o.Now.UnixMilli(), lease.Duration):
	case !o.LostBy.IsZero() && o.LostBy.UnixMilli() <= held.Until:
		s.Assumes = fmt.Sprintf("the other brokers have not run since %s, as --lost-by says", o.LostBy.UTC().Format(time.RFC3339))
	case held.Lost && crashed:
		s.Assumes = "the other brokers, which were seen to be down, were not started again after " + until
	default:
		s.unleased = fmt.Sprintf("complete until %s; after that the others may have gone on without this broker, if the object store was unavailable for them", until)
		s.leaseEnd = time.UnixMilli(held.Until).Truncate(time.Second)
	}
}

// Leases returns the broker's leases with those marked as lost that still hold. Saved, they let a
// dry run, or one that is interrupted, be followed by another with the same result.
func (p *Plan) Leases() (table lease.Table, changed bool) {
	table = lease.Table{}
	for id, held := range p.o.Leases {
		planned := slices.ContainsFunc(p.Shards, func(s *Shard) bool { return s.Row.ID == id })
		if planned && !held.Lost && held.Holds(p.o.Now.UnixMilli(), lease.Duration) {
			held.Lost = true
			changed = true
		}
		table[id] = held
	}
	return table, changed
}

// noteMemoryAcks adds to a proof what it assumes of topics that are acknowledged from memory.
func (s *Shard) noteMemoryAcks(view *metadata.View) {
	for _, t := range view.Topics() {
		if settings.AcksFromMemory(t.Config) && slices.Contains(t.Shards, s.Row.ID) {
			if s.Assumes != "" {
				s.Assumes += ", and that "
			}
			s.Assumes += "this broker did not crash together with the others: topics with thermocline.ack.from=memory would then lack their last moment"
			return
		}
	}
}
