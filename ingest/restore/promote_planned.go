package restore

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"thermocline/ingest/journal"
	"thermocline/ingest/partition"
	"thermocline/ingest/restore/internal/storecopy"
	"thermocline/ingest/txn"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal/sleep"
)

const (
	// staleCopy is the age from which a planned promotion is refused: the cluster would be closed while the copy catches up.
	staleCopy = 10 * time.Minute
	// closedPoll is the pause between two looks for a new checkpoint of the old site.
	closedPoll = 250 * time.Millisecond
	// hearsWithin is how long the request to close may take to reach the old site's store.
	hearsWithin = 40 * time.Second
	// lastLookWithin is how long a look for the closed shards may go on once the time is up.
	lastLookWithin = 3 * time.Second
	// cancelWithin bounds opening the old site again after a failure.
	cancelWithin = 20 * time.Second
)

// errTelling means that a shard has closed before a committed transaction had reached it.
var errTelling = errors.New("a transaction was being committed when the shards closed: run this again")

// Planned has the old site refuse writes and upload all that it has, and promotes the copy once it has that
// too. If the two do not get so far within a time, the old site takes writes again.
func (p *Promotion) Planned(ctx context.Context, within time.Duration) (*Plan, []Returning, error) {
	if err := p.checkPlanned(ctx); err != nil {
		return nil, nil, err
	}

	h, err := p.handover(ctx)
	if err != nil {
		return nil, nil, err
	}
	if !h.Closes() { // else an earlier run has asked already
		h = h.Next(storecopy.Closing, p.Copy.String())
	}

	plan, err := p.takeAll(ctx, h, within)
	if err != nil {
		return nil, nil, p.giveUp(ctx, h, err)
	}

	p.beyond = beyondAll(plan)

	// Unless this request was cancelled, the shards are still as their snapshots have them.
	err = p.decide(ctx, h, storecopy.Replaced)
	if errors.Is(err, errCancelled) {
		return nil, nil, p.giveUp(ctx, h, err)
	}

	var partitions []Returning
	if err == nil {
		partitions, err = p.carry(ctx, plan)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%w. The old site takes no writes: run this again", err)
	}

	if p.unrepaired && len(plan.Gaps) == 0 {
		plan.Gaps = append(plan.Gaps, Gap{Partition: anyPartition, Reason: "objects are intact in neither store, as said above"})
	}
	return plan, partitions, nil
}

// takeAll has the old site close, and brings all that it has into the copy.
func (p *Promotion) takeAll(ctx context.Context, h *storecopy.Handover, within time.Duration) (*Plan, error) {
	if err := p.tell(ctx, h); err != nil {
		return nil, err
	}

	// The wait for the shards ends by itself, and says why. Its limit is for a read that hangs.
	waiting, cancel := unlessDecided(ctx, h, within+lastLookWithin)
	defer cancel()
	copying, cancel := unlessDecided(ctx, h, within)
	defer cancel()

	p.Say("the old site is asked to refuse writes, and to upload all that it has")
	checkpoint, err := p.awaitClosed(waiting, h.Token, within)
	if err != nil && waiting.Err() != nil && ctx.Err() == nil {
		return nil, fmt.Errorf("the old store %s was not read within %v: see that it responds, or raise --timeout", p.Old, within)
	}
	if err != nil {
		return nil, err
	}

	p.Say("the old site has uploaded everything: copying the rest")
	plan, err := p.copyRest(copying, h.Token, checkpoint)
	if err == nil {
		err = checkStillClosed(copying, p, h.Token)
	}
	if err != nil && copying.Err() != nil && ctx.Err() == nil {
		return nil, fmt.Errorf("the rest was not copied and checked within %v: let the copier catch up, or raise --timeout", within)
	}
	return plan, err
}

// unlessDecided sets a time limit, unless an earlier run has decided. Giving up would not open the old site then.
func unlessDecided(ctx context.Context, h *storecopy.Handover, limit time.Duration) (context.Context, context.CancelFunc) {
	if h.Final() {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, limit)
}

// ClosedOld tells whether an earlier run has closed the old site, and whether Cancel can no longer open it.
func (p *Promotion) ClosedOld(ctx context.Context) (closed, forGood bool, err error) {
	h, err := p.handover(ctx)
	if !h.Closes() || h.Final() {
		return h.Closes(), h.Final(), err
	}

	// That run may have been killed between its decision and the handover that tells of it.
	decision, err := h.Decision(ctx, p.Copy, p.cluster, p.owner)
	if errors.Is(err, object.ErrNotFound) {
		return true, false, nil
	}
	return true, decision == storecopy.Replaced, err
}

