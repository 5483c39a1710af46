package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"thermocline/ingest/archive"
	"thermocline/ingest/restore/internal/storecopy"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal/sleep"
)

// Rejoin makes the store of a replaced site, o.To, ready to be a copy of the promoted site's, o.From. Unless
// discard is set, it fails with ErrLeftBehind if that may lose records or a Remainder, and returns what Ends.LeftBehind does.
func Rejoin(ctx context.Context, o CopyOptions, discard bool) (left []LeftBehind, complete bool, _ error) {
	o.From, o.To = archive.ConfirmingListings(o.From), archive.ConfirmingListings(o.To)

	last, ends, err := readEnds(ctx, o.From, o.To)
	if errors.Is(err, errDamagedEnds) {
		return nil, false, err
	}
	if errors.Is(err, object.ErrUnavailable) || errors.Is(err, object.ErrDenied) {
		return nil, false, fmt.Errorf("%w: %w", ErrCannotTell, err)
	}
	if err != nil {
		return nil, false, errors.Join(ErrNotReplaced, err)
	}

	secondCopy, err := isCopy(ctx, o.To, last)
	if err != nil {
		return nil, false, err
	}
	if secondCopy && !discard {
		return nil, false, fmt.Errorf("the destination %s is a second copy, and no site's store: %w", o.To, ErrNotReplaced)
	}

	h, err := storecopy.ReadHandover(ctx, o.To, last.Cluster, last.Owner)
	if err != nil {
		return nil, false, fmt.Errorf("the destination %s: %w", o.To, err)
	}

	begun := h.Final() && h.Stage == storecopy.Discarded
	if err := checkSourceIsLatest(ctx, o, last.Cluster, begun); err != nil {
		return nil, false, err
	}

	if err := storecopy.CheckMayDelete(ctx, o.To, last.Cluster); err != nil {
		return nil, false, err
	}

	// A cache would hide what the old site has uploaded last.
	if err := object.CheckFresh(ctx, o.To); err != nil {
		return nil, false, fmt.Errorf("the destination %s: %w", o.To, err)
	}

	if !h.Final() {
		h = h.Next(storecopy.Replaced, o.From.String())
		h.Beyond = presentBeyond(ctx, o.From, o.Say)
		if err := tellReplaced(ctx, o, last, h); err != nil {
			return nil, false, err
		}
	}

	if err := checkCanBeCopied(ctx, o.From, last.Cluster); err != nil {
		return nil, false, fmt.Errorf("the source %s: %w", o.From, err)
	}
	promoted, err := Look(ctx, Options{Store: o.From})
	if err != nil {
		return nil, false, fmt.Errorf("the source %s: %w", o.From, err)
	}

	// What an earlier run has found no longer holds if the source was taken back to before its promotion since.
	compared := begun && (discard || h.Compared == 0 || h.Compared == ends.checksum)

	// That run may have deleted too much for a plan of the destination. The source can have lost objects since.
	find := findRemainder
	if compared {
		find = findLostObjects
	}

	o.Say("checking that the source has all that the destination is to give up")
	remainder, err := find(ctx, promoted, ends, o.From, o.To)
	if begun && !compared && damaged(err) {
		return nil, false, fmt.Errorf("the source was restored to a time before its promotion, so the destination may have records that it lacks. "+
			"An earlier run has deleted too much there to name them. Add --discard-old-records, or copy to an empty place: %w", err)
	}
	if err != nil {
		return nil, false, err
	}
	if len(remainder.Objects) > 0 {
		return nil, false, fmt.Errorf("%w: %s, of which the destination has the only intact copy, so nothing was deleted. "+
			"`thermocline promote --store SOURCE --old-store DESTINATION` copies such objects over; or put them back under the same keys", ErrCopyLoss, remainder.Objects[0])
	}
	if len(remainder.Damage) > 0 && !o.AcceptLoss {
		return nil, false, fmt.Errorf("%w: %s. The destination may have the same in another form, so nothing was deleted. "+
			"Export it from there, and then add --accept-loss; or copy to an empty place", ErrCopyLoss, remainder.Damage[0])
	}

	if !discard && !compared {
		if left, complete, err = ends.LeftBehind(ctx, o.To); err != nil {
			return nil, false, fmt.Errorf("the destination %s: %w", o.To, err)
		}
		if len(left) > 0 || !complete || !remainder.Empty() {
			return left, complete, ErrLeftBehind
		}
	}

	for _, name := range remainder.Differences {
		o.Say("WARNING: the old site had %s, which the promoted site lacks or has otherwise. If the old one was right, change it again", name)
	}

	for _, name := range remainder.Deleted {
		o.Say("the old site gives up the records of %s that the promoted site has deleted", name)
	}

	o.Say("the destination is the store of the site that was replaced: it keeps the segments that both have, and becomes a copy")
	h = h.Next(storecopy.Discarded, o.From.String())
	h.Beyond, h.Compared = max(h.Beyond, beyondAll(promoted)), ends.checksum
	if err := tellReplaced(ctx, o, last, h); err != nil {
		return nil, false, err
	}
	return nil, true, storecopy.Discard(ctx, o.From, o.To, last.Cluster, missingKeys(promoted))
}

