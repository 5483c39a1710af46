package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"thermocline/ingest/archive"
	"thermocline/ingest/restore/internal/storecopy"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/wal/sleep"
)

const (
	// oldStoreWithin bounds a request to the old site's store, which may be gone.
	oldStoreWithin = 3 * time.Second
	// catchUpWithin bounds the last round of a promotion after a loss.
	catchUpWithin = 15 * time.Second
	// promoteAttempts bounds how often a promotion begins again, since a copier's last write came between.
	promoteAttempts = 3
	// livesSinceCopy allows for recoveries at the lost site that the copy has not heard of. Each has
	// raised leader epochs and producer ids, and clients ignore a leader whose epoch is lower than one they know.
	livesSinceCopy = 4
	// livesElsewhere allows for a promotion of which a replaced site's store knows nothing, and as many recoveries after it.
	livesElsewhere = 2*livesSinceCopy + 1
)

var (
	// ErrNoCopy means that no copier has written a store.
	ErrNoCopy = errors.New("it is no copy")
	// ErrReplaced means that another site was promoted in the place of a store's cluster.
	ErrReplaced = errors.New("this site was replaced")
)

// Promotion makes a copy the cluster's store.
type Promotion struct {
	// Copy is the store that `store copy` has filled. Old is its source, or nil.
	Copy, Old object.Store
	// Skip is how many offsets each partition skips after a loss, or SkipAuto.
	Skip int64
	// Say is told what is being done, in words.
	Say func(format string, args ...any)

	// NoneBegun tells that Cancel has found no request to close in either store.
	NoneBegun bool

	// cluster and owner name the life that the copy is of.
	cluster, owner string
	asOf           time.Time
	// whole is the last point that the copier has finished, or nil.
	whole *storecopy.Point
	done  bool
	// beyond is the storecopy.Handover.Beyond of the promoted site, or 0 if that is not known.
	beyond int64
	// sibling is what CheckNotPromoted has found, or nil.
	sibling *successor
	// used is what the stores that were asked tell of other sites' offsets.
	used usedOffsets
	// warned are the warnings that were given.
	warned []string
	// unrepaired tells that a planned promotion has found damage which the old store has too.
	unrepaired bool
	// oldHangs tells that Old has let CheckNotPromoted wait in vain, and has not responded since.
	oldHangs bool
	// OldFenced tells that Old says what the copy says to the old site.
	OldFenced bool
	// untold is why it does not, or nil.
	untold error
	// OldIsEarlier tells that Old is the store of a site before the copy's source. The source is then not fenced through its own store.
	OldIsEarlier bool
}

// Open reads whose copy it is. done tells that it has been promoted or restored already.
func (p *Promotion) Open(ctx context.Context) (done bool, err error) {
	if p.cluster, _, err = marker.Cluster(ctx, p.Copy); errors.Is(err, object.ErrNotFound) {
		return false, fmt.Errorf("%s is empty: %w. Fill it with `thermocline store copy`", p.Copy, ErrNoCopy)
	}
	if err != nil {
		return false, fmt.Errorf("%s: %w", p.Copy, err)
	}
	if err := storecopy.CheckNotFilling(ctx, p.Copy); err != nil {
		return false, err
	}

	newest, err := newestHead(ctx, p.Copy, p.cluster)
	if unreadable(err) {
		return false, fmt.Errorf("%s: its newest checkpoint is damaged, which `thermocline store copy --verify` copies again. "+
			"If the source is lost, delete that object, and the one before it counts: %w", p.Copy, err)
	}
	if err == nil && newest != nil {
		err = checkNotReplaced(ctx, p.Copy, newest)
	}
	if err != nil {
		return false, err
	}

	state, err := storecopy.ReadState(ctx, p.Copy, p.cluster)
	if errors.Is(err, object.ErrNotFound) && p.Old != nil {
		// A promoted store that has moved has left the copy's state behind.
		if owner, err := storecopy.LastReplaced(ctx, p.Copy, p.cluster); owner != "" || err != nil {
			p.owner, p.done = owner, err == nil
			return p.done, err
		}
	}
	if errors.Is(err, object.ErrNotFound) && newest == nil {
		return false, fmt.Errorf("%s has no checkpoint: %w. If `thermocline store copy` has begun to fill it, let that end, or run it again", p.Copy, ErrNoCopy)
	}
	if errors.Is(err, object.ErrNotFound) {
		return false, fmt.Errorf("%s belongs to cluster %s, and `thermocline store copy` has not written it: %w. "+
			"To bring a cluster back from its own bucket, use `thermocline restore`", p.Copy, p.cluster, ErrNoCopy)
	}
	if err != nil {
		return false, fmt.Errorf("%s: %w", p.Copy, err)
	}

	p.whole = state.Newest()
	point, err := promotedPoint(ctx, p.Copy, p.cluster, state)
	if err != nil {
		return false, fmt.Errorf("%s: %w", p.Copy, err)
	}
	if point == nil || newest == nil {
		return false, fmt.Errorf("%s is a copy whose first round has not ended: let that end, or run `thermocline store copy` again: %w", p.Copy, ErrNothing)
	}

	limit, err := storecopy.ReadLimit(ctx, p.Copy, newest)
	p.owner, p.asOf, p.done = point.Owner, point.AsOf, limit == nil && newest.Owner != point.Owner
	return p.done, err
}

