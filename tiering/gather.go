package tiering

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"time"

	"thermocline/tiering/format"
)

const (
	// gatherLevel is the first at which data is moved: 64 segments at once. One level
	// earlier it would be written once more, for a page's worth of each partition.
	gatherLevel = 2
	// gatherShare: a run is worth it when one in so many of its bytes is scattered.
	gatherShare = 4
	// gatherBehind runs of a level may wait to be gathered; then they are merged all the
	// same, so that the directory stays short whatever the store can do.
	gatherBehind = 4 * fanIn
	// lookEvery is how often it is seen what has died. A run is looked into when that is
	// more than one page in lookShare since the last time.
	lookEvery = time.Hour
	lookShare = 64
	// looseFirst and looseEvery are when the segments of a quiet shard are brought into a run.
	looseFirst = 2 * time.Hour
	looseEvery = 12 * time.Hour
	// readAttempts bounds the GETs of one range, damagedAttempts those that brought
	// something wrong.
	readAttempts, damagedAttempts = 10, 3
)

// gatherer moves data, beside the directory's builder, which commits for it: so that
// a partition's lies together, and what is dead leaves the store.
type gatherer struct {
	*runBuilder // its means to read and upload; it builds nothing
	dir         *runBuilder

	wake    chan struct{}
	tasks   chan *task
	settles chan chan bool
	// stays are the objects that could not be read.
	stays map[string]bool
	// dead is of how many pages of each run something had died when it was looked at.
	dead                map[string]int
	nextLook, nextLoose time.Time
	// whole are the runs whose segments held nothing but what the run leads to, when it was last purged.
	whole *marks
	young youngRuns
}

// task is what somebody waits for.
type task struct {
	ctx  context.Context // of who waits
	do   func(context.Context) error
	done chan error
}

func newGatherer(o *Options, dir *runBuilder, spent *names, count *counters) *gatherer {
	g := &gatherer{runBuilder: newRunBuilder(o, spent, count), dir: dir, wake: make(chan struct{}, 1), tasks: make(chan *task), settles: make(chan chan bool),
		stays: map[string]bool{}, dead: map[string]int{}, whole: &marks{keys: map[string]bool{}}}
	if o.PaceFactor >= 0 {
		g.up.pace = &o.Memory.gathering
	}
	now := o.Now()
	g.nextLook, g.nextLoose = now.Add(lookEvery), now.Add(looseFirst)
	return g
}

// run gathers what is worth it until ctx ends.
func (g *gatherer) run(ctx context.Context) {
	every := lookEvery / 4
	if g.o.GatherDelay > 0 {
		every = min(every, g.o.GatherDelay)
	}
	tick := time.NewTicker(every)
	defer tick.Stop()
	did := false
	var settled chan bool
	for errs := 0; ctx.Err() == nil; {
		more, err := g.step(ctx)
		if errors.Is(err, errChanged) {
			continue
		}
		if err != nil && ctx.Err() == nil {
			g.up.failed("gathering", err, errs)
			g.up.wait(ctx, errs)
			errs++
			continue
		}
		errs = 0
		g.up.failing.Store(nil)
		if more {
			did = true
			continue
		}
		if settled != nil {
			settled <- did
			settled, did = nil, false
		}
		select {
		case <-ctx.Done():
		case <-g.wake:
		case <-tick.C:
		case t := <-g.tasks:
			asked, cancel := context.WithCancelCause(ctx)
			stop := context.AfterFunc(t.ctx, func() { cancel(context.Cause(t.ctx)) })
			t.done <- t.do(asked)
			stop()
			cancel(nil)
		case settled = <-g.settles: // The reply follows another step, since a run may have come after the last one.
		}
	}
}

// look tells that a run has been committed.
func (g *gatherer) look() {
	select {
	case g.wake <- struct{}{}:
	default: // it will look anyway
	}
}