// checkSourceIsLatest fails if either store tells that the source's site was replaced. Nothing is given up for such a site.
// For example, B has replaced A, and C has replaced B. C's history has replaced A, like B's. That does not make B its successor.
func checkSourceIsLatest(ctx context.Context, o CopyOptions, cluster string, begun bool) error {
	present, err := newestHead(ctx, o.From, cluster)
	if present == nil {
		return fmt.Errorf("the source %s: %w", o.From, cmp.Or(err, ErrNothing))
	}

	err = checkNotReplaced(ctx, o.From, present)
	if errors.Is(err, ErrReplaced) {
		return errors.Join(ErrNotReplaced, err)
	}
	if err != nil {
		return fmt.Errorf("the source %s: %w", o.From, err)
	}

	lives, err := newestOwners(ctx, o.From, cluster)
	if err != nil || len(lives) == 0 {
		return fmt.Errorf("the source %s: %w", o.From, cmp.Or(err, ErrNothing))
	}
	source := claimant{store: o.From, cluster: cluster, owner: lives[0], former: lives[1:]}

	// A destination that has begun to be discarded may have taken some of the source's history.
	if !begun {
		if err := checkIsNoDescendant(ctx, o.To, source); err != nil {
			return err
		}
	}

	// A later site leaves the handover for its own predecessor in each store that it fences.
	h, err := source.otherIn(ctx, o.To)
	if err != nil {
		return fmt.Errorf("the destination %s: %w", o.To, err)
	}
	if h != nil {
		return fmt.Errorf("the source %s: %w %s, as the destination tells. Give the latest site's store as --from", o.From, ErrReplaced, successorBy(h))
	}
	return nil
}

// checkIsNoDescendant fails if the destination's cluster descends from the source's, or from one that the source was restored from.
func checkIsNoDescendant(ctx context.Context, destination object.Store, source claimant) error {
	newest, err := newestOwners(ctx, destination, source.cluster)
	if err != nil || len(newest) == 0 {
		return fmt.Errorf("the destination %s: %w", destination, cmp.Or(err, ErrNothing))
	}
	earlier, err := ancestors(ctx, destination, source.cluster, newest)
	if err != nil {
		return fmt.Errorf("the destination %s: %w", destination, err)
	}

	if slices.ContainsFunc(earlier, func(a ancestor) bool { return a.owner == source.owner || slices.Contains(source.former, a.owner) }) {
		return fmt.Errorf("the destination %s has taken the place of the source %s: %w", destination, source.store, ErrNotReplaced)
	}
	return nil
}

// checkCanBeCopied reads the objects of a promoted store that a restore does without, and the copier does not.
func checkCanBeCopied(ctx context.Context, store object.Store, cluster string) error {
	if _, err := storecopy.ReadUsed(ctx, store); errors.Is(err, storecopy.ErrUnused) {
		return err
	} else if err != nil {
		return fmt.Errorf("%s: %w", format.MarkerKey, err)
	}

	_, err := storecopy.ReadState(ctx, store, cluster)
	switch {
	case errors.Is(err, object.ErrNotFound):
		return nil
	case damaged(err):
		return fmt.Errorf("%s is damaged, so nothing was deleted. It tells only of the time before the promotion: delete it and its spare, and run this again: %w",
			storecopy.StateKey(cluster), format.ErrCorrupt)
	}
	return err
}

// tellReplaced writes a handover into a replaced site's store. Brokers that still run there must have acted on it before the next step.
func tellReplaced(ctx context.Context, o CopyOptions, last *format.Cut, h *storecopy.Handover) error {
	if err := storecopy.WriteHandover(ctx, o.To, last.Cluster, last.Owner, h); err != nil {
		return fmt.Errorf("the destination %s: %w", o.To, err)
	}
	return awaitHeard(ctx, o, last, h.Stage)
}

// awaitHeard gives the replaced site's brokers time to act on a handover, unless they have long been silent.
func awaitHeard(ctx context.Context, o CopyOptions, last *format.Cut, stage storecopy.Stage) error {
	// The store's own clock tells how long ago the last checkpoint was.
	checkpoint, err := o.To.Head(ctx, format.CutKey(last.Cluster, last.Number))
	if err != nil {
		return fmt.Errorf("the destination %s: %w", o.To, err)
	}
	handover, err := o.To.Head(ctx, storecopy.HandoverKey(last.Cluster, last.Owner))
	if err != nil {
		return fmt.Errorf("the destination %s: %w", o.To, err)
	}
	if handover.ModifiedUnixMilli-checkpoint.ModifiedUnixMilli > Quiet.Milliseconds() {
		return nil
	}

	// To close and upload takes two looks, and a little more.
	wait := 2 * storecopy.FenceEvery
	if stage == storecopy.Replaced {
		wait *= 2
	}

	o.Say("brokers may still run on the destination: waiting %v for them to notice", wait)
	sleep.For(ctx, wait)
	return ctx.Err()
}
