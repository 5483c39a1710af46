package storecopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"thermocline/ingest/archive"
	"thermocline/ingest/upkeep/tables"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

const (
	// sweepEvery is the longest pause between two sweeps. A short Options.Keep is swept sweepsPerKeep times.
	sweepEvery    = 15 * time.Minute
	sweepsPerKeep = 4
	// exactFor is how long all checkpoints stay. A restore judges transactions by those of the last hour.
	exactFor = archive.ExactInCopy
	// jumpLeast is the smallest step that counts as a jump of the source's clock. It is above a running cluster's pauses between checkpoints.
	jumpLeast = 30 * time.Minute
	// sweepFor is the time after which a round of Follow sweeps no further shard or table.
	sweepFor = 2 * time.Second
)

// sweeper is what one sweep leaves to the next.
type sweeper struct {
	thinning archive.Thinning
	last     time.Time
	// heads are the copy's checkpoints without their rows, by number.
	heads map[uint64]*format.Cut
	// snapshots are those that the checkpoints named when the last sweep began.
	snapshots map[format.Name]bool
	// left are the shards that the sweep has not come to.
	left []uint32
	// tables are the prefixes of those that it has not come to.
	tables []string
	// failed tells that no sweep has ended well since one has failed, and incomplete that the current one has failed.
	failed, incomplete bool
}

// underWay tells that a sweep has work left for the next round.
func (s *sweeper) underWay() bool { return len(s.left)+len(s.tables) > 0 }

// errNotSwept means that a round has copied all, and has failed afterwards.
var errNotSwept = errors.New("the copy is up to date, but keeps what is older than --keep, erased records too")

// sweep deletes the checkpoints whose time is over, and then what only they refer to. It is called
// after a commit, when the copy has nothing that waits for its checkpoint.
func (c *Copier) sweep(ctx context.Context, newCheckpoint bool) error {
	began := time.Now()
	due := newCheckpoint && began.Sub(c.sweeper.last) >= min(sweepEvery, c.o.Keep/sweepsPerKeep)
	if !due && !c.sweeper.underWay() {
		return nil
	}

	if !c.sweeper.underWay() {
		c.sweeper.incomplete = false
	}
	if err := c.sweepOn(ctx, began); err != nil {
		c.sweeper.failed, c.sweeper.incomplete = true, true
		return err
	}

	if !c.sweeper.underWay() {
		c.sweeper.failed = c.sweeper.incomplete
	}
	return nil
}

// sweepAndRecord sweeps, and records in the state whether that fails. Brokers and the drill cannot read the copier's log.
func (c *Copier) sweepAndRecord(ctx context.Context, newCheckpoint bool) error {
	recorded := !c.state.Newest().UnsweptSince.IsZero()
	c.sweeper.failed = c.sweeper.failed || recorded

	// Whoever runs the command again after a failure takes its success for a repair.
	isRetry := recorded && c.sweeper.last.IsZero()

	swept := c.sweep(ctx, newCheckpoint || isRetry)
	if c.sweeper.failed == recorded || errors.Is(swept, ErrRefused) {
		return swept
	}

	c.state.Newest().UnsweptSince = time.Time{}
	if c.sweeper.failed {
		c.state.Newest().UnsweptSince = time.Now().UTC()
	}

	err := c.guard(ctx)
	if err == nil {
		err = c.publish(ctx, c.state)
	}
	return cmp.Or(swept, err)
}

// sweepOn begins a sweep, or goes on with the tables and shards that the last round has left.
func (c *Copier) sweepOn(ctx context.Context, began time.Time) error {
	kept, err := c.readHeads(ctx)
	if err != nil {
		return fmt.Errorf("the destination %s: %w", c.o.To, err)
	}
	if !c.sweeper.underWay() {
		c.sweeper.last = began
		if kept, err = c.expire(ctx, kept); err != nil {
			return err
		}
		c.sweeper.plan(kept, c.state.Newest())

		if c.sweeper.tables, err = (tables.Bucket{Store: c.o.To, Cluster: c.cluster}).Prefixes(ctx); err != nil {
			return fmt.Errorf("the destination %s: %w", c.o.To, err)
		}
	}

	// The next rounds take the rest, so that new records do not wait.
	pauses := func() bool { return c.following && time.Since(began) >= sweepFor }

	if err := c.sweepTables(ctx, kept, pauses); err != nil {
		c.sweeper.tables = nil
		return fmt.Errorf("deleting what has expired of the tables in the destination: %w", err)
	}

	// One shard at a time, so that only its names are in memory.
	for len(c.sweeper.left) > 0 {
		id := c.sweeper.left[0]
		c.sweeper.left = c.sweeper.left[1:]
		if err := c.sweepShard(ctx, id, kept); err != nil {
			c.sweeper.snapshots = nil
			return fmt.Errorf("deleting what has expired of shard %d in the destination: %w", id, err)
		}

		if pauses() {
			break
		}
	}
	return nil
}