// step does what is most worth it; false: nothing is.
func (g *gatherer) step(ctx context.Context) (bool, error) {
	m := g.o.Source.Manifest()
	now := g.o.Now()
	old := g.young.leaveOut(m.Runs, now, g.o.GatherDelay)
	for i := range old {
		if r := &old[i]; g.dir.wantsGathering(r) && !g.dir.gathered.has(r.Key) {
			_, err := g.gather(ctx, r, false, nil)
			return true, err
		}
	}
	if now.Before(g.nextLook) {
		return false, nil
	}
	if !now.Before(g.nextLoose) && g.o.GatherBytes > 0 {
		if err := g.takeLoose(ctx); err != nil {
			return false, err
		}
		g.nextLoose = now.Add(looseEvery)
	}
	if err := g.lookForDead(ctx, g.o.GatherDelay); err != nil {
		return false, err
	}
	g.nextLook = now.Add(lookEvery)
	return false, nil
}

// wantsGathering tells that a run's data is worth to be moved, by its row.
func (b *runBuilder) wantsGathering(r *format.RunRow) bool {
	return b.o.GatherBytes > 0 && r.Level >= gatherLevel && r.Last <= format.PlacesMax && r.Scattered*gatherShare > r.Bytes
}

// lookForDead finds the runs that something has died of since the last time: fences
// tell where each partition begins in each page. Runs of which nothing is left cost no
// look at their pages. What lives in runs younger than the delay is left for the next time.
func (g *gatherer) lookForDead(ctx context.Context, delay time.Duration) error {
	m := g.o.Source.Manifest()
	current, err := g.currentFences(ctx, m)
	if err != nil {
		return err
	}
	defer current.close()
	in, err := pagesOf(m.Runs, fencesOf(current, nil, false))
	if err != nil {
		return err
	}
	dead, alive := map[format.SegmentID]int{}, map[format.SegmentID]int{}
	live := living{in: in, later: func() (format.Fence, error) { return format.Fence{}, io.EOF }, shard: g.o.Source,
		left: func(e *entry) { dead[e.Segment]++ }}
	for {
		e, err := live.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		alive[e.Segment]++
	}
	old := g.young.leaveOut(m.Runs, g.o.Now(), delay)
	known := g.dead
	g.dead = map[string]int{}
	g.dir.gathered.keep(m.Runs)
	for i := range m.Runs {
		r := &m.Runs[i]
		id := format.SegmentID(r.ID)
		g.dead[r.Key] = known[r.Key]
		if dead[id] == 0 || dead[id]-known[r.Key] <= (dead[id]+alive[id])/lookShare {
			continue
		}
		if alive[id] > 0 && !slices.ContainsFunc(old, func(o format.RunRow) bool { return o.ID == r.ID }) {
			continue
		}
		g.dead[r.Key] = dead[id]
		if alive[id] == 0 {
			err = g.swap(ctx, job{level: r.Level, runs: []format.RunRow{*r}, drops: func(*entry) bool { return true }})
		} else {
			err = g.gatherAll(ctx, r, false)
		}
		if err != nil && !errors.Is(err, errLost) {
			return err
		}
	}
	return nil
}

// gatherAll gathers until nothing is left that is worth it.
func (g *gatherer) gatherAll(ctx context.Context, run *format.RunRow, purge bool) error {
	for {
		more, err := g.gather(ctx, run, purge, nil)
		if errors.Is(err, errInner) {
			if purge {
				g.o.Logger.Warn("a part of the directory is too large to be rewritten, or has lost an object: removed records in its segments are not erased",
					"shard", g.o.Shard, "object", run.Key)
			}
			return nil
		}
		if err != nil || !more {
			return err
		}
		m := g.o.Source.Manifest()
		i := slices.IndexFunc(m.Runs, func(r format.RunRow) bool { return r.First == run.First && r.Last == run.Last })
		if i < 0 {
			return errChanged
		}
		run = &m.Runs[i]
	}
}

