package restore

import (
	"iter"
	"strings"

	"thermocline/ingest/group"
	"thermocline/ingest/partition"
	"thermocline/metadata"
)

// This file has what a loss means for a migration by `thermocline mirror`.

// DropStaleMirrorNotes deletes the notes of a mirror that differ from their groups' offsets. The states may not be in use.
//
// A mirror takes such a difference for a user's act, and leaves the offset alone. But a group and its note can lie in shards
// that return from different times. Say Kafka has set a group back from 700 to 0. If only the note returns with 0, the group
// seems to have read on here, and would miss 700 records. Without the note, the cut-over refuses that offset.
func DropStaleMirrorNotes(states []*partition.Set) {
	noted := map[group.Position]bool{}
	eachPosition(states, func(at group.Position) (drop bool) {
		if name, isNote := strings.CutPrefix(at.Group, metadata.MirrorNotesPrefix); isNote {
			at.Group = name
			noted[at] = false
		}
		return false
	})
	if len(noted) == 0 {
		return
	}

	eachPosition(states, func(at group.Position) (drop bool) {
		if _, hasNote := noted[at]; hasNote {
			noted[at] = true
		}
		return false
	})

	eachPosition(states, func(at group.Position) (drop bool) {
		name, isNote := strings.CutPrefix(at.Group, metadata.MirrorNotesPrefix)
		at.Group = name
		return isNote && !noted[at]
	})
}

// eachPosition calls fn with each committed offset, and deletes those that it drops.
func eachPosition(states []*partition.Set, fn func(group.Position) (drop bool)) {
	visit := func(_ uint32, records iter.Seq2[string, []byte]) (deleted []partition.CoordinatorRecord) {
		for key, value := range records {
			if at, isOffset := group.ReadPosition(key, value); isOffset && fn(at) {
				deleted = append(deleted, partition.CoordinatorRecord{Key: key})
			}
		}
		return deleted
	}

	for _, state := range states {
		state.EachSlot(visit)
	}
}

// warnOfMirrors names the topics that return as mirrors. Nothing tells whether they were cut over in the time that is lost.
func warnOfMirrors(p *Plan, o *Options) {
	const mostNames = 10

	var names []string
	for _, t := range p.Topics {
		if t.Mirrored() {
			names = append(names, t.Name)
		}
	}
	if len(names) == 0 {
		return
	}

	o.Say("WARNING: topics return as mirrors (%d, such as %q), so they refuse producers and skip no offsets. If one had been cut over, cut it over again. "+
		"New records then take the offsets of lost ones: see \"A loss amid a migration\" in docs/moving-in.md", len(names), names[:min(len(names), mostNames)])
}