func (p *Promotion) checkPlanned(ctx context.Context) error {
	if err := p.checkOld(ctx); err != nil {
		return err
	}

	newest, err := newestHead(ctx, p.Old, p.cluster)
	if err != nil {
		return fmt.Errorf("the old store %s: %w", p.Old, err)
	}
	if newest == nil || newest.Owner != p.owner {
		return fmt.Errorf("the old store %s was restored since it was copied, or is not the copy's source: run `thermocline store copy` first. "+
			"If that says that the copy was promoted, only a promotion without --planned can end that", p.Old)
	}

	h, err := p.handover(ctx)
	if err != nil {
		return err
	}
	if h.Closes() {
		return checkSecondRun(ctx, p, h)
	}
	if p.Age() > staleCopy {
		return fmt.Errorf("the copy is %v old, and the cluster would take no writes while it catches up: run `thermocline store copy` first", p.Age().Round(time.Minute))
	}

	// A repair can take hours. So the refusal comes before it, and is looked for again afterwards.
	checkOthers := func() error { return checkNoOtherPromotion(ctx, p, newest, h) }
	if err := checkOthers(); err != nil {
		return err
	}
	if err := checkOldIsSite(ctx, p); err != nil {
		return err
	}
	if err := repairCopy(ctx, p, "still takes writes"); err != nil {
		return err
	}
	return checkOthers()
}

// checkOldIsSite refuses a copy as the old store. No broker would hear of the request to close, nor of its cancellation.
func checkOldIsSite(ctx context.Context, p *Promotion) error {
	if err := checkIsSite(ctx, p.Old, p.cluster); err != nil {
		return fmt.Errorf("--old-store: %w. Nothing was changed", err)
	}
	return nil
}

// checkSecondRun is checkPlanned for a site that an earlier run has closed with own.
func checkSecondRun(ctx context.Context, p *Promotion, own *storecopy.Handover) error {
	if err := checkOldIsSite(ctx, p); err != nil {
		return err
	}
	if err := checkStayedClosed(ctx, p, own); err != nil {
		return err
	}

	if !own.Final() {
		p.Say("an earlier run has closed the old site. To keep it open during the following check, interrupt this, and run --cancel first")
	}

	// What the earlier run has found is not recorded, and the copy may have lost objects since.
	if err := repairCopy(ctx, p, "stays closed"); err != nil {
		return fmt.Errorf("%w. The old site takes no writes: run this again", err)
	}

	// That can take hours, in which somebody may have opened the site.
	now, err := p.handover(ctx)
	if err != nil {
		return err
	}
	if now.ClosesFor() != own.Token {
		return errors.New("the promotion was cancelled during the check of the copy, so this run has promoted nothing")
	}
	return checkStayedClosed(ctx, p, now)
}

// checkStayedClosed is for a promotion that an earlier run has begun. If its request has left the old store meanwhile, the
// shards have opened. Their snapshots still say for some minutes that they are closed, and lack the records since.
func checkStayedClosed(ctx context.Context, p *Promotion, own *storecopy.Handover) error {
	plan, err := Read(ctx, Options{Store: p.Old}, 0)

	opened := false
	if err == nil {
		opened, err = closedBeforeRequest(ctx, p.Old, plan, own.Token)
	}

	switch {
	case err != nil:
		return fmt.Errorf("the old store %s: %w", p.Old, err)
	case !opened:
		return nil
	case !own.Final():
		return errors.New("the old site may have taken writes since an earlier run closed it: run `thermocline promote --cancel` with --old-store, " +
			"and then this again. Nothing was changed")
	}

	// Nothing cancels a decision.
	if err := p.tell(ctx, own); err != nil {
		return err
	}
	return errors.New("the old site may have taken writes since an earlier run closed it, and must upload everything once more: " +
		"run this again in a minute. If it then says the same, restart the old brokers first")
}

// closedBeforeRequest tells whether a plan of Read has a snapshot that is closed for a request which its store lacks, or has got only later.
func closedBeforeRequest(ctx context.Context, store object.Store, plan *Plan, token uint64) (bool, error) {
	if token == 0 || closedShards(plan, token) == 0 {
		return false, nil
	}

	h, err := storecopy.ReadHandover(ctx, store, plan.Cluster, plan.Cut.Owner)
	if err != nil || h.ClosesFor() != token {
		return err == nil && !h.Final(), err // checkStillClosed refuses the decision of another copy.
	}

	since, err := h.HeldSince(ctx, store, plan.Cluster, plan.Cut.Owner)
	if err != nil {
		return false, err
	}

	for _, s := range plan.Shards {
		named, ok := plan.Cut.Snapshot(s.ID)
		if !ok || s.closedFor != token {
			continue
		}

		snapshot, err := store.Head(ctx, format.ObjectKey(plan.Cluster, named.Object.Key()))
		if err != nil || snapshot.ModifiedUnixMilli < since {
			return err == nil, err
		}
	}
	return false, nil
}