// gather moves what is worth it out of one run's segments into new ones, and has the
// run written anew. With parts it does so with everything of those partitions. It tells
// whether there is more to move.
func (g *gatherer) gather(ctx context.Context, run *format.RunRow, purge bool, parts map[format.PartitionRef]*Cleaning) (more bool, err error) {
	if err := g.o.Memory.gather(ctx); err != nil {
		return false, err
	}
	defer g.o.Memory.gathered()
	if parts == nil {
		defer g.release()
		if err := g.hold(ctx, run.ID); err != nil {
			return false, err
		}
	}
	m := g.o.Source.Manifest()
	if r, ok := m.Run(run.ID); !ok || r.Key != run.Key {
		return false, errChanged
	}
	current, err := g.currentFences(ctx, m)
	if err != nil {
		return false, err
	}
	defer current.close()
	s, err := g.survey(ctx, run, current)
	if errors.Is(err, errInner) {
		return g.dissolve(ctx, run)
	}
	if errors.Is(err, errLost) || err != nil && !final(err) && g.doubt(ctx, run.Key) {
		g.dir.gathered.add(run.Key) // nobody can tell what it leads to: the others go on
		return false, g.blockByRun(run, current, parts, err)
	}
	if err != nil {
		return false, err
	}
	defer s.close()
	some, err := g.choose(ctx, s, purge, parts)
	if err == nil && some && parts != nil {
		err = s.markEdges(fencesOf(current, nil, false))
	}
	if err != nil {
		return false, err
	}
	if !some {
		if parts == nil && !purge {
			g.dir.gathered.add(run.Key)
		}
		if !s.dead {
			return false, nil
		}
		return false, g.swap(ctx, job{level: run.Level, runs: []format.RunRow{*run}, drops: s.drops})
	}
	return g.move(ctx, s, parts)
}

// choose marks what of a run is to be moved, and tells whether anything is.
func (g *gatherer) choose(ctx context.Context, s *survey, purge bool, parts map[format.PartitionRef]*Cleaning) (some bool, err error) {
	if g.o.GatherBytes > 0 && parts == nil {
		if purge {
			if err := g.findErased(ctx, s); err != nil {
				return false, err
			}
		}
		return s.choose(g.o, purge, func(x *sourceSegment) (int64, error) { return g.dataLen(ctx, x) })
	}
	for _, ref := range slices.Sorted(maps.Keys(parts)) { // the order of the run's pages
		c, h := parts[ref], s.of(ref)
		if err := c.notePassed(s, h); err != nil {
			return false, err
		}
		if h == nil || h.from >= c.UpTo || c.Blocked != nil {
			continue
		}
		if err := g.askAgain(ctx, s, h, c); err != nil {
			return false, err
		}
		if c.Blocked == nil {
			h.clean, c.freed, some = c, 0, true
		}
	}
	return some, nil
}

// dissolve has a run written anew out of those that an inner one stands above. It fails
// if they are too much for one: then only whole runs below it can go.
func (g *gatherer) dissolve(ctx context.Context, run *format.RunRow) (more bool, err error) {
	if err := g.swap(ctx, job{level: run.Level, runs: []format.RunRow{*run}, drops: func(*entry) bool { return true }}); err != nil {
		return false, err
	}
	m := g.o.Source.Manifest()
	i := slices.IndexFunc(m.Runs, func(r format.RunRow) bool { return r.First == run.First })
	if i < 0 {
		return false, errChanged
	}
	inner, err := g.isInner(ctx, &m.Runs[i])
	if err == nil && inner {
		err = errInner
	}
	return err == nil, err
}

// hold keeps a run from being merged; a merge that has begun is through when it returns.
func (g *gatherer) hold(ctx context.Context, run uint32) error {
	g.dir.held.Store(run)
	return g.swap(ctx, job{})
}

func (g *gatherer) release() {
	g.dir.held.Store(0)
	g.dir.look()
}

// move copies what has been chosen, and commits it.
func (g *gatherer) move(ctx context.Context, s *survey, parts map[format.PartitionRef]*Cleaning) (more bool, err error) {
	mv := moving{g: g, s: s, most: moveMost}
	if parts != nil {
		mv.most = math.MaxInt64 // filters get each batch once
	}
	defer mv.drop()
	err = mv.run(ctx)
	if err == nil {
		slices.SortFunc(mv.entries, func(a, b entry) int { return a.compare(&b) })
		slices.SortFunc(mv.rows, func(a, b format.SegmentRow) int { return a.ID.Compare(b.ID) })
		err = g.swap(ctx, job{level: s.run.Level, runs: []format.RunRow{s.run}, drops: s.drops, moved: &mv})
	}
	if err == nil {
		g.count.gathered.Add(mv.moved)
		for _, c := range parts {
			c.Freed, c.freed = c.Freed+c.freed, 0
		}
		return s.cut, nil
	}
	if !errors.Is(err, ErrNotLeader) && ctx.Err() == nil { // else its fate is not known
		g.giveUp(mv.names)
	}
	// What cannot be read stays where it is: nothing is lost by that, and it may come back.
	if source := (*sourceError)(nil); errors.As(err, &source) && final(err) {
		key := s.sources[source.segment].ref.Name.Key()
		lost := errors.Is(g.lost.judge(key, err), errLost)
		if parts != nil && !lost {
			return false, err // a filter's work is whole only if it has seen everything
		}
		g.stays[key] = true
		g.o.Logger.Warn("tiering: reading a segment failed: its data is not merged", "shard", g.o.Shard, "object", key, "error", err)
		if parts == nil {
			return true, nil
		}
	}
	return false, err
}