// Age is how long ago the copy had all that its source had.
func (p *Promotion) Age() time.Duration { return max(time.Since(p.asOf), 0) }

// checkNotReplaced fails with ErrReplaced if another site has taken the place of the life that has written a
// store's newest checkpoint. A copy passes, since --force may promote it all the same.
func checkNotReplaced(ctx context.Context, store object.Store, newest *format.Cut) error {
	h, err := claimantOf(store, newest).otherHere(ctx)
	if h == nil {
		return err
	}

	if copied, err := isCopy(ctx, store, newest); copied || err != nil {
		return err
	}
	return replacedError(store, successorBy(h))
}

func replacedError(store object.Store, by *successor) error {
	return fmt.Errorf("%s: %w %s. To go back, copy that here with `thermocline store copy`, and run `thermocline promote --planned`. "+
		"If that site is lost too, `thermocline restore --ignore-promotion --skip-offsets` brings this one back as it was then",
		store, ErrReplaced, by)
}

// isCopy tells whether a copier has written a store's newest checkpoint. A damaged state says nothing of that.
func isCopy(ctx context.Context, store object.Store, newest *format.Cut) (bool, error) {
	limit, err := storecopy.ReadLimit(ctx, store, newest)
	if err != nil && !unreadable(err) {
		return false, fmt.Errorf("%s: %w", store, err)
	}
	return limit != nil, nil
}

// newestHead reads a store's newest checkpoint without its rows. It is nil if there is none.
func newestHead(ctx context.Context, store object.Store, cluster string) (*format.Cut, error) {
	cuts, err := archive.Cuts(ctx, store, cluster)
	if err != nil || len(cuts) == 0 {
		return nil, err
	}
	return archive.ReadHead(ctx, store, cluster, cuts[0].Number)
}

// AfterLoss promotes the copy as it is, with what the old store can add at once. Each partition skips
// offsets. It returns the plan that was carried out, its partitions as they were before that, and how many they skip.
func (p *Promotion) AfterLoss(ctx context.Context) (plan *Plan, partitions []Returning, skipped int64, err error) {
	if err := p.endCopier(ctx); err != nil {
		return nil, nil, 0, err
	}

	if p.oldResponds(ctx) {
		within, cancel := context.WithTimeout(ctx, catchUpWithin)
		if err := p.catchUp(within); err != nil {
			p.Say("what the old store has beyond the copy is left out: %v", err)
		}
		cancel()
	} else if p.Old != nil {
		p.Say("what the old store has beyond the copy is left out, since it could not be read. Run this again once it can: that lists those records")
	}

	// That round may have brought a later life of the old site.
	if _, err := p.Open(ctx); err != nil {
		return nil, nil, 0, err
	}

	o := p.Options(ctx)
	for left := promoteAttempts; ; left-- {
		plan, partitions, skipped, err = p.skipAndCarry(ctx, o)
		if !errors.Is(err, ErrLives) || left == 1 {
			return plan, partitions, skipped, err
		}
	}
}

