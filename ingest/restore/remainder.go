package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"thermocline/ingest/archive"
	"thermocline/ingest/partition"
	"thermocline/ingest/restore/internal/storecopy"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/schemalog"
)

// Remainder is what only a replaced site's store has, beside the records that follow the promoted site's Ends.
type Remainder struct {
	// Gaps are those of the promoted site that the replaced one can fill.
	Gaps []Gap `json:"gaps,omitempty"`
	// Schemas describe the changes of the registry that the promoted site lacks.
	Schemas []string `json:"schemas,omitempty"`
	// Objects are the keys of those beside segments that the promoted site has lost, and the replaced one has intact.
	Objects []string `json:"objects,omitempty"`
	// Damage describes what else the promoted site has lost. The replaced one may have the same in another form.
	Damage []string `json:"damage,omitempty"`
	// Rows describe those of tables that the promoted site lacks, and that the replaced site's topics no longer have.
	Rows []string `json:"rows,omitempty"`
	// Retentions name the topics and tables that the replaced site has made to keep more since it was copied.
	Retentions []string `json:"retentions,omitempty"`
	// Deleted name those of which it still has copied records that the promoted site has deleted.
	Deleted []string `json:"deleted,omitempty"`
	// Changes name the topics, users, ACLs, quotas and settings that the replaced site has changed since it was copied.
	Changes []string `json:"changes,omitempty"`
	// Trims describe the records that only the replaced site has deleted, and Groups name those that have offsets only there.
	Trims  []string `json:"trims,omitempty"`
	Groups []string `json:"groups,omitempty"`
	// Compactions describe the offsets beyond the copy among which the replaced site may have removed tombstones.
	Compactions []string `json:"compactions,omitempty"`
	// Uncompacted describe the offsets that both sites have, and only the replaced one has compacted.
	Uncompacted []string `json:"uncompacted,omitempty"`
	// RowsBack describe the rows that the replaced site's tables have given up without a trim, and the promoted site's have.
	RowsBack []string `json:"rows_back,omitempty"`
	// Differences stand in for Changes after a promotion by 0.3.0. They name what the replaced site has, and the promoted
	// one lacks or has otherwise. Nothing tells which of the two has changed it.
	Differences []string `json:"differences,omitempty"`

	// schemas is Ends.Schemas, and owner its soleOwner.
	schemas uint64
	owner   string
}

// Empty tells that there is nothing of the kind, but for Deleted, and for what the failover has only undone, such as Trims.
func (r *Remainder) Empty() bool {
	return len(r.Gaps)+len(r.Schemas)+len(r.Objects)+len(r.Damage)+len(r.Rows)+len(r.Retentions)+len(r.Changes) == 0
}

// FindRemainder compares a promoted site's store with that of the site which it has replaced.
func FindRemainder(ctx context.Context, promoted, replaced object.Store) (*Remainder, error) {
	promoted, replaced = archive.ConfirmingListings(promoted), archive.ConfirmingListings(replaced)

	plan, err := Look(ctx, Options{Store: promoted})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", promoted, err)
	}
	ends, err := ReadEnds(ctx, promoted, replaced)
	if err != nil {
		return nil, err
	}
	return findRemainder(ctx, plan, ends, promoted, replaced)
}

// findLostObjects returns only the Objects and the Damage. It takes the plan of the promoted store.
func findLostObjects(ctx context.Context, plan *Plan, ends *Ends, promoted, replaced object.Store) (*Remainder, error) {
	found, err := storecopy.Mend(ctx, storecopy.MendOptions{Store: promoted, Former: replaced, Schemas: ends.Schemas, Owner: ends.soleOwner(), DryRun: true})
	if err != nil {
		return nil, err
	}

	r := &Remainder{Objects: found.Repaired, Damage: found.Lost, schemas: ends.Schemas, owner: ends.soleOwner()}
	for _, key := range missingKeys(plan) {
		if _, err := replaced.Head(ctx, key); errors.Is(err, object.ErrNotFound) {
			r.Damage = append(r.Damage, key+" is missing or damaged, and the old site lacks it too")
		} else if err != nil && !errors.Is(err, object.ErrCorrupt) {
			return nil, fmt.Errorf("%s: %w", replaced, err)
		}
	}
	return r, nil
}