// checkNoOtherPromotion fails if a third site has replaced the old one, or is about to. own is this copy's handover, or nil.
func checkNoOtherPromotion(ctx context.Context, p *Promotion, newest *format.Cut, own *storecopy.Handover) error {
	if err := checkNotReplaced(ctx, p.Old, newest); err != nil {
		return err
	}

	// The old site may not have heard of it, and takes writes beside that site.
	if others := append(p.otherPromotions(ctx), nonNil(p.sibling)...); len(others) > 0 {
		return fmt.Errorf("the source of %s: %w %s. Go on from that site, or undo its promotion if that was a mistake. Nothing was changed", p.Copy, ErrReplaced, others[0])
	}

	other, err := storecopy.ReadHandover(ctx, p.Old, p.cluster, p.owner)
	if other.Closes() && (own == nil || other.Token != own.Token) {
		return fmt.Errorf("a planned promotion of the copy %s has begun: let it end, or run `thermocline promote --cancel` with that copy as --store", other.Store)
	}
	return err
}

// repairCopy brings back what the copy has lost, since the last rounds trust what earlier ones have copied.
// meanwhile says what the old site does.
func repairCopy(ctx context.Context, p *Promotion, meanwhile string) error {
	p.Say("checking the copy's recent checkpoints, while the old site %s", meanwhile)
	plan, err := Look(ctx, Options{Store: p.Copy})
	switch {
	case err == nil:
		problems, err := p.Problems(ctx, plan)
		if err != nil || len(problems) == 0 {
			return err
		}
	case !damaged(err) && errors.As(err, new(*object.Error)), ctx.Err() != nil:
		return fmt.Errorf("the copy %s: %w", p.Copy, err)
	}

	p.Say("the copy is not whole: reading it back and repairing it, while the old site %s", meanwhile)
	verified, err := storecopy.New(storecopy.Options{From: p.Old, To: p.Copy, Promoting: true, Say: p.Say}).Verify(ctx)
	p.unrepaired = verified.Lost > 0
	return err
}

// checkStillClosed fails if the promotion of another copy has come between. Each is decided in its own copy.
func checkStillClosed(ctx context.Context, p *Promotion, token uint64) error {
	h, err := storecopy.ReadHandover(ctx, p.Old, p.cluster, p.owner)
	if err == nil && h.ClosesFor() != token {
		return errors.New("the promotion was cancelled meanwhile, or that of another copy has begun")
	}
	return err
}

// giveUp opens the old site again.
func (p *Promotion) giveUp(ctx context.Context, h *storecopy.Handover, cause error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cancelWithin)
	defer cancel()

	switch err := p.cancel(ctx, h); {
	case errors.Is(err, errDecided), errors.Is(err, errStaysClosed), errors.Is(err, ErrReplaced):
		return errors.Join(cause, err)
	case errors.Is(err, object.ErrDenied) && errors.Is(cause, object.ErrDenied) && p.neitherStoreCloses(ctx):
		return fmt.Errorf("%w. Nothing was promoted, and the old site takes writes. The copy needs keys that may write", cause)
	case err != nil:
		return fmt.Errorf("%w. The old site may still refuse writes, since it could not be told (%v): run `thermocline promote --cancel` with --old-store. "+
			"If the copy is lost for good, stop the second site's brokers, delete %s in the old store, and restart the old brokers", cause, err, storecopy.HandoverKey(p.cluster, p.owner))
	}
	return fmt.Errorf("%w. Nothing was promoted, and the old site takes writes again. Start the copier again if it has ended", cause)
}

// neitherStoreCloses tells whether both stores are seen without a request to close.
func (p *Promotion) neitherStoreCloses(ctx context.Context) bool {
	for _, store := range []object.Store{p.Copy, p.Old} {
		if h, err := storecopy.ReadHandover(ctx, store, p.cluster, p.owner); err != nil || h.Closes() {
			return false
		}
	}
	return true
}

