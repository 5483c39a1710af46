package tiering

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

const (
	// fanIn segments make a run of level 1, fanIn runs of a level one of the next.
	fanIn = 8
	// runRead is the most that is read with one GET.
	runRead = 16 * format.PageLen
	// runAttempts bounds the uploads of one run, which is then built anew when
	// its turn comes: it holds memory meanwhile.
	runAttempts = 4
	// fenceEvery is how often it is seen whether the fence object is still there.
	fenceEvery = 10 * time.Minute
)

// runBuilder keeps the directory short, on a goroutine of its own: readers do
// without a run, producers do not do without sealing.
type runBuilder struct {
	o     *Options
	up    uploader
	pace  pace
	count *counters
	lost  lostObjects
	// tried are missing runs that could not be written again at once, hopeless those
	// that cannot be although they count as lost.
	tried, hopeless map[string]bool
	// renewed are runs that were written again because fences lacked pages of them.
	renewed map[string]bool
	// wake has a token when a segment was committed; settles holds who waits until no
	// run is due, swaps what the gatherer wants to have written.
	wake    chan struct{}
	settles chan chan struct{}
	swaps   chan *swap
	built   func() // called after each commit
	// gathered are runs of which nothing more is worth to be moved; held is the id of the
	// one that is being gathered, and is not merged meanwhile (heldAll: none is).
	gathered *marks
	held     atomic.Uint32
}

const heldAll = math.MaxUint32

// marks is a set of keys that two goroutines share.
type marks struct {
	mu   sync.Mutex
	keys map[string]bool
}

func (m *marks) has(key string) bool { m.mu.Lock(); defer m.mu.Unlock(); return m.keys[key] }

func (m *marks) add(key string) { m.mu.Lock(); defer m.mu.Unlock(); m.keys[key] = true }

// keep forgets all keys but those of live runs.
func (m *marks) keep(runs []format.RunRow) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.keys, func(key string, _ bool) bool {
		return !slices.ContainsFunc(runs, func(r format.RunRow) bool { return r.Key == key })
	})
}

func newRunBuilder(o *Options, spent *names, count *counters) *runBuilder {
	b := &runBuilder{o: o, count: count, lost: newLostObjects(o), tried: map[string]bool{}, hopeless: map[string]bool{}, renewed: map[string]bool{}, wake: make(chan struct{}, 1), settles: make(chan chan struct{}), swaps: make(chan *swap), built: func() {}, gathered: &marks{keys: map[string]bool{}}}
	if o.PaceFactor < 0 {
		b.pace.factor = o.PaceFactor
	}
	b.up = newUploader(o, &b.pace, spent, count)
	return b
}

// look tells that a run may be due.
func (b *runBuilder) look() {
	select {
	case b.wake <- struct{}{}:
	default: // it will look anyway
	}
}

// run builds what is due until ctx ends.
func (b *runBuilder) run(ctx context.Context) {
	var settling []chan struct{}
	check := time.NewTicker(fenceEvery)
	defer check.Stop()
	checking := false
	for errs := 0; ctx.Err() == nil; {
		select {
		case w := <-b.swaps:
			b.carryOut(ctx, w)
		default:
		}
		m := b.o.Source.Manifest()
		j, due := b.plan(m)
		var err error
		if run := b.lostRun(m.Runs); run != nil {
			j, err = b.restore(ctx, run)
			switch due = err == nil; {
			case due || ctx.Err() != nil || errors.Is(err, object.ErrUnavailable):
			case !b.lost.has(run.Key):
				b.tried[run.Key] = true
			default:
				b.hopeless[run.Key] = true
				b.o.Logger.Warn("tiering: a directory run is missing: its segments cannot be found", "shard", b.o.Shard, "object", run.Key,
					"first segment", run.First, "last segment", run.Last, "error", err)
				continue
			}
		} else if !due && checking {
			j, due, err = b.mend(ctx, m)
			checking = due || err != nil
		} else if j.runs != nil { // once it is below another run, nobody looks after it
			if again, ok, err := b.renew(ctx, m); ok && err == nil {
				j = again
			}
		}
		if due {
			if err = b.build(ctx, m, j); err == nil {
				b.count.runs.Add(1)
				b.built()
			}
		}
		if err != nil && ctx.Err() == nil {
			b.up.failed("directory run", err, errs)
			b.up.wait(ctx, errs)
			errs++
			continue
		}
		errs = 0
		b.up.failing.Store(nil)
		if due {
			continue
		}
		for _, settled := range settling {
			close(settled)
		}
		settling = nil
		select {
		case <-ctx.Done():
		case <-b.wake:
		case w := <-b.swaps:
			b.carryOut(ctx, w)
		case <-check.C:
			checking = true
		case settled := <-b.settles:
			settling, checking = append(settling, settled), true
		}
	}
}