// findRemainder adds the rest.
func findRemainder(ctx context.Context, plan *Plan, ends *Ends, promoted, replaced object.Store) (*Remainder, error) {
	r, err := findLostObjects(ctx, plan, ends, promoted, replaced)
	if err != nil {
		return nil, err
	}

	if r.Schemas, err = schemalog.OnlyIn(ctx, replaced, promoted, plan.Cluster); err != nil {
		return nil, err
	}

	old, err := Read(ctx, Options{Store: replaced}, 0)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", replaced, err)
	}

	if r.Changes, err = changesSince(ends, old.Cut, plan.Cut); err != nil {
		return nil, fmt.Errorf("%s: %w", replaced, err)
	}
	if r.Retentions, err = raisedRetentions(ends, old); err != nil {
		return nil, fmt.Errorf("%s: %w", replaced, err)
	}
	if ends.Digests == nil {
		if r.Differences, err = differences(old.Cut, plan.Cut); err != nil {
			return nil, fmt.Errorf("%s: %w", replaced, err)
		}
	}

	oldTables, err := keptTablesWithRows(ctx, replaced, old)
	if err != nil {
		return nil, err
	}
	promotedTables, err := keptTablesWithRows(ctx, promoted, plan)
	if err != nil {
		return nil, err
	}

	changelogs, err := changelogsLeftBehind(ctx, replaced, old, plan)
	if err != nil {
		return nil, err
	}

	r.Rows = append(rowsLeftBehind(ends, oldTables, promotedTables), changelogs...)
	r.Gaps = gapsFilledBy(old, plan.Gaps)
	r.Trims = slices.Concat(undoneTrims(ends, old, plan), undoneTableTrims(ends, oldTables, promotedTables))
	r.Deleted = slices.Concat(deletedSince(ends, old, plan), rowsDeletedSince(ends, oldTables, promotedTables))
	r.RowsBack = rowsThatAreBack(ends, oldTables, promotedTables)
	r.Groups = groupsOnlyIn(old, plan)
	r.Compactions = compactionsBeyond(ends, old, plan)
	r.Uncompacted = undoneCompactions(ends, old, plan)
	return r, nil
}

// changesSince names what the old site's checkpoint has otherwise than the one that was promoted, unless the promoted
// site has made the same change. Without digests from the promotion it names nothing.
func changesSince(ends *Ends, oldCut, promotedCut *format.Cut) (changes []string, _ error) {
	copied := ends.Digests
	if copied == nil {
		return nil, nil
	}
	old, err := metadata.CutDigests(cutRows(oldCut))
	if err != nil {
		return nil, err
	}
	promoted, err := metadata.CutDigests(cutRows(promotedCut))
	if err != nil {
		return nil, err
	}

	newThere, err := topicsSince(ends, oldCut)
	if err != nil {
		return nil, err
	}
	newHere, err := topicsSince(ends, promotedCut)
	if err != nil {
		return nil, err
	}

	// mayBeDeleted tells that the promoted site still has what was copied under a name. A topic that it has made since must stay.
	mayBeDeleted := func(name string) bool {
		_, exists := promoted[name]
		return exists && !newHere[name]
	}

	// Otherwise the digests may be of an earlier checkpoint than the ends, so that the topic there is the older one.
	sameCopy := !ends.sibling && !ends.Hidden

	for name, digest := range old {
		was, known := copied[name]
		switch {
		case digest == was, digest == promoted[name]:
		case sameCopy && newThere[name] && mayBeDeleted(name):
			changes = append(changes, name+" was deleted and created again")
		case known:
			changes = append(changes, name+" was changed")
		default:
			changes = append(changes, name+" was added")
		}
	}
	for name := range copied {
		if _, inOld := old[name]; !inOld && mayBeDeleted(name) {
			changes = append(changes, name+" was deleted")
		}
	}

	slices.Sort(changes)
	return changes, nil
}

