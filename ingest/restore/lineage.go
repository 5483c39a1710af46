package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"thermocline/ingest/archive"
	"thermocline/ingest/restore/internal/storecopy"
	"thermocline/metadata"
	"thermocline/tiering/format"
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
// promotion that is given the other's store as the old one fences that site. That also holds after further
// promotions and moves on either side, since each store has the Ends of all lives that its history has replaced.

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
	if copied, err := p.InCopy(ctx, o.Store); copied || err != nil || o.IgnorePromotion {
		return former, err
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

// promotedFrom returns the life whose copy a store was, if a cluster has been founded there. Otherwise it returns "".
func promotedFrom(ctx context.Context, store object.Store, cluster, owner string) (string, error) {
	state, err := storecopy.ReadState(ctx, store, cluster)
	if errors.Is(err, object.ErrNotFound) {
		return storecopy.LastReplaced(ctx, store, cluster)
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

// ancestor is a life that a cluster descends from, by at least so many restores and promotions.
type ancestor struct {
	owner    string
	restores int
}

// ancestors returns a store's newestOwners, and then the lives that promotions have replaced on the way to those.
func ancestors(ctx context.Context, store object.Store, cluster string, newest []string) ([]ancestor, error) {
	all := byRestores(newest)

	copied, err := promotedFrom(ctx, store, cluster, newest[0])
	if err != nil {
		return nil, err
	}
	if copied != "" {
		all = append(all, ancestor{copied, len(newest)})
	}

	earlier, err := replacedAndFormer(ctx, store, cluster)
	for _, owner := range earlier {
		all = append(all, ancestor{owner, len(newest) + 1})
	}
	return all, err
}

// replacedAndFormer returns the lives that a store's history has replaced, and those that they were restored from.
func replacedAndFormer(ctx context.Context, store object.Store, cluster string) ([]string, error) {
	replaced, err := storecopy.ReplacedOwners(ctx, store, cluster)
	if err != nil {
		return nil, err
	}

	former, err := formerOfReplaced(ctx, store, cluster)
	return append(replaced, former...), err
}

func byRestores(newest []string) (all []ancestor) {
	for restores, owner := range newest {
		all = append(all, ancestor{cmp.Or(owner, storecopy.FirstOwner), restores})
	}
	return all
}

// replacedLives returns those in whose place a promotion may have replaced a store's cluster, the latest first.
// The lives that it has replaced itself count only once it has been fenced: a copier must not do that by itself.
func replacedLives(ctx context.Context, store object.Store, cluster string) ([]ancestor, error) {
	newest, err := newestOwners(ctx, store, cluster)
	if err != nil || len(newest) == 0 {
		return nil, err
	}

	h, err := storecopy.ReadHandover(ctx, store, cluster, newest[0])
	if err != nil && !damaged(err) {
		return nil, err
	}
	if !h.Final() {
		return byRestores(newest), nil
	}
	return ancestors(ctx, store, cluster, newest)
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

// tellDescendant passes a final handover on to the cluster in the old store, if that is another life than the replaced one.
// It fails if the handover does not hold for that life.
func (p *Promotion) tellDescendant(ctx context.Context, h *storecopy.Handover) error {
	if !h.Final() {
		return nil
	}

	if err := checkIsSite(ctx, p.Old, p.cluster); err != nil {
		return err
	}

	newest, err := newestOwners(ctx, p.Old, p.cluster)
	if err != nil || len(newest) == 0 || newest[0] == p.owner {
		return err
	}

	if p.OldIsEarlier, err = p.checkReplaces(ctx, newest); err != nil {
		return err
	}

	// Its shards may have closed for an earlier one, whose token proves that they have uploaded everything.
	there, err := storecopy.ReadHandover(ctx, p.Old, p.cluster, newest[0])
	if err != nil && !damaged(err) {
		return err
	}
	if there.Final() {
		there.Beyond = max(there.Beyond, h.Beyond)
		h = there
	}
	return h.WriteOver(ctx, p.Old, p.cluster, newest[0])
}

// checkIsSite fails for a copy. Only brokers that have it as their store.copy.url read its handovers.
func checkIsSite(ctx context.Context, store object.Store, cluster string) error {
	newest, err := newestHead(ctx, store, cluster)
	if newest == nil {
		return err
	}

	copied, err := isCopy(ctx, store, newest)
	if copied {
		return fmt.Errorf("%s is a copy: expected the old brokers' store.url", store)
	}
	return err
}

// checkReplaces fails unless the cluster in the old store descends from a life that this site's history has replaced.
// earlier tells that an earlier promotion has replaced it, so it is not the copy's source.
func (p *Promotion) checkReplaces(ctx context.Context, newestThere []string) (earlier bool, _ error) {
	theirs, err := ancestors(ctx, p.Old, p.cluster, newestThere)
	if err != nil {
		return false, err
	}
	descendsFromAny := func(owners []string) bool {
		return slices.ContainsFunc(theirs, func(a ancestor) bool { return slices.Contains(owners, a.owner) })
	}

	// The old store may be the promoted one under another name, a copy of it, or its successor.
	own, err := newestOwners(ctx, p.Copy, p.cluster)
	if err != nil {
		return false, err
	}
	if len(own) > 0 && own[0] != p.owner && descendsFromAny(own) {
		return false, fmt.Errorf("the cluster in %s is the promoted one, or has taken its place", p.Old)
	}

	replaced, err := replacedAndFormer(ctx, p.Copy, p.cluster)
	switch {
	case err != nil:
		return false, err
	case descendsFromAny([]string{cmp.Or(p.owner, storecopy.FirstOwner)}):
		return false, nil
	case descendsFromAny(replaced):
		return true, nil
	}
	return false, fmt.Errorf("the cluster in %s is not known to descend from one that was replaced, as after `restore --ignore-promotion`: stop its brokers", p.Old)
}