// job is one run to build.
type job struct {
	level    uint8
	segments []format.SegmentRow // a run of level 1, or
	runs     []format.RunRow     // of runs
	moved    *moving             // what of the one run's data is elsewhere now
	// drops tells which entries of deleted partitions leave the directory.
	drops func(*entry) bool
}

// plan chooses the next run, if it is time for one.
func (b *runBuilder) plan(m *format.Manifest) (job, bool) {
	if l0 := m.LevelZero(); len(l0) >= fanIn {
		n, bytes := 1, int64(l0[0].FooterLen) // one at the least, whatever its size
		for n < fanIn && bytes+int64(l0[n].FooterLen) <= b.o.RunBytes {
			bytes += int64(l0[n].FooterLen)
			n++
		}
		return job{level: 1, segments: l0[:n]}, true
	}
	for i := 0; i+fanIn <= len(m.Runs); i++ {
		group := m.Runs[i : i+fanIn]
		if group[0].Level == group[fanIn-1].Level && (i == 0 || m.Runs[i-1].Level != group[0].Level) && !b.gatheredFirst(m, group) {
			return job{level: group[0].Level + 1, runs: group}, true
		}
	}
	return job{}, false
}

// gatheredFirst tells that runs are not to be merged before their data lies together:
// it would be in eight times as many places then.
func (b *runBuilder) gatheredFirst(m *format.Manifest, group []format.RunRow) bool {
	if held := b.held.Load(); slices.ContainsFunc(group, func(r format.RunRow) bool { return r.ID == held || held == heldAll }) {
		return true
	}
	waiting := 0
	for i := range m.Runs {
		if m.Runs[i].Level == group[0].Level {
			waiting++
		}
	}
	return waiting < gatherBehind && slices.ContainsFunc(group, func(r format.RunRow) bool { return b.wantsGathering(&r) && !b.gathered.has(r.Key) })
}

// lostRun returns one that is to be restored: one that is missing, since it does no
// harm if it comes back, and once more when it counts as lost.
func (b *runBuilder) lostRun(runs []format.RunRow) *format.RunRow {
	for i := range runs {
		if key := runs[i].Key; key != "" && !b.hopeless[key] && (b.lost.has(key) || b.lost.missing(key) && !b.tried[key]) {
			return &runs[i]
		}
	}
	return nil
}

// there looks whether an object is there as its row says.
func (b *runBuilder) there(ctx context.Context, key string, size int64, crc uint32) error {
	info, err := b.up.store.Head(ctx, format.ObjectKey(b.o.Cluster, key))
	if err == nil && (info.Size != size || info.HasCRC && info.CRC32C != crc) {
		err = fmt.Errorf("tiering: %s: expected %d bytes, crc %08x, found %d, %08x: %w", key, size, crc, info.Size, info.CRC32C, format.ErrCorrupt)
	}
	if err = b.lost.judge(key, err); err != nil && !errors.Is(err, errLost) {
		b.doubt(ctx, key)
	}
	return err
}

// allThere looks whether runs are there. It looks at all of them, so that those
// that are lost are known to be so at the same time; errLost if no others are missing.
func (b *runBuilder) allThere(ctx context.Context, runs []format.RunRow) error {
	var missing error
	for i := range runs {
		if r := &runs[i]; r.Key != "" && !b.hopeless[r.Key] {
			if err := b.there(ctx, r.Key, r.Size, r.CRC32C); final(err) {
				if missing == nil || errors.Is(missing, errLost) {
					missing = err
				}
			} else if err != nil {
				return err
			}
		}
	}
	return missing
}

// restore plans to write a lost run again from its second copy. It fails when that is
// missing too; the run then stays as it is, and readers pass over it.
func (b *runBuilder) restore(ctx context.Context, run *format.RunRow) (job, error) {
	name, err := format.ParseName(run.Key)
	if err != nil {
		return job{}, err
	}
	twin := *run
	twin.Key = name.Twin().Key()
	if err := b.there(ctx, twin.Key, twin.Size, twin.CRC32C); err != nil {
		return job{}, err
	}
	return job{level: run.Level, runs: []format.RunRow{twin}}, nil
}

