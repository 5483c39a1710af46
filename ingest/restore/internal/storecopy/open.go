package storecopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"thermocline/ingest/archive"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/tiering/object/file"
	"thermocline/tiering/object/storeurl"
)

// OpenReadOnly opens a store that is only read. It creates and cleans no directory, as storeurl.Open does.
func OpenReadOnly(ctx context.Context, url string, o object.Options) (object.Store, error) {
	target, err := storeurl.Parse(url)
	if err != nil {
		return nil, err
	}
	if target.File == "" {
		return target.Open(ctx, o)
	}

	store, err := file.OpenExisting(target.File)
	if err != nil {
		return nil, err
	}
	return store, nil
}

// open checks that the destination is empty or a copy of the source's cluster, and reads how far it is.
func (c *Copier) open(ctx context.Context) error {
	// The fence comes first where the cluster is known, since the source may be lost by now.
	there, unmarked, err := marker.Cluster(ctx, c.o.To)
	if err != nil && !errors.Is(err, object.ErrNotFound) {
		return fmt.Errorf("the destination %s: %w", c.o.To, err)
	}
	if there != "" {
		c.cluster = there
		if err := c.checkFence(ctx); err != nil {
			return err
		}
	}

	if err := CheckNotFilling(ctx, c.o.To); err != nil {
		return err
	}

	mark, err := ReadUsed(ctx, c.o.From)
	if errors.Is(err, marker.ErrMoved) {
		return sourceMoved(err)
	}
	if errors.Is(err, object.ErrNotFound) {
		err = cmp.Or(marker.CheckForm(ctx, c.o.From), err)
	}
	if errors.Is(err, object.ErrNotFound) {
		return fmt.Errorf("the source %s has no %s: expected the store.url of a cluster; the destination stays as it is", c.o.From, format.MarkerKey)
	}
	if err != nil {
		return fmt.Errorf("the source %s: %w", c.o.From, err)
	}
	if there != "" && there != mark.Cluster {
		return fmt.Errorf("the destination %s belongs to cluster %s, and the source to cluster %s: give each copy a bucket, prefix or directory of its own: %w",
			c.o.To, there, mark.Cluster, ErrRefused)
	}
	c.cluster = mark.Cluster

	state, err := ReadState(ctx, c.o.To, c.cluster)
	if errors.Is(err, object.ErrNotFound) {
		state, err = &State{}, nil
	}
	if err != nil {
		return fmt.Errorf("the destination %s: %w", c.o.To, err)
	}
	if err := c.resume(ctx, state); err != nil {
		return err
	}

	if unmarked {
		if err := c.markDestination(ctx, mark, state); err != nil {
			return fmt.Errorf("the destination %s: %w", c.o.To, err)
		}
	}

	c.state, c.compared = state, map[uint32]string{}
	c.transfer.empty = there == ""
	return nil
}

// markDestination writes the marker. A new copy gets its state first: the place may be a promoted store
// whose disk is not mounted, and its brokers would take a marker alone for the sign that it is back.
func (c *Copier) markDestination(ctx context.Context, mark format.Marker, state *State) error {
	if state.Newest() == nil {
		c.o.Say("%s is empty, so a new copy begins. If it should have one, see that its disk is mounted", c.o.To)

		if err := WriteJSON(ctx, c.o.To, StateKey(c.cluster), &State{V: stateVersion}); err != nil {
			return err
		}
	}
	return marker.Write(ctx, c.o.To, mark)
}