// Options are those with which AfterLoss reads the copy. It warns if another one was promoted.
func (p *Promotion) Options(ctx context.Context) Options {
	others := append(p.otherPromotions(ctx), nonNil(p.sibling)...)
	for _, other := range others {
		p.warnOf(other)
	}
	return Options{Store: p.Copy, Say: p.Say, unknownLives: livesSinceCopy, successors: others, used: p.used}
}

func (p *Promotion) skipAndCarry(ctx context.Context, o Options) (*Plan, []Returning, int64, error) {
	plan, err := Look(ctx, o)
	if err != nil {
		return nil, nil, 0, err
	}

	skipped, err := plan.SkipOffsets(ctx, o, p.Skip)
	if err != nil {
		return nil, nil, 0, err
	}
	p.beyond = beyondAll(plan)

	// Another promotion's handover fences the old site meanwhile. It is replaced last, since a second run needs it too.
	// That does not hold for a sibling's, which is in a third store.
	first := len(o.successors) == 0 || o.successors[0] == p.sibling
	if first {
		if err := p.Fence(ctx); err != nil {
			return nil, nil, 0, err
		}
	}

	partitions, err := p.carry(ctx, plan)
	if err == nil && !first {
		err = p.Fence(ctx)
	}
	return plan, partitions, skipped, err
}

// carry records how far each partition goes, and writes the checkpoint that the new site is founded from.
func (p *Promotion) carry(ctx context.Context, plan *Plan) ([]Returning, error) {
	if plan.Cut.Owner != p.owner {
		return nil, fmt.Errorf("%s was promoted by another command meanwhile", p.Copy)
	}

	partitions, err := plan.Partitions(ctx, p.Copy)
	if err != nil {
		return nil, err
	}
	p.warnOfLostCheckpoint(plan)

	ends, err := endsOf(ctx, p.Copy, plan)
	if err != nil {
		return nil, err
	}
	ends.Beyond, ends.Gaps = p.beyond, plan.Gaps
	if err := ends.write(ctx, p.Copy, plan.Cluster); err != nil {
		return nil, err
	}

	// The object that ends the copier takes the place of a wait for silence.
	return partitions, carry(ctx, plan, Options{Store: p.Copy, Say: p.Say}, nil)
}

// prepareCopy does nothing once a cluster has used the store, since the copier's point no longer describes that.
func prepareCopy(ctx context.Context, p *Plan, store object.Store) error {
	if p.Copy == nil || p.Copy.Owner != p.newest.Owner {
		return nil
	}

	if err := storecopy.DropStaleEnds(ctx, store, p.Cluster, p.Copy); err != nil {
		return err
	}
	return reserveLostSchemas(ctx, p, store)
}

// warnOfLostCheckpoint names the newest one if the copy has lost it. No gap shows that.
func (p *Promotion) warnOfLostCheckpoint(plan *Plan) {
	if p.whole != nil && plan.Cut.Number < p.whole.Checkpoint {
		p.Say("WARNING: the copy has lost checkpoint %d. Topics, users and groups return as checkpoint %d has them", p.whole.Checkpoint, plan.Cut.Number)
	}
}

func (p *Promotion) endCopier(ctx context.Context) error {
	err := storecopy.WriteJSON(ctx, p.Copy, storecopy.PromotedKey(p.cluster), time.Now().UTC())
	if err != nil {
		return fmt.Errorf("%s: %w", p.Copy, err)
	}
	return nil
}

// checkOld fails unless the old store responds, and is the same cluster's.
func (p *Promotion) checkOld(ctx context.Context) error {
	if p.Old == nil {
		return errors.New("the old store was not named")
	}

	ctx, cancel := context.WithTimeout(ctx, oldStoreWithin)
	defer cancel()

	mark, err := storecopy.ReadUsed(ctx, p.Old)
	if err != nil {
		return fmt.Errorf("the old store %s: %w", p.Old, err)
	}
	if mark.Cluster != p.cluster {
		return fmt.Errorf("the old store %s belongs to cluster %s, and the copy to cluster %s", p.Old, mark.Cluster, p.cluster)
	}

	p.oldHangs = false
	return nil
}

