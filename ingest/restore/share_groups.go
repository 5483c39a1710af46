package restore

import (
	"iter"
	"maps"
	"slices"

	"thermocline/ingest/group"
	"thermocline/ingest/journal"
	"thermocline/ingest/partition"
	"thermocline/metadata"
)

// completeShareGroups creates the share groups that have offsets in partitions, and no record at their coordinator.
//
// The two lie in different shards, whose snapshots are of different times. So a group that was deleted can return with
// only its offsets. Nobody could see or delete those, and the next group of that name would skip what they call finished.
// They are not dropped, since a group that was just created looks the same, and would then begin at the end.
func completeShareGroups(p *Plan, o *Options) {
	missing := shareGroupsWithoutRecord(p)
	at := slices.IndexFunc(p.Topics, (*metadata.Topic).HasSlots)
	if len(missing) == 0 || at < 0 {
		return
	}

	states := map[metadata.ShardID]*partition.Set{}
	for _, s := range p.Shards {
		states[metadata.ShardID(s.ID)] = s.State
	}

	places := p.Topics[at].Shards
	for _, name := range missing {
		slot := metadata.CoordinatorSlot(name, len(places))
		state := states[places[slot]]
		if state == nil {
			continue
		}

		o.Say("WARNING: share group %q was created or deleted shortly before the loss, and returns with the offsets that some partitions have. "+
			"If it was deleted, delete it again", name)

		record := partition.CoordinatorRecord(group.EmptyShareGroup(name))
		if err := partition.StoredOf(state).AddToSlot(slot, []partition.CoordinatorRecord{record}); err != nil {
			o.Say("WARNING: share group %q is not listed, and cannot be deleted, until a member has joined it: %v", name, err)
		}
	}
}

// shareGroupsWithoutRecord returns sorted names.
func shareGroupsWithoutRecord(p *Plan) []string {
	returns := map[metadata.TopicID]bool{}
	for _, t := range p.Topics {
		returns[t.ID] = true
	}

	names := map[string]bool{}
	for _, s := range p.Shards {
		for key, shares := range partition.SharesIn(s.State) {
			if !returns[key.Topic] {
				continue
			}
			for _, share := range shares {
				names[share.Group] = true
			}
		}
	}
	if len(names) == 0 {
		return nil
	}

	dropKnown := func(slot uint32, records iter.Seq2[string, []byte]) []partition.CoordinatorRecord {
		if slot >= journal.FirstTransactions {
			return nil
		}
		for key := range records {
			delete(names, group.NameIn(key))
		}
		return nil
	}
	for _, s := range p.Shards {
		s.State.EachSlot(dropKnown)
	}
	return slices.Sorted(maps.Keys(names))
}
