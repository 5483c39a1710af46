package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"thermocline/ingest/archive"
	"thermocline/ingest/restore/internal/storecopy"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
)

// A handover names one owner of a cluster, and a restore draws a new one. So a site that is restored without
// knowing that it was replaced would escape its fence. It therefore remembers its former owners, and a
// promotion in the place of any of them holds for it too.
//
// For example, site A has the owner a1 when its copy is promoted. A is restored as a2, with the former
// owner a1. Its brokers find the handover for a1 in the copy, and refuse writes. The promoted site has no
// former owner, because it was founded in a copy.
//
// Two copies of A can both be promoted. Neither site can tell which is to stay, so a person decides: the
// promotion that is given the other's store as the old one fences that site.

// owners returns the owner of a checkpoint's cluster, and then the former ones.
func owners(c *format.Cut) ([]string, error) {
	info, err := metadata.CutCluster(cutRows(c))
	return append([]string{c.Owner}, info.Restored.Former.List()...), err
}

// newestOwners is owners for a store's newest checkpoint. It is empty if there is none.
func newestOwners(ctx context.Context, store object.Store, cluster string) ([]string, error) {
	cuts, err := archive.Cuts(ctx, store, cluster)
	if err != nil || len(cuts) == 0 {
		return nil, err
	}

	c, err := archive.ReadCut(ctx, store, cluster, cuts[0].Number)
	if err != nil {
		return nil, err
	}
	return owners(c)
}

// formerOwners are those that the cluster of a plan will remember, the latest first.
func formerOwners(ctx context.Context, p *Plan, o *Options) (former metadata.Owners, _ error) {
	// What is restored in a copy is the successor, whether the old site is told before or afterwards.
	if p.Copy != nil || o.IgnorePromotion {
		return former, nil
	}

	h, err := storecopy.ReadHandover(ctx, o.Store, p.Cluster, p.newest.Owner)
	if err != nil || h.Final() {
		return former, err
	}

	all, err := owners(p.newest)
	all[0] = cmp.Or(all[0], storecopy.FirstOwner)
	copy(former[:], all)
	return former, err
}

// LearnOfPromotion looks into a cluster's copy before the cluster is restored. If that was promoted, it tells the
// cluster's store, as its brokers would have done.
func LearnOfPromotion(ctx context.Context, store, copied object.Store) error {
	cluster, _, err := marker.Cluster(ctx, store)
	if err != nil {
		return err
	}
	all, err := newestOwners(ctx, store, cluster)
	if err != nil || len(all) == 0 {
		return err
	}

	h, err := storecopy.ReadHandoverOfAny(ctx, copied, cluster, all[0], all[1:])
	if err == nil && h == nil { // An empty place says nothing.
		_, _, err = marker.Cluster(ctx, copied)
	}
	if err != nil || !h.Final() {
		return err
	}

	// In a store that is a copy itself, a handover would pass for that of its own promotion.
	newest, err := newestHead(ctx, store, cluster)
	if err != nil {
		return err
	}
	secondCopy, err := isCopy(ctx, store, newest)
	if err != nil {
		return err
	}
	if !secondCopy {
		return h.WriteOver(ctx, store, cluster, all[0])
	}

	decidedThere, err := h.DecidedIn(ctx, copied, cluster, all[0])
	if decidedThere {
		return fmt.Errorf("%w at %s, by the one with the store %s, which store.copy.url names. To go back, copy that one here, and run `thermocline promote --planned`",
			ErrReplaced, h.At.UTC().Format(time.RFC3339), h.Store)
	}
	return err
}

// promotedFrom returns the life whose copy a store was, if a cluster has been founded there. Otherwise it returns "".
func promotedFrom(ctx context.Context, store object.Store, cluster, owner string) (string, error) {
	state, err := storecopy.ReadState(ctx, store, cluster)
	if errors.Is(err, object.ErrNotFound) {
		return "", nil
	}
	if err != nil {
		return "", err
	}

	point, err := promotedPoint(ctx, store, cluster, state)
	if point == nil || point.Owner == owner || state.Coming != nil && state.Coming.Owner == owner {
		return "", err
	}
	return cmp.Or(point.Owner, storecopy.FirstOwner), err
}

