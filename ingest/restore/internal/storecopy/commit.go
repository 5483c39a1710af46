package storecopy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// commit makes the round count: all that its point needs is in the copy.
func (r *round) commit(ctx context.Context) error {
	if err := r.checkOwn(ctx); err != nil {
		return err
	}

	if !r.o.Promoting { // A promotion's rounds do not know what the copier was told.
		r.next.KeepMilli = r.o.Keep.Milliseconds()
	}

	if len(r.fresh) > 0 {
		if err := r.noteRecent(ctx); err != nil {
			return err
		}
		if err := r.writeCheckpoints(ctx); err != nil {
			return err
		}
		r.manifests = r.newest().manifests
	}

	points := slices.Clone(r.state.Points)
	if !r.apart {
		points = points[:len(points)-1]
	}
	r.state = &State{Points: append(points, r.next)}
	return r.publish(ctx, r.state)
}

// recentMilli is how far a restore may look back in the copy. It leaves a margin to what a sweep deletes.
func (c *Copier) recentMilli() int64 { return min(c.o.Keep, exactFor).Milliseconds() / 2 }

// noteRecent records which earlier checkpoints an inventory may expect.
func (r *round) noteRecent(ctx context.Context) error {
	r.next.RecentMilli = r.recentMilli()

	var previous uint64
	if !r.apart && r.last.Since != 0 {
		previous = r.last.Checkpoint
	}
	for _, c := range r.fresh {
		if previous == 0 || c.Number != previous+1 {
			r.next.Since = c.Number
		}
		previous = c.Number
	}
	if r.apart || r.next.RecentMilli <= r.last.RecentMilli {
		return nil
	}

	// Keep was raised, so some that count as recent now may have been deleted under the shorter one.
	kept, err := r.copiedCheckpoints(ctx, 0)
	if len(kept) > 0 {
		r.next.Since = max(r.next.Since, kept[0])
	}
	return err
}

func (r *round) writeCheckpoints(ctx context.Context) error {
	intent := &State{Points: r.state.Points, Coming: &r.next, Continues: !r.apart, Announced: map[uint64]uint32{}}
	for _, c := range r.fresh {
		intent.Announced[c.Number] = checksumOf(c.body)
	}
	if err := r.publish(ctx, intent); err != nil {
		return err
	}

	// They count once the last is there.
	for i, c := range r.fresh {
		if i > 0 {
			if err := r.checkFence(ctx); err != nil {
				return err
			}
		}
		if err := r.writeCheckpoint(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

func (r *round) writeCheckpoint(ctx context.Context, c *checkpoint) error {
	body := bytes.NewReader(c.body)
	refused, err := putAnyhow(ctx, r.o.To, format.CutKey(r.cluster, c.Number), body, object.PutOptions{IfAbsent: true, CRC32C: object.CRC32C(c.body)})

	// The next round finds out who has written one that exists.
	if errors.Is(err, object.ErrExists) {
		return fmt.Errorf("the destination %s: %w. A proxy has repeated this PUT, or something else writes there: the next run tells which", r.o.To, err)
	}
	if err != nil {
		return fmt.Errorf("the destination %s: %w", r.o.To, err)
	}

	if refused && !r.warnedOfStore {
		r.warnedOfStore = true
		r.o.Say("WARNING: %s refuses a create-only PUT. It can hold a copy, and the drill passes, but no cluster can run on it: "+
			"a failover must first copy it into a store that passes `thermocline store check`", r.o.To)
	}

	r.transfer.objects.Add(1)
	r.sweeper.heads[c.Number] = c.Cut
	return nil
}

// publish writes the state, and then looks for a promotion.
func (c *Copier) publish(ctx context.Context, state *State) error {
	if err := writeState(ctx, c.o.To, c.cluster, state); err != nil {
		return fmt.Errorf("the destination %s: %w", c.o.To, err)
	}
	return c.checkFence(ctx)
}

// checkOwn checks that the copy's newest checkpoint is still the one that this copier has written last.
func (c *Copier) checkOwn(ctx context.Context) error {
	var own uint64
	if last := c.state.Newest(); last != nil {
		own = last.Checkpoint
	}

	numbers, err := c.copiedCheckpoints(ctx, own)
	switch {
	case err != nil:
		return err
	case len(numbers) > 0 && numbers[len(numbers)-1] > own:
		if err := c.checkFence(ctx); err != nil {
			return err
		}
		return overtaken(ctx, c, numbers[len(numbers)-1])
	case len(numbers) == 0 && own > 0:
		return fmt.Errorf("the destination %s has lost checkpoint %d: the next round copies what it lacks", c.o.To, own)
	}
	return nil
}

// overtaken says who has written a checkpoint into the copy while this copier ran.
func overtaken(ctx context.Context, c *Copier, number uint64) error {
	state, err := ReadState(ctx, c.o.To, c.cluster)
	if err != nil && !lost(err) {
		return fmt.Errorf("the destination %s: %w", c.o.To, err)
	}
	if err != nil || state.last().Checkpoint < number {
		return c.foreign(number)
	}
	return fmt.Errorf("another `store copy` writes to the destination %s, and has gone further: run only one at a time: %w", c.o.To, ErrRefused)
}

// guard comes before a write that could harm a cluster which has taken the copy for its store.
func (c *Copier) guard(ctx context.Context) error {
	if err := c.checkFence(ctx); err != nil {
		return err
	}
	return c.checkOwn(ctx)
}

// removeOwn deletes objects of the copy, unless that has become a cluster's store.
func (c *Copier) removeOwn(ctx context.Context, keys []string) error {
	if len(keys) == 0 {
		return nil
	}
	if err := c.guard(ctx); err != nil {
		return err
	}

	if err := remove(ctx, c.o.To, keys); err != nil {
		return fmt.Errorf("the destination %s: %w", c.o.To, err)
	}
	return nil
}