// mend looks whether the live runs and the fence object are there. A lost run is
// then restored; if it is the fence object, the smallest sound run is written again,
// since fences are committed with a run. So is a run that was away when the fences
// were made anew.
func (b *runBuilder) mend(ctx context.Context, m *format.Manifest) (job, bool, error) {
	if len(m.Runs) == 0 {
		return job{}, false, nil
	}
	if err := b.allThere(ctx, m.Runs); err != nil {
		return job{}, false, err
	}

	err := b.there(ctx, m.Fence.Key, m.Fence.Size, m.Fence.CRC32C)
	if err == nil {
		var j job
		var due bool
		if j, due, err = b.renew(ctx, m); err == nil { // Its reads may find damage that the HEAD has not.
			return j, due, nil
		}
	}
	if !final(err) && !b.lost.has(m.Fence.Key) {
		return job{}, false, err
	}

	// A lost run would get an inner run above it, below which renew does not look when it is back.
	sound := slices.DeleteFunc(slices.Clone(m.Runs), func(r format.RunRow) bool { return b.hopeless[r.Key] || b.lost.has(r.Key) })
	if len(sound) == 0 {
		return job{}, false, nil
	}

	least := slices.MinFunc(sound, func(x, y format.RunRow) int { return cmp.Compare(x.Size, y.Size) })
	return job{level: least.Level, runs: []format.RunRow{least}}, true, nil
}

// renew plans to write a run again of which the fences lack pages, once it is there. So it does with one
// that lacks the timestamps of its lost segments.
func (b *runBuilder) renew(ctx context.Context, m *format.Manifest) (job, bool, error) {
	blocks := m.Fence.Blocks
	first := sort.Search(len(blocks), func(i int) bool { return blocks[i].Partition == format.LostSegments })
	p := make([]byte, format.PageLen)
	for n := max(first-1, 0); n < len(blocks); n++ {
		if err := b.read(ctx, m.Fence.Key, int64(n)*format.PageLen, p); err != nil {
			return job{}, false, err
		}
		block, err := format.ParseFenceBlock(p)
		if err != nil {
			return job{}, false, b.lost.judge(m.Fence.Key, err)
		}
		for _, f := range block.Fences {
			i := slices.IndexFunc(m.Runs, func(r format.RunRow) bool { return r.ID == f.Run })
			if i < 0 || b.renewed[m.Runs[i].Key] || f.Page != format.NoPage && !b.lacksLostTimes(ctx, &f, &m.Runs[i]) {
				continue
			}
			r := &m.Runs[i]
			if err := b.there(ctx, r.Key, r.Size, r.CRC32C); err == nil {
				b.renewed[r.Key] = true
				return job{level: r.Level, runs: m.Runs[i : i+1]}, true, nil
			}
		}
	}
	return job{}, false, nil
}

// built is a run with its fences, ready for the store, and what is garbage once it is
// committed.
type built struct {
	run     format.RunRow
	fence   format.FenceRow
	runs    *spool
	fences  *spool
	garbage garbage
}

func (b *built) close() { b.runs.close(); b.fences.close() }

// build builds one run, uploads and commits it. A broker builds one at a time,
// so that runs take little memory whatever the number of shards.
func (b *runBuilder) build(ctx context.Context, m *format.Manifest, j job) error {
	if err := b.answer(ctx, m, j); err != nil {
		return err
	}
	if err := b.o.Memory.enter(ctx); err != nil {
		return err
	}
	defer b.o.Memory.leave()
	info := format.RunInfo{Cluster: b.o.Cluster, Shard: b.o.Shard, ID: 1, Level: j.level, Piece: b.o.PieceBytes}
	for i := range m.Runs {
		info.ID = max(info.ID, m.Runs[i].ID+1)
	}
	var replaces []uint32
	if j.segments != nil {
		// It begins behind the last run, also where dead segments were dropped there.
		info.First, info.Last = 1, j.segments[len(j.segments)-1].ID
		if n := len(m.Runs); n > 0 {
			info.First = m.Runs[n-1].Last + 1
		}
	} else {
		info.First, info.Last = j.runs[0].First, j.runs[len(j.runs)-1].Last
		for i := range j.runs {
			replaces = append(replaces, j.runs[i].ID)
		}
	}
	w, err := b.write(ctx, m, j, info, replaces)
	if err != nil {
		return err
	}
	defer w.close()
	w.garbage.add(m.Fence.Key)
	return b.publish(ctx, w, replaces)
}