// oldResponds is checkOld for the steps that a promotion can do without. They do not wait again for a store that hangs.
func (p *Promotion) oldResponds(ctx context.Context) bool {
	return !p.oldHangs && p.checkOld(ctx) == nil
}

// catchUp is a round of a copier that the promotion does not end.
func (p *Promotion) catchUp(ctx context.Context) error {
	_, err := storecopy.New(storecopy.Options{From: p.Old, To: p.Copy, Promoting: true, Say: p.Say}).Round(ctx)
	return err
}

// Fence tells the old site that it was replaced: through the copy, and through its own store if that takes it.
func (p *Promotion) Fence(ctx context.Context) error {
	if p.done {
		// The promotion may have been cut off before its handover. The fence must not wait for Ends that cannot be read.
		if ends, err := loadEnds(ctx, p.Copy, storecopy.EndsKey(p.cluster, p.owner)); err == nil {
			p.beyond = ends.Beyond
		}
	}

	h, err := p.handover(ctx)
	if err != nil {
		return err
	}

	if p.done {
		p.beyond = max(p.beyond, presentBeyond(ctx, p.Copy, p.Say))
	}
	return p.decide(ctx, h, storecopy.Replaced)
}

// presentBeyond allows for what the promoted site has written and skipped since its promotion.
// It is 0 if the store does not tell soon, since the fence matters more.
func presentBeyond(ctx context.Context, promoted object.Store, say func(format string, args ...any)) int64 {
	ctx, cancel := context.WithTimeout(ctx, catchUpWithin)
	defer cancel()

	plan, err := Read(ctx, Options{Store: promoted}, 0)
	if err != nil {
		say("the old site is not told how far the promoted site's offsets have gone: %v", err)
		return 0
	}
	return beyondAll(plan)
}

// handover returns that of this copy's own promotion, or nil.
func (p *Promotion) handover(ctx context.Context) (*storecopy.Handover, error) {
	h, err := storecopy.ReadHandover(ctx, p.Copy, p.cluster, p.owner)

	// Once a promotion has ended, its handover goes as far as its Ends.
	ended := p.done && h != nil && h.Beyond >= p.beyond

	others := false
	if err == nil && !ended {
		others, err = p.claimant().isOthers(ctx, h)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", p.Copy, err)
	}

	if others {
		return nil, nil
	}
	return h, nil
}

// decide carries out or cancels the promotion that h has begun, unless another command has decided otherwise.
func (p *Promotion) decide(ctx context.Context, h *storecopy.Handover, stage storecopy.Stage) error {
	if h == nil || h.Stage != stage {
		h = h.Next(stage, p.Copy.String())
	}
	h.Beyond = max(h.Beyond, p.beyond)

	won, err := h.Decide(ctx, p.Copy, p.cluster, p.owner)
	if err != nil {
		return fmt.Errorf("%s: %w", p.Copy, err)
	}

	// The other command may have been killed before it could tell anybody.
	h.Stage = won
	if err := p.tell(ctx, h); err != nil || won == stage {
		return err
	}
	if won == storecopy.Cancelled {
		return errCancelled
	}
	return errDecided
}

var (
	errCancelled   = errors.New("the promotion was cancelled meanwhile, and the old site takes writes")
	errStaysClosed = errors.New("the promotion is cancelled, but the old site refuses writes until its own store says so. " +
		"Brokers with store.copy.url write that there once it responds. Else run `thermocline promote --cancel` with an --old-store that responds, and keys that may write")
	errDecided = errors.New("the old site has been replaced for good: to end the promotion, run the command that began it again, with --planned if it had that")
)

// tell writes a handover. The old store may be gone or read-only, which is no failure.
func (p *Promotion) tell(ctx context.Context, h *storecopy.Handover) error {
	if err := h.WriteOver(ctx, p.Copy, p.cluster, p.owner); err != nil {
		return fmt.Errorf("%s: %w", p.Copy, err)
	}
	if p.Old == nil {
		return nil
	}

	err := p.checkOld(ctx)
	if err == nil && h.Final() {
		p.warnOfHandoverInOld(ctx) // The store may be back only now, and no later run can find what is written over.
	}
	if err == nil {
		within, cancel := context.WithTimeout(ctx, 2*oldStoreWithin) // A final one takes two PUTs.
		defer cancel()
		err = p.writeIntoOld(within, h)
	}
	if err == nil {
		within, cancel := context.WithTimeout(ctx, catchUpWithin)
		defer cancel()
		err = p.tellDescendant(within, h)
	}

	p.OldFenced, p.untold = err == nil, err
	if err != nil {
		p.Say("the old site is not told through its own store: %v", err)
	}
	return nil
}