// resume makes a state agree with the checkpoints that the copy has.
func (c *Copier) resume(ctx context.Context, state *State) error {
	numbers, err := c.copiedCheckpoints(ctx, 0)
	if err != nil {
		return err
	}
	if len(numbers) == 0 {
		if err := c.checkHasNoCheckpoint(ctx, state); err != nil {
			return err
		}
		*state = State{}
		return nil
	}

	newest := numbers[len(numbers)-1]
	cut, err := archive.ReadCut(ctx, c.o.To, c.cluster, newest)
	if lost(err) {
		return fmt.Errorf("the destination %s: its newest checkpoint is damaged, which `thermocline store copy --verify` copies again: %w", c.o.To, err)
	}
	if err != nil {
		return fmt.Errorf("the destination %s: %w", c.o.To, err)
	}
	point := state.pointOf(cut)
	if point == nil {
		return c.foreign(newest)
	}

	// A cluster that runs on the copy may have taken a number that was announced.
	if point == state.Coming {
		body, err := format.AppendCut(nil, cut)
		if err != nil {
			return err
		}
		if sum, ok := state.Announced[newest]; !ok || sum != checksumOf(body) {
			return c.foreign(newest)
		}
		if newest < point.Checkpoint {
			return c.takeBack(ctx, state, numbers)
		}
	}

	resumed := *point
	resumed.Checkpoint, resumed.CheckpointAt = newest, time.UnixMilli(cut.UnixMilli).UTC()
	earlier := slices.DeleteFunc(state.Points, func(p Point) bool { return p.Checkpoint >= newest })
	if point == state.Coming && state.Continues {
		earlier = earlier[:max(len(earlier)-1, 0)]
	}
	*state = State{Points: append(earlier, resumed)}
	return nil
}

// checkHasNoCheckpoint confirms an empty listing. A copier that began anew would announce the copy's checkpoints
// as its own: no restore would take them, and the next copier would delete them.
func (c *Copier) checkHasNoCheckpoint(ctx context.Context, state *State) error {
	if state.Newest() == nil {
		return nil
	}
	key := format.CutKey(c.cluster, state.Newest().Checkpoint)

	found, err := isWhole(ctx, c.o.To, key)
	if found {
		err = fmt.Errorf("its listing has left out %s, so nothing is written there: %w", key, object.ErrUnavailable)
	}
	if err != nil {
		return fmt.Errorf("the destination %s: %w", c.o.To, err)
	}
	return nil
}

// takeBack deletes the checkpoints of a round that was cut off before its last one, and resumes without them.
func (c *Copier) takeBack(ctx context.Context, state *State, numbers []uint64) error {
	var keys []string
	for _, number := range numbers {
		if _, announced := state.Announced[number]; announced {
			keys = append(keys, format.CutKey(c.cluster, number))
		}
	}
	if err := remove(ctx, c.o.To, keys); err != nil {
		return fmt.Errorf("the destination %s: %w", c.o.To, err)
	}

	state.Coming = nil
	return c.resume(ctx, state)
}

// copiedCheckpoints lists the numbers of the copy's checkpoints from one on.
func (c *Copier) copiedCheckpoints(ctx context.Context, from uint64) (numbers []uint64, err error) {
	// A listing that begins at the copier's own checkpoint proves itself by that one, and precedes most writes.
	store := c.o.To
	if from > 0 {
		store = c.given.To
	}

	err = store.List(ctx, format.CutPrefix(c.cluster), c.before(from), func(i object.Info) bool {
		if n, err := format.ParseCutKey(c.cluster, i.Key); err == nil && n >= from {
			numbers = append(numbers, n)
		}
		return true
	})
	if err != nil {
		return nil, fmt.Errorf("the destination %s: %w", c.o.To, err)
	}
	return numbers, nil
}

// before is the key after which a listing begins with the checkpoint of a number.
func (c *Copier) before(number uint64) string {
	if number == 0 {
		return ""
	}
	return format.CutKey(c.cluster, number-1)
}

func (c *Copier) foreign(number uint64) error {
	return fmt.Errorf("the destination %s has checkpoint %d, which `store copy` has not written: a cluster runs on it or was restored in it, or another tool has filled it. "+
		"Copy to an empty bucket, prefix or directory: %w", c.o.To, number, ErrRefused)
}

// checkFence fails once the copy is promoted.
func (c *Copier) checkFence(ctx context.Context) error {
	if c.o.Promoting {
		return nil
	}

	promoted, err := Promoted(ctx, c.o.To, c.cluster)
	if err != nil {
		return fmt.Errorf("the destination %s: %w", c.o.To, err)
	}
	if promoted {
		return fmt.Errorf("the destination %s has %s, so it is the store of cluster %s now, or about to be. "+
			"Do not start this copier again, unless that promotion fails or is cancelled: %w",
			c.o.To, PromotedKey(c.cluster), c.cluster, ErrPromoted)
	}
	return nil
}
