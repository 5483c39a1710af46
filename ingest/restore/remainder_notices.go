package restore

import (
	"fmt"
	"iter"
	"maps"
	"slices"

	"thermocline/ingest/group"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering/format"
)

// This file finds what a failover has undone, and a person may want to do again. Going back does not wait for it:
// a trim looks like retention, and a new group like one that the promoted site has deleted.

// differences names what the old site's checkpoint has, and the promoted site's lacks or has otherwise.
func differences(oldCut, promotedCut *format.Cut) ([]string, error) {
	old, err := metadata.CutDigests(cutRows(oldCut))
	if err != nil {
		return nil, err
	}
	promoted, err := metadata.CutDigests(cutRows(promotedCut))
	if err != nil {
		return nil, err
	}

	maps.DeleteFunc(old, func(name string, digest uint32) bool { return promoted[name] == digest })
	return slices.Sorted(maps.Keys(old)), nil
}

// undoneTrims describes the records that the replaced site has deleted, and the promoted one still has.
func undoneTrims(ends *Ends, old, promoted *Plan) (trims []string) {
	present := maps.Collect(servedPartitions(promoted))

	for key, was := range servedPartitions(old) {
		now, exists := present[key]
		before := min(was.LogStart, ends.of(key).Offset)
		if exists && now.LogStart < before && !metadata.ReservedTopic(now.Topic) {
			trims = append(trims, fmt.Sprintf("topic %s, partition %d, before offset %d", now.Topic, key.Partition, before))
		}
	}

	slices.Sort(trims)
	return trims
}

// undoneTableTrims does the same for the rows of tables that outlive their topics.
func undoneTableTrims(ends *Ends, old, promoted []keptTable) (trims []string) {
	present := tablesByTopic(promoted)

	for _, t := range old {
		now := present[t.topic.ID]
		for n, before := range t.trimmed {
			before = min(before, ends.of(partition.Key{Topic: t.topic.ID, Partition: n}).Offset)
			if n >= 0 && now.rowsWithin(int(n), now.trimmed[n], before) != nil {
				trims = append(trims, fmt.Sprintf("topic %s, partition %d, before offset %d, with --with-table", t.topic.Name, n, before))
			}
		}
	}

	slices.Sort(trims)
	return trims
}

// rowsThatAreBack describes the promoted site's rows that lie before the first one of the replaced site's table.
// It leaves out those of undoneTableTrims.
//
// Say that somebody has emptied the old table by switching it off and on, or by lowering its retention for a minute.
// Both sites then have the same settings, and only the rows tell of it.
func rowsThatAreBack(ends *Ends, old, promoted []keptTable) (rows []string) {
	present := tablesByTopic(promoted)

	for _, t := range old {
		if t.damage != nil {
			continue
		}

		now := present[t.topic.ID]
		for n := range int32(len(t.logStarts)) {
			from := max(t.trimmed[n], now.trimmed[n])
			to := min(t.firstRow(n), ends.of(partition.Key{Topic: t.topic.ID, Partition: n}).Offset)
			rows = append(rows, now.rowsWithin(int(n), from, to)...)
		}
	}
	return rows
}

// compactionsBeyond describes the stretches of compacted partitions that the promoted site lacks, and that the replaced one
// no longer has whole. A tombstone may have been among them, whose key then lives on.
func compactionsBeyond(ends *Ends, old, promoted *Plan) (stretches []string) {
	present := maps.Collect(servedPartitions(promoted))

	for key, was := range servedPartitions(old) {
		now, exists := present[key]
		if !exists || !was.MayHaveGaps() || metadata.ReservedTopic(now.Topic) {
			continue
		}

		from, aborted := ends.Of(key)
		for _, a := range aborted {
			from = min(from, a.FirstOffset)
		}

		if to := max(was.CleanedTo, was.LogStart); to > from {
			stretches = append(stretches, fmt.Sprintf("topic %s, partition %d, offsets %d to %d", now.Topic, key.Partition, from, to-1))
		}
	}

	slices.Sort(stretches)
	return stretches
}

// undoneCompactions describes the stretches that the replaced site has compacted, and the promoted one has yet to.
//
// Say that somebody lowers max.compaction.lag.ms, sees a tombstone erase its key, and puts the setting back. The promoted
// site can then have the tombstone, the erased value, and no reason to compact for a week.
func undoneCompactions(ends *Ends, old, promoted *Plan) (stretches []string) {
	present := maps.Collect(servedPartitions(promoted))

	for key, was := range servedPartitions(old) {
		now, exists := present[key]
		if !exists || metadata.ReservedTopic(now.Topic) {
			continue
		}

		// CleanedTo can be 1 before any round, and one record replaces nothing.
		from := max(now.CleanedTo, now.LogStart)
		if to := min(was.CleanedTo, ends.of(key).Offset); to > max(from, 1) {
			stretches = append(stretches, fmt.Sprintf("topic %s, partition %d, offsets %d to %d", now.Topic, key.Partition, from, to-1))
		}
	}

	slices.Sort(stretches)
	return stretches
}

func servedPartitions(p *Plan) iter.Seq2[partition.Key, partition.View] {
	return func(yield func(partition.Key, partition.View) bool) {
		for _, s := range p.Shards {
			for _, key := range s.State.Keys() {
				if v, served := s.State.View(key); served && !yield(key, v) {
					return
				}
			}
		}
	}
}

// groupsOnlyIn names the groups that have committed offsets at the replaced site, and none at the promoted one.
func groupsOnlyIn(old, promoted *Plan) []string {
	present := groupsWithOffsets(promoted)
	names := slices.Sorted(maps.Keys(groupsWithOffsets(old)))
	return slices.DeleteFunc(names, func(name string) bool { return present[name] })
}

func groupsWithOffsets(p *Plan) map[string]bool {
	names := map[string]bool{}
	eachOffset(p, func(c group.Position, _ int64) { names[c.Group] = true })
	return names
}
