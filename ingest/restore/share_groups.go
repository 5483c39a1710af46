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

// completeShareGroups is CompleteShareGroups for a whole cluster.
func completeShareGroups(p *Plan, o *Options) {
	states := map[metadata.ShardID]*partition.Set{}
	for _, s := range p.Shards {
		states[metadata.ShardID(s.ID)] = s.State
	}
	CompleteShareGroups(states, p.Topics, o.Say)
}

// CompleteShareGroups creates the share groups that have offsets in the topics, and no record at their coordinator.
// It leaves out those whose coordinator is in none of the states. The states may not be in use.
//
// The two lie in different shards, whose states are of different times. So a group that was deleted can return with
// only its offsets. Nobody could see or delete those, and the next group of that name would skip what they call finished.
// They are not dropped, since a group that was just created looks the same, and would then begin at the end.
func CompleteShareGroups(states map[metadata.ShardID]*partition.Set, topics []*metadata.Topic, say func(format string, args ...any)) {
	missing := shareGroupsWithoutRecord(states, topics)
	at := slices.IndexFunc(topics, (*metadata.Topic).HasSlots)
	if len(missing) == 0 || at < 0 {
		return
	}

	places := topics[at].Shards
	for _, name := range missing {
		slot := metadata.CoordinatorSlot(name, len(places))
		state := states[places[slot]]
		if state == nil || state.Slot(slot).Gone {
			continue
		}

		if hasGroup(state.Slot(slot), name) {
			say("WARNING: some partitions return with the offsets of a share group %q, and a group of another type has that name. "+
				"A later share group of that name goes on from them, unless you reset its offsets first", name)
			continue
		}

		say("WARNING: share group %q was created or deleted shortly before the loss, and returns with the offsets that some partitions have. "+
			"If it was deleted, delete it again", name)

		record := partition.CoordinatorRecord(group.EmptyShareGroup(name))
		if err := partition.StoredOf(state).AddToSlot(slot, []partition.CoordinatorRecord{record}); err != nil {
			say("WARNING: share group %q is not listed, and cannot be deleted, until a member has joined it: %v", name, err)
		}
	}
}

// hasGroup tells whether a group of any type has a name.
func hasGroup(slot partition.SlotView, name string) bool {
	for key := range slot.All() {
		if group.NameIn(key) == name {
			return true
		}
	}
	return false
}

// shareGroupsWithoutRecord returns sorted names.
func shareGroupsWithoutRecord(states map[metadata.ShardID]*partition.Set, topics []*metadata.Topic) []string {
	returns := map[metadata.TopicID]bool{}
	for _, t := range topics {
		returns[t.ID] = true
	}

	names := map[string]bool{}
	for _, state := range states {
		for key, shares := range partition.SharesIn(state) {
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
			if name := group.NameIn(key); names[name] && key == group.EmptyShareGroup(name).Key {
				delete(names, name)
			}
		}
		return nil
	}
	for _, state := range states {
		state.EachSlot(dropKnown)
	}
	return slices.Sorted(maps.Keys(names))
}