// publish uploads a run, its second copy, its fences and lists of garbage, and commits
// them. What is not committed then is given up.
func (b *runBuilder) publish(ctx context.Context, w *built, replaces []uint32) (err error) {
	var put garbage
	defer func() {
		if err != nil && !errors.Is(err, ErrNotLeader) && ctx.Err() == nil { // else its fate is not known
			b.giveUp(put.names)
		}
	}()
	if w.run.Pages > 0 {
		if w.run.Key, err = b.uploadTwice(ctx, w); err != nil {
			return err
		}
		put.add(w.run.Key)
	}
	name := format.Name{Kind: format.KindFence, Shard: b.o.Shard, Term: b.o.Term, Number: uint64(w.run.ID)}
	if w.fence.Key, err = b.up.upload(ctx, name, w.fences, w.fence.CRC32C, runAttempts); err != nil {
		return err
	}
	put.add(w.fence.Key)
	names, err := w.garbage.named(ctx, b, w.run.ID)
	if err != nil {
		return err
	}
	if len(w.garbage.names) > garbageNames {
		put.names = append(put.names, names...)
	}
	return b.commit(ctx, w.run, replaces, w.fence, names)
}

// uploadTwice puts a run and its twin.
func (b *runBuilder) uploadTwice(ctx context.Context, w *built) (string, error) {
	for attempt := 0; ; attempt++ {
		name := format.Name{Kind: format.KindRun, Shard: b.o.Shard, Term: b.o.Term, Number: uint64(w.run.ID)}
		key, err := b.up.upload(ctx, name, w.runs, w.run.CRC32C, runAttempts)
		if err != nil {
			return "", err
		}
		if name, err = format.ParseName(key); err != nil {
			return "", err
		}
		if err = b.up.attempt(ctx, name.Twin().Key(), w.runs, w.run.CRC32C); err == nil {
			return key, nil
		}
		b.giveUp([]format.Name{name, name.Twin()})
		if ctx.Err() != nil || attempt+1 == runAttempts {
			return "", fmt.Errorf("tiering: upload of the second copy of %s: %w", key, err)
		}
		b.up.failed("upload", err, attempt)
		if !b.up.wait(ctx, attempt) {
			return "", fmt.Errorf("tiering: upload of the second copy of %s: %w", key, context.Cause(ctx))
		}
	}
}

// answer looks whether the objects that a job reads answer at all, side by side,
// before its turn comes: those that hang would take it from the other shards.
func (b *runBuilder) answer(ctx context.Context, m *format.Manifest, j job) error {
	sizes := map[string]int64{}
	for i := range j.segments {
		sizes[j.segments[i].Key] = j.segments[i].Size
	}
	for i := range j.runs {
		sizes[j.runs[i].Key] = j.runs[i].Size
	}
	sizes[m.Fence.Key] = m.Fence.Size
	delete(sizes, "") // runs of which nothing is left
	var mu sync.Mutex
	var asking sync.WaitGroup
	silent := map[string]error{}
	for key, size := range sizes {
		if b.lost.has(key) {
			continue
		}
		asking.Go(func() {
			err := readFull(ctx, b.up.store, format.ObjectKey(b.o.Cluster, key), size-1, make([]byte, 1))
			if err != nil && !final(err) { // what is missing or damaged is found later
				mu.Lock()
				silent[key] = err
				mu.Unlock()
			}
		})
	}
	asking.Wait()
	var failed error
	for key, err := range silent {
		failed = err
		b.doubt(ctx, key)
	}
	return failed
}

// commit proposes the run until its fate is known.
func (b *runBuilder) commit(ctx context.Context, run format.RunRow, replaces []uint32, fence format.FenceRow, garbage []format.Name) error {
	for attempt := 0; ; attempt++ {
		err := b.o.Committer.CommitRun(ctx, run, replaces, fence, garbage)
		if err == nil {
			return nil
		}
		if r, ok := b.o.Source.Manifest().Run(run.ID); ok && r.Key == run.Key && r.First == run.First && r.Last == run.Last {
			return nil
		}
		if errors.Is(err, ErrRefused) || errors.Is(err, ErrNotLeader) || !b.up.wait(ctx, attempt) {
			return err
		}
	}
}