// topicsSince returns the topics of a checkpoint that the copy did not have, by the names of their digests.
func topicsSince(ends *Ends, cut *format.Cut) (map[string]bool, error) {
	topics, err := metadata.CutTopics(cutRows(cut))

	names := map[string]bool{}
	for _, t := range topics {
		names[metadata.TopicLabel(t.Name)] = ends.Topics[t.ID.String()] == nil
	}
	return names, err
}

// gapsFilledBy returns those of which another plan may have something.
func gapsFilledBy(old *Plan, gaps []Gap) []Gap {
	held := map[string][]partition.Held{}
	for _, s := range old.Shards {
		for _, h := range partition.StoredOf(s.State).Held() {
			held[h.Topic] = append(held[h.Topic], h)
		}
	}
	return slices.DeleteFunc(gaps, func(g Gap) bool { return !slices.ContainsFunc(held[g.Topic], g.overlaps) })
}

// missingKeys returns the sorted keys of the objects that a plan's shards refer to, and its store lacks.
func missingKeys(plan *Plan) (keys []string) {
	for _, s := range plan.Shards {
		for _, name := range s.missing {
			keys = append(keys, format.ObjectKey(plan.Cluster, name))
		}
	}

	slices.Sort(keys)
	return keys
}

// overlaps tells whether a partition of the gap's topic may have something of it. A table's gap has no partition.
func (g Gap) overlaps(h partition.Held) bool {
	if g.Partition == anyPartition {
		return true
	}
	return h.Key.Partition == g.Partition && g.From < h.LogEnd && (g.To > h.LogStart || g.To == g.From)
}

// BringOver copies to the promoted site the objects that it has lost, as far as the replaced one has them intact.
// It returns how many that were.
func (r *Remainder) BringOver(ctx context.Context, promoted, replaced object.Store) (int, error) {
	if len(r.Gaps) == 0 && len(r.Objects) == 0 {
		return 0, nil
	}

	mended, err := mend(ctx, storecopy.MendOptions{Store: promoted, Former: replaced, Schemas: r.schemas, Owner: r.owner})
	return mended.Copied, err
}

// Mended is what has become of a store whose cluster has had another before.
type Mended struct {
	// Copied counts the objects that were missing or damaged, and have come from the former store.
	Copied int
	// Damage describes what neither store has intact, beside records. Plan has the gaps in those.
	Damage []string
	Plan   *Plan
}

// MendAfterMove checks that a restore from a cluster's new store lacks nothing, and copies what it can from the old one.
// quick leaves out the files of tables.
func MendAfterMove(ctx context.Context, store, old object.Store, quick bool) (Mended, error) {
	store, old = archive.ConfirmingListings(store), archive.ConfirmingListings(old)

	mended, err := mend(ctx, storecopy.MendOptions{Store: store, Former: old, Moved: true, Quick: quick})
	if err != nil {
		return mended, err
	}

	lost, err := rowsLostInAMove(ctx, mended.Plan, store, old)
	for _, rows := range lost {
		mended.Damage = append(mended.Damage, "only the old store has the rows of "+rows)
	}
	return mended, err
}

// mend begins with the directory, since that names the segments.
func mend(ctx context.Context, o storecopy.MendOptions) (Mended, error) {
	found, err := storecopy.Mend(ctx, o)
	mended := Mended{Copied: len(found.Repaired), Damage: found.Lost}
	if err != nil {
		return mended, err
	}

	if mended.Plan, err = Look(ctx, Options{Store: o.Store}); err != nil {
		return mended, fmt.Errorf("%s: %w", o.Store, err)
	}
	segments, err := storecopy.CopyObjects(ctx, o.Former, o.Store, missingKeys(mended.Plan))
	if mended.Copied += segments; err != nil || segments == 0 {
		return mended, err
	}

	mended.Plan, err = Look(ctx, Options{Store: o.Store})
	return mended, err
}