// swap has the directory's builder write one run anew.
func (g *gatherer) swap(ctx context.Context, j job) error {
	w := &swap{job: j, done: make(chan error, 1)}
	select {
	case g.dir.swaps <- w:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	select {
	case err := <-w.done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// swap is a job of the gatherer's.
type swap struct {
	job
	done chan error
}

// errChanged: a run is not what it was when the work with it began.
var errChanged = errors.New("tiering: the run has been replaced meanwhile")

// carryOut builds the run of a swap, unless another has taken the place of the old one.
func (b *runBuilder) carryOut(ctx context.Context, w *swap) {
	m := b.o.Source.Manifest()
	if w.runs == nil && w.segments == nil {
		w.done <- nil
		return
	}
	if len(w.runs) > 0 {
		old := &w.runs[0]
		if r, ok := m.Run(old.ID); !ok || r.Key != old.Key {
			w.done <- fmt.Errorf("run %d: %w", old.ID, errChanged)
			return
		}
	} else if loose := m.LevelZero(); len(loose) == 0 || loose[0].ID != w.segments[0].ID {
		w.done <- nil // they are in one by now
		return
	}
	err := b.build(ctx, m, w.job)
	if err == nil {
		b.count.runs.Add(1)
	}
	w.done <- err
}

// takeLoose brings the segments that are in no run now into some.
func (g *gatherer) takeLoose(ctx context.Context) error {
	loose := g.o.Source.Manifest().LevelZero()
	if len(loose) == 0 {
		return nil
	}
	last := loose[len(loose)-1].ID
	for len(loose) > 0 && loose[0].ID <= last {
		if err := g.swap(ctx, job{level: 1, segments: loose[:min(len(loose), fanIn)]}); err != nil {
			return err
		}
		loose = g.o.Source.Manifest().LevelZero()
	}
	return nil
}

// dataLen asks a segment how much data it has.
func (g *gatherer) dataLen(ctx context.Context, x *sourceSegment) (int64, error) {
	n, err := g.readDataLen(ctx, x)
	if final(err) {
		g.stays[x.ref.Name.Key()], x.stays = true, true
		return 0, nil
	}
	return n, err
}

func (g *gatherer) readDataLen(ctx context.Context, x *sourceSegment) (n int64, err error) {
	p := make([]byte, format.FooterFixedLen)
	err = g.readData(ctx, x.ref.Name.Key(), x.ref.Size-int64(len(p)), p, func(p []byte) (err error) { n, err = format.DataLen(p); return err })
	return n, err
}

// readData fills p from an object, at the pace of gathering, until check is content.
func (g *gatherer) readData(ctx context.Context, key string, at int64, p []byte, check func([]byte) error) error {
	for attempt, wrong := 0, 0; ; attempt++ {
		if err := g.up.pace.wait(ctx, g.o.Now(), len(p)); err != nil {
			return err
		}
		err := readFull(ctx, g.up.store, format.ObjectKey(g.o.Cluster, key), at, p)
		if err == nil {
			err = check(p)
		}
		if err == nil {
			return nil
		}
		if final(err) {
			wrong++
		}
		if wrong == damagedAttempts || attempt+1 == readAttempts || !g.up.wait(ctx, attempt) {
			return fmt.Errorf("tiering: %s, %d bytes at %d: %w", key, len(p), at, err)
		}
	}
}
