package storecopy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"thermocline/ingest/archive"
	"thermocline/ingest/insync/witness"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal/shard"
	"thermocline/wal/sleep"
)

const (
	// idleIntervals is how many intervals lie between two rounds while the cluster is idle. By default
	// that is less than a record waits for its upload, so the first one after a pause is not late.
	idleIntervals = 4
	// idleRoundEvery is how often an idle cluster is asked for checkpoints while its progress objects stay the same.
	idleRoundEvery = time.Minute
	// busyFor is how long a cluster counts as busy after a change: until a checkpoint has that.
	busyFor = 3 * time.Minute
	// sayAgain is the pause before a lasting failure is reported again.
	sayAgain = 10 * time.Minute
)

// Follow runs rounds until ctx ends, or one fails with ErrRefused. It reports other failures to
// Options.Say, and tries again. done, if set, is called after each round that has succeeded.
func (c *Copier) Follow(ctx context.Context, done func(Point)) error {
	// Waiting does not help against this, and a service that waits looks well.
	if dir, ok := object.As[interface{ CheckWritable() error }](c.o.To); ok {
		if err := dir.CheckWritable(); err != nil {
			return err
		}
	}

	c.following = true
	defer func() { c.following = false }()

	var activity activity
	var failing bool
	var said, saidUnswept time.Time

	for {
		began := time.Now()
		busy := c.state == nil || activity.busy(ctx, c)
		if !busy && !activity.stirred && !c.sweeper.underWay() && began.Sub(activity.copied) < idleRoundEvery {
			if !sleep.For(ctx, idleIntervals*c.o.Interval) {
				return ctx.Err()
			}
			continue
		}

		activity.copied, c.live = began, activity.stirred
		before := c.state
		news, err := c.round(ctx, busy)
		activity.stirred, c.live = false, false
		if err == nil && c.state == before {
			// Only a round that writes looks for a promotion, and a lost source gives it nothing to write.
			err = c.checkFence(ctx)
		}
		if err == nil {
			err = c.checkNotMoved(ctx)
		}
		if news {
			activity.changed = began
		}

		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, ErrRefused):
			return err
		case errors.Is(err, errNotSwept):
			// Most rounds do not sweep, so their success is no recovery.
			if time.Since(saidUnswept) >= sayAgain {
				saidUnswept = time.Now()
				c.o.Say("WARNING: %v", err)
			}
		case err != nil && (!failing || time.Since(said) >= sayAgain):
			failing, said = true, time.Now()
			c.o.Say("copying failed; will retry: %v", err)
		case err == nil && failing:
			failing = false
			c.o.Say("copying has recovered")
		}
		if !saidUnswept.IsZero() && !c.sweeper.failed {
			saidUnswept = time.Time{}
			c.o.Say("deleting in the copy has recovered")
		}
		if err == nil && done != nil {
			done(*c.state.Newest())
		}

		pause := c.o.Interval
		if !busy && !c.sweeper.underWay() {
			pause *= idleIntervals
		}
		if !sleep.For(ctx, pause) {
			return ctx.Err()
		}
	}
}

// checkNotMoved asks why a source has written no checkpoint for long. If `store move` has taken the cluster
// elsewhere, or a second site has replaced it, nothing new will ever come.
func (c *Copier) checkNotMoved(ctx context.Context) error {
	if time.Since(c.state.Newest().CheckpointAt) < 2*archive.Alive {
		return nil
	}
	return checkSourceLives(ctx, c, c.state.Newest())
}

func sourceMoved(err error) error {
	return fmt.Errorf("the source %w. Give the new URL as --from: %w", err, ErrRefused)
}

// activity tells a busy cluster from an idle one by the brokers' progress objects, which costs one
// request where a look for new segments costs one for each shard.
type activity struct {
	listed    []object.Info
	positions map[uint32][]shard.Position
	// changed is when a shard was last seen to change, and copied when the last round began.
	changed, copied time.Time
	// stirred tells that brokers have written the objects since the look before.
	stirred bool
}

// busy tells whether a shard has changed lately, or that cannot be known.
func (a *activity) busy(ctx context.Context, c *Copier) bool {
	var listed []object.Info
	for info, err := range listing(ctx, c.given.From, format.FolderProgress.In(c.cluster)) {
		if err != nil {
			return true
		}
		listed = append(listed, info)
	}
	if len(listed) == 0 {
		return true
	}

	// The objects also change with each checkpoint of an idle cluster.
	if !slices.Equal(listed, a.listed) {
		if err := a.read(ctx, c, listed); err != nil {
			return true
		}
		a.listed, a.stirred = listed, a.listed != nil
	}
	return time.Since(a.changed) < busyFor
}

func (a *activity) read(ctx context.Context, c *Copier, listed []object.Info) error {
	var keys []string
	for _, info := range listed {
		keys = append(keys, info.Key)
	}

	stored, err := witness.ReadKeys(ctx, c.o.From, keys)
	if err != nil {
		return fmt.Errorf("the source %s: %w", c.o.From, err)
	}

	positions := map[uint32][]shard.Position{}
	for id := range c.state.Newest().Shards {
		positions[id] = stored.Shard(metadata.ShardID(id))
		if !slices.Equal(positions[id], a.positions[id]) {
			a.changed = time.Now()
		}
	}
	a.positions = positions
	return nil
}