// replacedLives returns the owners in whose place a promotion may have replaced a store's cluster, the latest first.
// The life whose copy the store was counts only once the cluster has been fenced: a copier must not do that by itself.
func replacedLives(ctx context.Context, store object.Store, cluster string) ([]string, error) {
	all, err := newestOwners(ctx, store, cluster)
	if err != nil || len(all) == 0 {
		return nil, err
	}

	h, err := storecopy.ReadHandover(ctx, store, cluster, all[0])
	if err != nil && !damaged(err) {
		return nil, err
	}
	if !h.Final() {
		return all, nil
	}

	copied, err := promotedFrom(ctx, store, cluster, all[0])
	if copied != "" {
		all = append(all, copied)
	}
	return all, err
}

// allowForRestores lowers the ends to where the replaced site's present life began, after so many restores since its
// copy. One that went back in time has given the same offsets to other records. If that place is not known, all count as missing.
func (e *Ends) allowForRestores(ctx context.Context, replaced object.Store, last *format.Cut, restores int) error {
	if restores == 0 {
		return nil
	}

	var began map[numbered]int64
	if restores == 1 {
		var err error
		began, err = endsAtRestore(ctx, replaced, last)
		if err != nil && !damaged(err) {
			return fmt.Errorf("%s: %w", replaced, err)
		}
	}

	e.lowerTo(began)
	return nil
}

// numbered is a partition as Ends has it.
type numbered struct {
	topicID   string
	partition int32
}

// endsAtRestore returns the ends of the partitions in the checkpoint that the cluster of a later one was founded from.
func endsAtRestore(ctx context.Context, store object.Store, later *format.Cut) (map[numbered]int64, error) {
	withRows, err := archive.ReadCut(ctx, store, later.Cluster, later.Number)
	if err != nil {
		return nil, err
	}
	info, err := metadata.CutCluster(cutRows(withRows))
	if err != nil {
		return nil, err
	}
	first, err := archive.ReadCut(ctx, store, later.Cluster, info.Restored.Cut)
	if err != nil {
		return nil, err
	}

	ends := map[numbered]int64{}
	for _, snapshot := range first.Snapshots {
		set, err := archive.Load(ctx, store, later.Cluster, snapshot.Object)
		if err != nil {
			return nil, err
		}

		for _, key := range set.Keys() {
			if v, served := set.View(key); served {
				ends[numbered{key.Topic.String(), key.Partition}] = v.LogEnd
			}
		}
	}
	return ends, nil
}

// tellDescendant passes a final handover on to a cluster in the old store that descends from the replaced one.
// It was restored there since it was copied, or founded in another copy.
func (p *Promotion) tellDescendant(ctx context.Context, h *storecopy.Handover) error {
	if !h.Final() {
		return nil
	}

	all, err := newestOwners(ctx, p.Old, p.cluster)
	if err != nil || len(all) == 0 {
		return err
	}

	replaced := cmp.Or(p.owner, storecopy.FirstOwner)
	if !slices.Contains(all[1:], replaced) {
		if sibling, err := p.isSibling(ctx, all[0]); !sibling {
			return err
		}
	}
	return h.WriteOver(ctx, p.Old, p.cluster, all[0])
}

// isSibling tells whether a life in the old store was founded in another copy of the replaced cluster.
func (p *Promotion) isSibling(ctx context.Context, owner string) (bool, error) {
	copied, err := promotedFrom(ctx, p.Old, p.cluster, owner)
	if err != nil || copied != cmp.Or(p.owner, storecopy.FirstOwner) {
		return false, err
	}

	// The old store may be the promoted one under another name, or a copy of it by another tool.
	own, err := newestOwners(ctx, p.Copy, p.cluster)
	return err == nil && !slices.Contains(own, owner), err
}