// makeRoom sweeps a full copy, in which no round would commit. It also takes what the failed round has brought for
// its checkpoint. It returns the error to report.
func makeRoom(ctx context.Context, c *Copier, full error) error {
	err := c.open(ctx)
	if err == nil && c.state.Newest() != nil {
		err = c.sweep(ctx, true)
	}
	if err != nil {
		return errors.Join(full, err)
	}
	return fmt.Errorf("%w. What is older than --keep is deleted there. If the next round fails too, lower --keep, or give the copy more room", full)
}

// plan has all shards swept, unless the kept checkpoints name the same snapshots as at the last sweep.
func (s *sweeper) plan(kept []*format.Cut, point *Point) {
	snapshots := map[format.Name]bool{}
	for _, cut := range kept {
		for _, named := range cut.Snapshots {
			snapshots[named.Object] = true
		}
	}

	if !maps.Equal(snapshots, s.snapshots) {
		s.snapshots, s.left = snapshots, slices.Sorted(maps.Keys(point.Shards))
	}
}

// readHeads returns the copy's checkpoints, the oldest first.
func (c *Copier) readHeads(ctx context.Context) (cuts []*format.Cut, err error) {
	// A checkpoint that a listing leaves out would lose its snapshots, and thinning leaves no sequence to check.
	var numbers []uint64
	for range 2 {
		listed, err := c.copiedCheckpoints(ctx, 0)
		if err != nil {
			return nil, err
		}
		numbers = append(numbers, listed...)
	}
	slices.Sort(numbers)
	numbers = slices.Compact(numbers)

	if newest := c.state.Newest().Checkpoint; !slices.Contains(numbers, newest) {
		return nil, fmt.Errorf("its listing has left out checkpoint %d, so nothing expires: %w", newest, object.ErrUnavailable)
	}

	heads := map[uint64]*format.Cut{}
	for _, number := range numbers {
		head := c.sweeper.heads[number]
		if head == nil {
			if head, err = archive.ReadHead(ctx, c.o.To, c.cluster, number); err != nil {
				return nil, fmt.Errorf("nothing expires while a checkpoint cannot be read; delete it if it is damaged: %w", err)
			}
		}
		heads[number] = head
		cuts = append(cuts, head)
	}

	c.sweeper.heads = heads
	return cuts, nil
}

// expire deletes the checkpoints that were replaced more than Keep before the newest, and thins out
// the older ones as a cluster does. It returns the rest.
func (c *Copier) expire(ctx context.Context, cuts []*format.Cut) (kept []*format.Cut, err error) {
	times, besideJump, err := c.checkpointTimes(ctx, cuts)
	if err != nil {
		return nil, fmt.Errorf("the destination %s: %w", c.o.To, err)
	}

	written := make([]int64, len(cuts))
	for i, cut := range cuts {
		written[i] = cut.UnixMilli
	}
	over := archive.ExpiredByAge(times, written, c.o.Keep, exactFor)

	var keys []string
	for i, cut := range cuts {
		// The last checkpoint before a hole is the only way to the segments that followed it.
		endsPoint := slices.ContainsFunc(c.state.Points, func(p Point) bool { return p.Checkpoint == cut.Number })
		thinned := len(kept) > 0

		goes := slices.Contains(over, i)
		if goes && thinned {
			goes = !endsPoint && !besideJump[i] && !c.sweeper.thinning.Spares(ctx, c.o.To, c.cluster, kept[len(kept)-1].Number, cut.Number, cuts[i+1].Number)
		}

		if goes {
			keys = append(keys, format.CutKey(c.cluster, cut.Number))
		} else {
			kept = append(kept, cut)
		}
	}

	for batch := range slices.Chunk(keys, object.BatchKeysMax) {
		if err := c.removeOwn(ctx, batch); err != nil {
			return nil, err
		}
	}

	c.sweeper.thinning.Forget(kept[0].Number)

	// The next round writes the shorter list.
	c.state.Points = slices.DeleteFunc(c.state.Points, func(p Point) bool { return p.Checkpoint < kept[0].Number })
	return kept, nil
}