// write merges the entries of what the job names. Where that would make too
// large an object, or one of the runs is lost, an inner run goes above them
// instead: it needs their fences alone.
func (b *runBuilder) write(ctx context.Context, m *format.Manifest, j job, info format.RunInfo, replaces []uint32) (w *built, err error) {
	current, err := b.currentFences(ctx, m)
	if err != nil {
		return nil, err
	}
	defer current.close()
	read := j // of inner runs what they stand above is merged, if that is not too much
	var dissolved garbage
	if read.runs, err = b.leaves(ctx, j.runs, &dissolved); err == nil && size(read.runs) > b.o.RunBytes {
		read, dissolved = j, garbage{}
	}
	if err != nil || size(read.runs) <= b.o.RunBytes {
		if err == nil {
			w, err = b.writeRun(ctx, m, read, info, current, replaces, func() (entries, error) {
				inputs, err := b.inputs(ctx, read)
				return merged(inputs), err
			}, b.rowsBelow(ctx, read))
		}
		if errors.Is(err, errLost) && b.lostRun(j.runs) != nil || err != nil && j.drops != nil {
			return nil, err // restored first
		}
		above := errors.Is(err, errFull) || errors.Is(err, errLost) || errors.Is(err, format.ErrMixed)
		if err == nil || j.segments != nil || !above && !b.doubt(ctx, "above "+j.runs[0].Key) {
			if err == nil {
				for i := range j.runs {
					w.garbage.add(j.runs[i].Key)
				}
				w.garbage.names = append(w.garbage.names, dissolved.names...)
			}
			return w, err
		}
	}
	for i := range j.runs { // once they are below another run, nobody looks after them
		if r := &j.runs[i]; r.Key != "" && !b.hopeless[r.Key] {
			if err := b.there(ctx, r.Key, r.Size, r.CRC32C); err != nil && (ctx.Err() != nil || !b.lost.has(r.Key) || b.lostRun(j.runs) != nil) {
				return nil, err
			}
		}
	}
	return b.writeRun(ctx, m, j, info, current, replaces, func() (entries, error) { return pagesOf(j.runs, fencesOf(current, replaces, true)) },
		func(_ func(*format.SegmentRow) error, run func(*format.RunRow) error) error {
			for i := range j.runs {
				if err := run(&j.runs[i]); err != nil {
					return err
				}
			}
			return nil
		})
}

func size(runs []format.RunRow) (n int64) {
	for i := range runs {
		n += runs[i].Size
	}
	return n
}

// leaves returns runs with the inner ones replaced by those that they stand above, down
// to entries of segments, and names what is garbage without the inner ones.
func (b *runBuilder) leaves(ctx context.Context, runs []format.RunRow, g *garbage) (out []format.RunRow, err error) {
	for i := range runs {
		inner, err := b.isInner(ctx, &runs[i])
		if err != nil {
			return nil, err
		}
		if !inner {
			out = append(out, runs[i])
			continue
		}
		var below []format.RunRow
		err = eachRow(ctx, b.up.store, b.o.Cluster, &runs[i], nil, func(r *format.RunRow) error {
			g.add(r.Key)
			below = append(below, *r)
			return nil
		})
		if err == nil {
			below, err = b.leaves(ctx, below, g)
		}
		if err != nil {
			return nil, b.lost.judge(runs[i].Key, err)
		}
		out = append(out, below...)
	}
	return out, g.bad
}

// isInner asks a run whether it stands above others.
func (b *runBuilder) isInner(ctx context.Context, run *format.RunRow) (bool, error) {
	if run.Key == "" {
		return false, nil
	}
	p := make([]byte, format.RunFooterLen)
	if err := b.read(ctx, run.Key, run.Size-format.RunFooterLen, p); err != nil {
		return false, err
	}
	f, err := format.ParseRunFooter(p, run.Size)
	if err != nil {
		return false, b.lost.judge(run.Key, fmt.Errorf("tiering: %s: %w", run.Key, err))
	}
	return f.Inner, nil
}

// rows calls one of two functions with each row that a run is to have, or that is
// garbage when no entry needs it.
type rows func(segment func(*format.SegmentRow) error, run func(*format.RunRow) error) error