// writeIntoOld accepts keys that may only read if the old brokers have passed the handover on. Each run has a higher Beyond to write.
func (p *Promotion) writeIntoOld(ctx context.Context, h *storecopy.Handover) error {
	err := h.WriteOver(ctx, p.Old, p.cluster, p.owner)
	if !errors.Is(err, object.ErrDenied) || !h.Final() {
		return err
	}

	there, _ := storecopy.ReadHandover(ctx, p.Old, p.cluster, p.owner) // The denial is the error to report.
	if !there.Final() || there.Token != h.Token {
		return err
	}

	p.Say("the old store has the fence already. These keys may not add how far the promoted site's offsets have gone since")
	return nil
}

// Cancel gives up a planned promotion that has not been decided. The old site takes writes again, and a copier may run again.
func (p *Promotion) Cancel(ctx context.Context) error {
	if p.done {
		return cmp.Or(p.CheckWasPromoted(ctx), fmt.Errorf("%s has been promoted: to go back, copy it to the old site and promote that. "+
			"Nothing was changed, so an old site whose handover was deleted takes writes beside it. `thermocline promote` with --old-store closes that one again", p.Copy))
	}

	h, err := p.handover(ctx)
	if err != nil {
		return err
	}

	// A new cancellation would open a site that has closed for another copy, if its store has lost that handover.
	p.NoneBegun = h == nil && p.Old != nil && p.checkOld(ctx) == nil && p.neitherStoreCloses(ctx)
	return p.cancel(ctx, h)
}

func (p *Promotion) cancel(ctx context.Context, h *storecopy.Handover) error {
	if !p.NoneBegun {
		if err := p.decide(ctx, h, storecopy.Cancelled); err != nil {
			return err
		}
	}

	// A later promotion needs the copier to stay away.
	if now, err := p.handover(ctx); err != nil || now.Closes() {
		return err
	}
	key := storecopy.PromotedKey(p.cluster)
	failed, err := p.Copy.Delete(ctx, []string{key})
	if err := errors.Join(err, failed[key]); err != nil {
		return err
	}

	if err := p.CheckNoOtherSite(ctx); err != nil {
		if p.oldSiteIsReplaced(ctx) {
			return fmt.Errorf("the promotion of %s is cancelled, but the old site takes no writes: %w", p.Copy, err)
		}
		return fmt.Errorf("the promotion of %s is cancelled, but the copy is outdated: %w", p.Copy, err)
	}
	if p.untold != nil && !p.awaitOpened(ctx) {
		return fmt.Errorf("%w: %w", errStaysClosed, p.untold)
	}
	return nil
}

// oldSiteIsReplaced tells whether the old store is seen with a fence for its present cluster.
// That may be a later one than the copy has, as after going back.
func (p *Promotion) oldSiteIsReplaced(ctx context.Context) bool {
	var h *storecopy.Handover
	_ = p.askOld(ctx, func(ctx context.Context) error { // A store that does not tell shows no fence.
		newest, err := newestHead(ctx, p.Old, p.cluster)
		if newest != nil {
			h, err = storecopy.ReadHandover(ctx, p.Old, p.cluster, newest.Owner)
		}
		return err
	})
	return h.Final()
}

// awaitOpened tells whether the old store is seen without a request to close. Brokers with store.copy.url write the cancellation there themselves.
func (p *Promotion) awaitOpened(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 4*storecopy.FenceEvery)
	defer cancel()

	for {
		h, err := storecopy.ReadHandover(ctx, p.Old, p.cluster, p.owner)
		if err == nil && !h.Closes() && p.checkOld(ctx) == nil {
			return true
		}
		if !sleep.For(ctx, closedPoll) {
			return false
		}
	}
}