// checkpointTimes returns the times from which the checkpoints' ages count, in Unix ms. A source whose clock runs
// ahead, or jumps forward, must not expire everything. Only the two checkpoints beside a jump tell of it.
func (c *Copier) checkpointTimes(ctx context.Context, cuts []*format.Cut) (times []int64, besideJump map[int]bool, _ error) {
	now := time.Now().UnixMilli()
	times, besideJump = make([]int64, len(cuts)), map[int]bool{}

	jumped, next := int64(0), now
	for i, cut := range slices.Backward(cuts) {
		// One from the future is no younger than the next.
		if at := cut.UnixMilli + jumped; at <= now {
			next = at
		}
		times[i] = next
		if i == 0 {
			break
		}

		jump, err := c.jumpBetween(ctx, cuts[i-1], cut)
		if err != nil {
			return nil, nil, err
		}
		if jump > 0 {
			jumped += jump
			besideJump[i-1], besideJump[i] = true, true
		}

		// A clock that has jumped to a wrong time must not take the earlier ones along.
		jumped = min(jumped, max(times[i]-cuts[i-1].UnixMilli, 0))
	}
	return times, besideJump, nil
}

// jumpBetween returns by how many ms the source's clock has jumped forward from one checkpoint to the next, or 0.
// If the cluster was only down, they have also arrived in the copy that far apart.
func (c *Copier) jumpBetween(ctx context.Context, earlier, later *format.Cut) (int64, error) {
	written := later.UnixMilli - earlier.UnixMilli
	if written < jumpLeast.Milliseconds() || later.Number != earlier.Number+1 || later.Owner != earlier.Owner {
		return 0, nil
	}

	first, err := c.o.To.Head(ctx, format.CutKey(c.cluster, earlier.Number))
	if err != nil {
		return 0, err
	}
	second, err := c.o.To.Head(ctx, format.CutKey(c.cluster, later.Number))
	if err != nil {
		return 0, err
	}

	if jump := written - max(second.ModifiedUnixMilli-first.ModifiedUnixMilli, 0); jump >= jumpLeast.Milliseconds() {
		return jump, nil
	}
	return 0, nil
}

// sweepShard deletes a shard's objects that no kept checkpoint needs.
func (c *Copier) sweepShard(ctx context.Context, id uint32, kept []*format.Cut) error {
	needed := &names{}
	walked := map[string]bool{}

	// Restores follow the segments as they were uploaded, from the oldest checkpoint on.
	var floor uint64
	for i, cut := range kept {
		s, ok := cut.Snapshot(id)
		if !ok || walked[s.Object.Key()] {
			continue
		}
		walked[s.Object.Key()] = true

		m, err := archive.LoadManifest(ctx, c.o.To, c.cluster, s.Object)
		if err != nil {
			return err
		}
		if i == 0 {
			floor = m.TieredIndex
		}

		needed.add(s.Object)
		if err := c.markManifest(ctx, m, needed, walked); err != nil {
			return err
		}
	}
	needed.sort()

	// Runs go before their segments: a run that is in the copy stands for all that it leads to.
	for _, kind := range []format.Kind{format.KindSnapshot, format.KindRun, format.KindFence, format.KindSegment} {
		unneeded := func(n format.Name) bool { return !needed.has(n) && (kind != format.KindSegment || n.Number <= floor) }
		if err := c.sweepFolder(ctx, fmt.Sprintf("%s%d/", format.Prefix(c.cluster, kind), id), unneeded); err != nil {
			return err
		}
	}
	return nil
}

func (c *Copier) markManifest(ctx context.Context, m *format.Manifest, needed *names, walked map[string]bool) error {
	lost, err := tiering.EachReference(ctx, c.o.To, c.cluster, m, func(r tiering.Reference) error {
		if r.Leads != nil && walked[r.Leads.Key] {
			return tiering.SkipRun
		}
		if r.Leads != nil {
			walked[r.Leads.Key] = true
		}

		needed.add(r.Name)
		return nil
	})

	if err == nil && lost {
		return errors.New("a part of the directory is missing or damaged, which `thermocline store copy --verify` copies again")
	}
	return err
}

func (c *Copier) sweepFolder(ctx context.Context, prefix string, unneeded func(format.Name) bool) error {
	var keys []string
	for info, err := range listing(ctx, c.o.To, prefix) {
		if err != nil {
			return err
		}

		name, err := format.ParseName(strings.TrimPrefix(info.Key, c.cluster+"/"))
		if err == nil && unneeded(name) {
			keys = append(keys, info.Key)
		}

		if len(keys) == object.BatchKeysMax {
			if err := c.removeOwn(ctx, keys); err != nil {
				return err
			}
			keys = nil
		}
	}
	return c.removeOwn(ctx, keys)
}

// names is a set of objects at 8 bytes each. It keeps only the random part of a name, so in the worst
// case an object stays too long.
type names struct{ random []uint64 }

func (s *names) add(n format.Name) { s.random = append(s.random, n.Random) }

func (s *names) sort() { slices.Sort(s.random) }

func (s *names) has(n format.Name) bool {
	_, found := slices.BinarySearch(s.random, n.Random)
	return found
}