// writeRun writes a run, and the fence object that goes with it. Dead entries are
// left out, and what then has none is garbage.
func (b *runBuilder) writeRun(ctx context.Context, m *format.Manifest, j job, info format.RunInfo, current *spool, replaces []uint32, content func() (entries, error), each rows) (_ *built, err error) {
	size := int64(format.PageLen)
	for i := range j.segments {
		size += int64(j.segments[i].FooterLen)
	}
	for i := range j.runs {
		size += j.runs[i].Size
	}
	w := &built{}
	if w.runs, err = newSpool(b.o.Memory.runs, b.o.TempDir, min(size, b.o.RunBytes)); err != nil {
		return nil, err
	}
	if j.segments == nil {
		w.runs.limit = b.o.RunBytes
	}
	if w.fences, err = newSpool(b.o.Memory.runs, b.o.TempDir, m.Fence.Size+format.PageLen); err != nil {
		w.runs.close()
		return nil, err
	}
	defer func() {
		if err != nil {
			w.close()
		}
	}()
	fw, err := format.NewFenceWriter(&appender{s: w.fences}, b.o.Cluster, b.o.Shard)
	if err != nil {
		return nil, err
	}
	merge := fenceMerge{inputs: []*fenceInput{{next: fencesOf(current, replaces, false)}}, out: fw}
	rw, err := format.NewRunWriter(&appender{s: w.runs}, merge.add, info)
	if err != nil {
		return nil, err
	}
	in, err := content()
	if err != nil {
		return nil, err
	}
	live := living{in: in, later: fencesOf(current, replaces, false), shard: b.o.Source, keep: func(e *entry) bool {
		return b.o.GatherBytes > 0 && (j.drops == nil || !j.drops(e))
	}}
	if err = b.fill(ctx, w, rw, live.next, each); err != nil {
		return nil, err
	}
	if w.run, err = rw.Finish(); err != nil {
		return nil, err
	}
	if w.run.Pages > 0 && w.run.Bytes == 0 { // an inner run's entries name no data
		for i := range j.runs {
			w.run.Bytes += j.runs[i].Bytes
		}
	}
	if err = merge.rest(); err != nil {
		return nil, err
	}
	w.fence, err = fw.Finish()
	return w, err
}

// fill writes entries, and the rows of what they name.
func (b *runBuilder) fill(ctx context.Context, w *built, rw *format.RunWriter, next entries, each rows) error {
	named := map[format.SegmentID]bool{} // in an inner run: the numbers of runs
	for {
		e, err := next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		if err := rw.Add(e.Extent, e.epoch, e.ref); err != nil {
			return err
		}
		named[e.Segment] = true
	}
	return each(func(r *format.SegmentRow) error {
		if named[r.ID] {
			return rw.AddSegment(r)
		}
		w.garbage.add(r.Key)
		return nil
	}, func(r *format.RunRow) error {
		if named[format.SegmentID(r.ID)] {
			return rw.AddRun(r)
		}
		return w.garbage.below(ctx, b, r)
	})
}

// rowsBelow are those of the job's segments, or of what its runs name.
func (b *runBuilder) rowsBelow(ctx context.Context, j job) rows {
	return func(segment func(*format.SegmentRow) error, run func(*format.RunRow) error) error {
		if j.moved != nil {
			return j.moved.withRows(segment, func(segment func(*format.SegmentRow) error) error {
				return b.lost.judge(j.runs[0].Key, eachRow(ctx, b.up.store, b.o.Cluster, &j.runs[0], segment, run))
			})
		}
		for i := range j.segments {
			if err := segment(&j.segments[i]); err != nil {
				return err
			}
		}
		for i := range j.runs {
			if err := eachRow(ctx, b.up.store, b.o.Cluster, &j.runs[i], segment, run); err != nil {
				return b.lost.judge(j.runs[i].Key, err)
			}
		}
		return nil
	}
}

// pagesOf yields an inner run's entries: one for each fence of the runs below.
func pagesOf(runs []format.RunRow, next fences) (entries, error) {
	refs := map[uint32]format.SegmentRef{}
	for i := range runs {
		if runs[i].Key == "" {
			continue // and no fence names it
		}
		ref, err := runs[i].Ref()
		if err != nil {
			return nil, err
		}
		refs[runs[i].ID] = ref
	}
	return func() (entry, error) {
		f, err := next()
		return entry{Extent: f.Extent(), epoch: f.Epoch, ref: refs[f.Run]}, err
	}, nil
}