// awaitClosed waits until a checkpoint in the old store has all that the old site will ever acknowledge, and returns its number.
func (p *Promotion) awaitClosed(ctx context.Context, token uint64, within time.Duration) (checkpoint uint64, _ error) {
	began := time.Now()
	var seen uint64
	heard := p.OldFenced
	why := errors.New("it has written no checkpoint")

	for sleep.For(ctx, closedPoll) {
		// What is read next tells of this moment, however long the reading takes.
		waited := time.Since(began)

		if newest, err := newestHead(ctx, p.Old, p.cluster); err != nil {
			why = err
		} else if newest != nil && newest.Number != seen {
			plan, err := Read(ctx, Options{Store: p.Old}, 0)
			if why = err; err == nil {
				seen, why = newest.Number, checkClosed(plan, token)
				heard = heard || closedShards(plan, token) > 0
			}
		}

		// No snapshot shows a shard as closed before its uploads have ended. But brokers that find the request in the copy pass it on at once.
		if !heard {
			h, err := storecopy.ReadHandover(ctx, p.Old, p.cluster, p.owner)
			heard = err == nil && h.ClosesFor() == token
		}

		switch {
		case why == nil, errors.Is(why, errTelling):
			return seen, why
		case !heard && waited > min(within, hearsWithin):
			return 0, fmt.Errorf("the old site has not closed within %v (%v). Its brokers must all run 0.3.0 or later, and have store.copy.url; "+
				"without that setting --old-store needs keys that may write", waited.Round(time.Second), why)
		case waited > within:
			return 0, fmt.Errorf("the old site has not uploaded everything within %v: %v. See `thermocline status` there, or raise --timeout. "+
				"Brokers before 0.3.0 never close", within, why)
		}
	}
	return 0, ctx.Err()
}

// copyRest ends the copier, and takes its place until the copy has the checkpoint of the closed site. The copier's last write may come between.
func (p *Promotion) copyRest(ctx context.Context, token, checkpoint uint64) (*Plan, error) {
	if err := p.endCopier(ctx); err != nil {
		return nil, err
	}

	for left := promoteAttempts; ; left-- {
		copying := p.catchUp(ctx)
		plan, err := Look(ctx, Options{Store: p.Copy, Say: p.Say, closedFor: token})
		if err == nil {
			err = plan.notClosed
		}
		if err == nil && plan.Cut.Number < checkpoint { // The site may have opened and closed again since the copy's.
			err = fmt.Errorf("expected checkpoint %d, found %d", checkpoint, plan.Cut.Number)
		}

		if err == nil {
			return plan, nil
		}
		if left == 1 || !sleep.For(ctx, time.Second) {
			return nil, fmt.Errorf("the copy lacks the old site's last state: %w", errors.Join(copying, err))
		}
	}
}

func closedShards(p *Plan, token uint64) (count int) {
	for _, s := range p.Shards {
		if s.closedFor == token {
			count++
		}
	}
	return count
}

// checkClosed returns nil if the shards' snapshots prove that nothing acknowledged is missing.
func checkClosed(p *Plan, token uint64) error {
	for _, s := range p.Shards {
		if token == 0 || s.closedFor != token {
			return fmt.Errorf("shard %d has not closed, or is still uploading", s.ID)
		}
		if s.grown { // A shard that opens again writes no snapshot for that.
			return fmt.Errorf("shard %d has taken records since it closed", s.ID)
		}
		if len(s.Lost) > 0 {
			return fmt.Errorf("shard %d has records that are not uploaded", s.ID)
		}
	}

	if len(untoldCommits(p)) > 0 {
		return errTelling
	}
	return nil
}

// untoldCommits returns the producers whose last transaction is committed, and may lack markers.
func untoldCommits(p *Plan) map[int64]bool {
	producers := map[int64]bool{}
	for _, s := range p.Shards {
		s.State.EachSlot(func(slot uint32, records iter.Seq2[string, []byte]) []partition.CoordinatorRecord {
			if slot >= journal.FirstTransactions {
				_, verdicts := txn.Retire(records)
				for producer, v := range verdicts {
					if v.Telling {
						producers[producer] = true
					}
				}
			}
			return nil
		})
	}
	return producers
}

// CommittedWithoutMarkers returns the producers whose unended transactions count as committed, in a plan of Read.
//
// A producer has its response once the coordinator has decided. If a shard closes before the marker comes, that never
// does. Only in a cluster that has closed are the snapshots of one moment: elsewhere an unended transaction may be a later one.
func (p *Plan) CommittedWithoutMarkers() map[int64]bool {
	if len(p.Shards) == 0 || !errors.Is(checkClosed(p, p.Shards[0].closedFor), errTelling) {
		return nil
	}
	return untoldCommits(p)
}
