package restore

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"thermocline/ingest/restore/internal/storecopy"
	"thermocline/tiering/object"
)

// successor is what one store tells of the sites that have taken a cluster's place.
//
// That can be a chain. If B has replaced A, and C has replaced B, then C's offsets lie beyond both skips.
// C's store has no handover for A, but it has the Ends of both promotions.
type successor struct {
	// handover is that of the first promotion. It is nil if the store has only the Ends of that.
	handover *storecopy.Handover
	// toldBy is the URL of the store that was asked.
	toldBy string
	// skips has how many offsets each promotion has skipped, or 0 where that is not known.
	skips []skipAt
}

// skipAt is a promotion's skip, and a time that is not before the promotion.
type skipAt struct {
	count int64
	at    time.Time
}

// successorBy returns nil if h is nil.
func successorBy(h *storecopy.Handover) *successor {
	if h == nil {
		return nil
	}
	return &successor{handover: h, skips: []skipAt{{h.Skipped, h.At}}}
}

// String continues "this site was replaced".
func (s *successor) String() string {
	if s.handover == nil {
		return fmt.Sprintf("by one whose history is in the store %s", s.toldBy)
	}
	return fmt.Sprintf("at %s, by the one with the store %s", s.handover.At.UTC().Format(time.RFC3339), s.handover.Store)
}

// offsets is how many the sites may have skipped, and given out since. The cluster was created at one time, and is known up to another.
func (s *successor) offsets(created, knownUntil time.Time) int64 {
	total := OffsetsToSkip(knownUntil)
	if s.handover != nil {
		total = OffsetsToSkip(s.handover.At)
	}

	for _, skip := range s.skips {
		// Release 0.3.0 went by the age of its copy, and rounded up. No copy is older than the cluster.
		seconds := int64(max(skip.at.Sub(created), 0) / time.Second)
		total += cmp.Or(skip.count, min(2*skipLeast+seconds*skipPerSecond, SkipMax))
	}
	return total
}

// successorIn returns what the old store or another copy tells, or nil. What it has found before an error still counts.
func (c claimant) successorIn(ctx context.Context, asked object.Store) (*successor, error) {
	h, err := c.otherIn(ctx, asked)
	if err != nil {
		return nil, err
	}

	s := &successor{handover: h, toldBy: asked.String()}
	replaced, err := c.addSkips(ctx, asked, s)
	if h == nil && !replaced {
		return nil, err
	}

	if err != nil {
		s.skips = append(s.skips, skipAt{at: time.Now()})
	}
	return s, err
}

// addSkips adds the promotions that a store knows of, and the claimant's history lacks.
// It tells whether their Ends show that the claimant's cluster was replaced.
func (c claimant) addSkips(ctx context.Context, asked object.Store, s *successor) (replaced bool, _ error) {
	// A promotion leaves its handover for the life that it replaces, and for one that was restored from that.
	counted := map[uint64]int{}
	add := func(h *storecopy.Handover, skipped int64) {
		if h == nil {
			s.skips = append(s.skips, skipAt{skipped, time.Now()})
		} else if i, again := counted[h.Token]; again {
			s.skips[i].count = max(s.skips[i].count, skipped)
		} else {
			counted[h.Token] = len(s.skips)
			s.skips = append(s.skips, skipAt{max(h.Skipped, skipped), h.At})
		}
	}
	if s.handover != nil {
		add(s.handover, 0)
	}

	present, err := newestHead(ctx, asked, c.cluster)
	if present == nil {
		return false, err
	}
	owners, err := c.replacedOnlyIn(ctx, asked, present.Owner)
	if err != nil {
		return false, err
	}

	own := cmp.Or(c.owner, storecopy.FirstOwner)
	for _, owner := range owners {
		replaced = replaced || owner == own || slices.Contains(c.former, owner)

		ends, err := loadEnds(ctx, asked, storecopy.EndsKey(c.cluster, owner))
		if damaged(err) {
			ends, err = &Ends{}, nil
		}
		if err != nil {
			return replaced, err
		}
		replaced = replaced || slices.Contains(ends.Former, own)

		h, err := c.otherFor(ctx, asked, owner)
		if err != nil && !damaged(err) {
			return replaced, err
		}
		add(h, ends.Skipped)
	}

	// The store's own site may have been replaced in turn.
	last, err := c.otherFor(ctx, asked, present.Owner)
	if last != nil {
		add(last, 0)
	}
	return replaced, err
}

// replacedOnlyIn returns the lives that a store's history has replaced, and the claimant's has not.
// Ends for a store's present owner are of a promotion that has not ended.
func (c claimant) replacedOnlyIn(ctx context.Context, asked object.Store, present string) ([]string, error) {
	there, err := storecopy.ReplacedOwners(ctx, asked, c.cluster)
	if err != nil || len(there) == 0 {
		return nil, err
	}

	here, err := storecopy.ReplacedOwners(ctx, c.store, c.cluster)
	return slices.DeleteFunc(there, func(owner string) bool {
		shared := slices.Contains(here, owner) && owner != cmp.Or(c.owner, storecopy.FirstOwner)
		return shared || owner == cmp.Or(present, storecopy.FirstOwner)
	}), err
}

// skippedApart returns how many more offsets the promotions that a store knows of have skipped than those of the claimant's history.
//
// It is for a store that tells of no successor. Say that B and then C were promoted in the place of A, and the claimant
// is a copy of B. Nothing says that C has replaced B, so that is no reason to refuse. But C's offsets lie ahead of B's.
func (c claimant) skippedApart(ctx context.Context, asked object.Store) (total int64, _ error) {
	present, err := newestHead(ctx, asked, c.cluster)
	if present == nil {
		return 0, err
	}
	theirs, err := skipsIn(ctx, asked, c.cluster)
	if err != nil {
		return 0, err
	}
	ours, err := skipsIn(ctx, c.store, c.cluster)
	if err != nil {
		return 0, err
	}

	// A replaced site has only the handover of its successor. One of the claimant's own history may have fenced it.
	last, err := c.otherFor(ctx, asked, present.Owner)
	if err != nil && !damaged(err) {
		return 0, err
	}
	if last != nil && !slices.Contains(slices.Collect(maps.Values(ours)), last.Skipped) {
		theirs[cmp.Or(present.Owner, storecopy.FirstOwner)] = last.Skipped
	}

	for owner, skipped := range theirs {
		total += max(skipped-ours[owner], 0)
	}
	return total, nil
}

// skipsIn returns the skip of each promotion in a store's history, by the life that it has replaced. Damaged Ends are left out.
func skipsIn(ctx context.Context, store object.Store, cluster string) (map[string]int64, error) {
	owners, err := storecopy.ReplacedOwners(ctx, store, cluster)
	if err != nil {
		return nil, err
	}

	skips := map[string]int64{}
	for _, owner := range owners {
		ends, err := loadEnds(ctx, store, storecopy.EndsKey(cluster, owner))
		if err == nil {
			skips[owner] = ends.Skipped
		} else if !damaged(err) {
			return nil, err
		}
	}
	return skips, nil
}
