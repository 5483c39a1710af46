package lives

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/ingest/restore"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

var copySeeds = flag.Uint64("lives.copies", 4, "how many lives with a copier to run")

// copyKeep is --keep.
const copyKeep = 30 * time.Minute

func TestCopies(t *testing.T) {
	previous := debug.SetGCPercent(800)
	t.Cleanup(func() { debug.SetGCPercent(previous) })

	pages := startPagedServer(t)
	for seed := *firstSeed; seed < *firstSeed+*copySeeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { withBackup(newLife(t, seed, pages), noBug).run() })
		})
	}
}

// These lives have found a checkpoint paired with segments from after a second move (224), a segment
// that begins within the limit and ends beyond it (241), and segments that expire between listing and copying (322, 335).
// In 203 a transaction lacks a part, and the copy has no checkpoint from before it.
// In 9024 a topic is created and deleted between two checkpoints.
// In 12069 a partition has moved, and the bucket has lost its new shard's snapshot and its former shard's segment.
// In 20593 a job goes back to the last checkpoint before an outage of eight days.
func TestCopiesThatOnceFailed(t *testing.T) {
	pages := startPagedServer(t)
	for _, seed := range []uint64{203, 224, 241, 322, 335, 7051, 9024, 9065, 9179, 9188, 9466, 12069, 20593} {
		synctest.Test(t, func(t *testing.T) { withBackup(newLife(t, seed, pages), noBug).run() })
	}
}

// bug is a mistake that is planted in what the copier writes.
type bug string

const (
	noBug           bug = ""
	checkpointFirst bug = "the checkpoint is written first"
	copiedDeletion  bug = "deletions are copied"
	noLimit         bug = "nothing says how far the copy is whole"
)

// caught is what a check panics with in a life that has a planted bug.
type caught string

func TestPlantedBugsOfTheCopierAreFound(t *testing.T) {
	const livesMax = 30
	pages := startPagedServer(t)

	for _, planted := range []bug{checkpointFirst, copiedDeletion, noLimit} {
		t.Run(string(planted), func(t *testing.T) {
			t.Parallel()

			var found caught
			for seed := uint64(1); found == "" && seed <= livesMax; seed++ {
				synctest.Test(t, func(t *testing.T) {
					defer func() {
						if reason := recover(); reason != nil {
							found = reason.(caught)
						}
					}()
					withBackup(newLife(t, seed, pages), planted).run()
				})
			}

			if t.Log(found); !strings.Contains(string(found), "the copy") {
				t.Errorf("expected a check of the copy to fail within %d lives, found %q", livesMax, found)
			}
		})
	}
}

// backup is a copier and its copy. The copier writes into store. The model repeats those writes one
// by one in shadow, and checks a restore from there after each: that is a copier stopped at this request.
type backup struct {
	*life
	bug bug
	// random is a source of its own, so that a seed has the same life with and without a copier.
	random *rand.Rand

	copier        *restore.Copier
	store, shadow *memory.Store
	running       *copyRound

	// owed is how far each partition was uploaded when the last round began that has ended well.
	// owedAt has that for the round which brought each checkpoint.
	owed   map[*partitionLog]int64
	owedAt map[uint64]map[*partitionLog]int64
	// arrived are the numbers of all checkpoints that the copy ever had.
	// announced are those that count once the last of them is there.
	arrived, announced []uint64
	// latest is the last history of each life of the cluster, by its owner.
	latest map[string]*history
}

// copyRound is a round under way.
type copyRound struct {
	// uploaded is how far each partition was uploaded when it began.
	uploaded map[*partitionLog]int64
	cancel   context.CancelFunc
	ended    chan error
	// resume is closed when the round may go on. held tells that it waits for that.
	resume chan struct{}

	mu     sync.Mutex
	held   bool
	left   int // requests until it is held
	writes []write
}

// write is a PUT, or with a nil body the deletion of one object.
type write struct {
	key  string
	body []byte
}

func withBackup(l *life, planted bug) *life {
	l.backup = &backup{life: l, bug: planted, random: rand.New(rand.NewPCG(l.seed, 3)), latest: map[string]*history{}}
	l.backup.empty()
	return l
}

// empty begins a new copy.
func (b *backup) empty() {
	b.store, b.shadow = memory.New(memory.Options{}), memory.New(memory.Options{})
	b.copier, b.owed, b.arrived = nil, map[*partitionLog]int64{}, nil
	b.announced, b.owedAt = nil, map[uint64]map[*partitionLog]int64{}
}

// step comes between any two actions of the life. A round that is held sees the source change under it.
func (b *backup) step() {
	const requestsMax = 60

	switch {
	case b == nil || b.random.IntN(3) != 0:
	case b.running == nil:
		b.begin(b.random.IntN(requestsMax))
	case b.random.IntN(2) == 0:
		b.note("the copier is killed")
		b.stop()
		b.copier = nil
	default:
		b.note("the copier goes on")
		b.complete()
	}
}

// begin starts a round, and lets it send so many requests. A negative number is no limit.
func (b *backup) begin(requests int) {
	if b.copier == nil {
		b.copier = restore.NewCopier(restore.CopyOptions{From: gated{b.bucket.Store, b, false}, To: gated{b.store, b, true}, Keep: copyKeep, Parallel: 1})
	}

	ctx, cancel := context.WithCancel(b.ctx)
	r := &copyRound{uploaded: map[*partitionLog]int64{}, cancel: cancel, ended: make(chan error, 1), resume: make(chan struct{}), left: requests}
	for _, p := range b.history.partitions() {
		for _, e := range p.events {
			if e.kind != startEvent && e.uploaded {
				r.uploaded[p] = e.offset + 1
			}
		}
	}

	b.note("the copier begins a round")
	b.running = r
	go func() {
		_, err := b.copier.Round(ctx)
		r.ended <- err
		close(r.ended)
	}()

	synctest.Wait()
	b.checkWrites()
	if !r.held {
		b.complete()
	}
}

// complete lets the round run to its end, and tells whether that was a good one.
func (b *backup) complete() bool {
	r := b.running
	close(r.resume)
	err := <-r.ended
	r.cancel()
	b.checkWrites()
	b.running = nil

	switch {
	case err == nil:
		b.note("  its round has ended")
		b.owed = r.uploaded
		b.checkRestore(b.checkpointsIn(b.shadow), time.Time{})
		b.checkPast(1)
		b.checkKept()
	case errors.Is(err, restore.ErrCopyRefused) && strings.Contains(err.Error(), "its schemas differ") && b.broker.view.Cluster().Info.Restored.Cut > 0:
		b.note("  a new copy is begun: %v", err)
		b.empty()
	case errors.Is(err, restore.ErrCopyLoss) && len(b.bucket.lost) > 0, strings.Contains(err.Error(), "was recovered, and no checkpoint"):
		b.note("  its round has failed: %v", err)
	case r.held && errors.Is(err, restore.ErrCopyLoss) && b.registry.lost && strings.Contains(err.Error(), string(format.FolderSchemaEntries)):
		b.note("  a schema was taken away after its listing: %v", err)
	case r.held && errors.Is(err, context.DeadlineExceeded) && errors.Is(err, object.ErrUnavailable):
		b.note("  it was held in the read of a record, which has a time limit: %v", err)
	default:
		b.failf("a round of the copier has failed: %v", err)
	}
	return err == nil
}

// stop kills a round that is held.
func (b *backup) stop() {
	if b == nil || b.running == nil {
		return
	}
	b.running.cancel()
	b.note("  its round has ended with: %v", <-b.running.ended)
	b.running = nil
}

// catchUp runs a whole round, and tells whether it has ended well.
func (b *backup) catchUp() bool {
	if b.running != nil {
		b.complete()
	}

	b.owed = nil
	previous := b.store
	b.begin(-1)
	return b.owed != nil && b.store == previous
}

// finish demands that the copier catches up, and checks some of the copy's older checkpoints.
func (b *backup) finish() {
	if b == nil {
		return
	}

	b.checkpoint()
	caughtUp := b.catchUp()
	if !caughtUp { // a new copy may have been begun
		caughtUp = b.catchUp()
	}

	if !caughtUp && len(b.bucket.lost) == 0 && len(b.broker.led()) == b.shards {
		b.failf("the copier does not catch up")
	}
	b.checkPast(8)

	if caughtUp {
		b.checkNoFalseAlarm()
	}
}

// checkNoFalseAlarm: the model harms no copy, so the inventory must find all that it expects.
func (b *backup) checkNoFalseAlarm() {
	said := &output{}
	found, err := restore.NewCopier(restore.CopyOptions{From: b.bucket.Store, To: b.store, Say: said.say}).Verify(b.ctx)
	if b.bug == noBug && (err != nil || found.Lost > 0) {
		b.failf("--verify of a whole copy has found %+v, %v: %v", found, err, said)
	}
}

// checkErased checks that values which have left the bucket leave the copy within --keep, and the time to the next sweep.
func (b *backup) checkErased(values map[string]*partitionLog) {
	if b == nil || !b.catchUp() {
		return
	}
	b.pass(copyKeep + 2*time.Minute)
	if !b.catchUp() {
		return
	}

	for _, key := range b.store.Keys() {
		if b.bucket.uncommitted[key] && b.broker.sparesOrphans() {
			continue
		}
		for _, value := range valuePattern.FindAll(b.readFrom(b.store, key), -1) {
			if p := values[string(value)]; p != nil {
				b.failf("erased records stay in the copy: %s of %v is in %s", value, p, key)
			}
		}
	}
}

// checkWrites repeats the copier's latest writes in the shadow, with a check after each.
func (b *backup) checkWrites() {
	b.latest[b.broker.view.Cluster().Info.Owner] = b.history

	r := b.running
	writes := b.plant(r.writes)
	r.writes = nil

	for i, w := range writes {
		if w.body == nil {
			_, err := b.shadow.Delete(b.ctx, []string{w.key})
			b.must(err)
		} else {
			b.must(b.shadow.Put(b.ctx, w.key, bytes.NewReader(w.body), object.PutOptions{CRC32C: object.CRC32C(w.body)}))
		}

		if number, err := format.ParseCutKey(clusterID, w.key); err == nil && w.body != nil {
			b.owedAt[number] = r.uploaded
		}
		if state := (restore.CopyState{}); w.key == restore.CopyStateKey(clusterID) && json.Unmarshal(w.body, &state) == nil && state.Coming != nil {
			b.announced = slices.Sorted(maps.Keys(state.Announced))
		}
		if n := len(b.announced); n > 0 && w.key == format.CutKey(clusterID, b.announced[n-1]) {
			b.arrived, b.announced = append(b.arrived, b.announced...), nil
		}

		// An idle cluster writes the same checkpoint each minute. Deletions go in requests of many.
		alike := func(j int) bool { return j >= 0 && j < len(writes) && b.alike(w, writes[j]) }
		if !alike(i-1) || !alike(i+1) {
			b.checkRestore(b.checkpointsIn(b.shadow), time.Time{})
		}
	}
}

// alike tells two deletions in one folder, or two checkpoints with the same snapshots.
func (b *backup) alike(x, y write) bool {
	if x.body == nil || y.body == nil {
		return x.body == nil && y.body == nil && x.key[:strings.LastIndex(x.key, "/")] == y.key[:strings.LastIndex(y.key, "/")]
	}

	first, errFirst := format.ParseCut(x.body)
	second, errSecond := format.ParseCut(y.body)
	return errFirst == nil && errSecond == nil && slices.Equal(first.Snapshots, second.Snapshots)
}

// plant changes the copier's writes as its bug would.
func (b *backup) plant(writes []write) []write {
	isState := func(key string) bool { return format.LayoutOf(key).Handling == format.Local }
	isCheckpoint := func(w write) bool { return strings.HasPrefix(w.key, format.CutPrefix(clusterID)) }

	switch b.bug {
	case checkpointFirst:
		var early, late []write
		for _, w := range writes {
			if isCheckpoint(w) || strings.Contains(w.key, "/snapshots/") || !strings.Contains(w.key, "/") || isState(w.key) {
				early = append(early, w)
			} else {
				late = append(late, w)
			}
		}
		return append(early, late...)

	case copiedDeletion:
		inSource := b.bucket.Keys()
		for _, key := range b.shadow.Keys() {
			if !slices.Contains(inSource, key) && !isState(key) {
				writes = append(writes, write{key: key})
			}
		}

	case noLimit:
		return slices.DeleteFunc(writes, func(w write) bool { return isState(w.key) })
	default:
	}
	return writes
}

// checkpointsIn lists those that a store has, the newest first.
func (b *backup) checkpointsIn(store *memory.Store) (list []*checkpoint) {
	keys := store.Keys()
	for _, c := range slices.Backward(b.bucket.written) {
		if _, there := slices.BinarySearch(keys, format.CutKey(clusterID, c.Number)); there && !slices.Contains(b.announced, c.Number) {
			list = append(list, c)
		}
	}
	return list
}

// checkPast restores to the times of some of the copy's checkpoints.
func (b *backup) checkPast(count int) {
	list := b.checkpointsIn(b.shadow)
	for i := 0; i < count && len(list) > 0; i++ {
		from := b.random.IntN(len(list))
		b.checkRestore(list[from:], list[from].at.Add(time.Millisecond).Truncate(time.Millisecond))
	}
}

// checkKept checks that the copy still reaches back for --keep, if it ever did.
func (b *backup) checkKept() {
	list := b.checkpointsIn(b.shadow)
	oldest, newest := list[len(list)-1], list[0]
	if len(b.arrived) > 0 && oldest.Number != slices.Min(b.arrived) && newest.at.Sub(oldest.at) < copyKeep {
		b.failf("the copy reaches back for %v, expected %v", newest.at.Sub(oldest.at), copyKeep)
	}
}

// checkRestore checks a restore from the first of the copy's checkpoints: it is a prefix of what was
// acknowledged, with whole transactions and without a gap.
func (b *backup) checkRestore(checkpoints []*checkpoint, to time.Time) (*cluster, *audit) {
	if len(checkpoints) == 0 {
		if len(b.arrived) > 0 {
			b.failf("the copy has lost all its checkpoints")
		}
		if _, err := restore.Look(b.ctx, restore.Options{Store: b.shadow}); !errors.Is(err, restore.ErrNothing) {
			b.failf("restore from the copy before its first round has ended: expected %v, found %v", restore.ErrNothing, err)
		}
		return nil, nil
	}

	c := checkpoints[0]
	r := &run{what: fmt.Sprintf("restore from checkpoint %d of the copy", c.Number), store: b.shadow, to: to, checkpoints: checkpoints, copied: map[*partitionLog]int64{}}
	for p, end := range b.owedAt[c.Number] {
		r.copied[p] = end
	}
	for p, end := range b.owed {
		if to.IsZero() {
			r.copied[p] = max(r.copied[p], end)
		}
	}

	said := &output{}
	plan, err := restore.Look(b.ctx, restore.Options{Store: b.shadow, To: to, Say: said.say})
	if err != nil {
		b.failf("%s: it is refused: %v", r.what, err)
	}
	if plan.Cut.Number != c.Number {
		b.failf("%s: it takes checkpoint %d", r.what, plan.Cut.Number)
	}

	// What the tool has said is of interest only if a check fails.
	steps := len(b.steps)
	b.show(said)
	lost := b.bucket.lost
	b.bucket.lost = nil // the copy has all its snapshots

	// The history that a recovery has begun has all that was uploaded before. Not so if a deleted topic has
	// returned without the partitions that a shard had let go of: the copy still has their records.
	h, latest := c.history, b.latest[c.Owner]
	overtaken := latest != nil && latest.setbacks > h.setbacks
	if to.IsZero() && latest != nil && !overtaken {
		h = latest
	}

	plan.Gaps = b.gapsOfRecords(r, plan.Gaps)
	b.checkGaps(r, h, plan.Gaps)
	got := b.readPlan(plan, b.shadow)
	a := b.checkPlan(r, h, got, plan.Gaps, said)
	a.gaps, a.overtaken = len(plan.Gaps) > 0, overtaken
	b.steps, b.bucket.lost = b.steps[:steps], lost
	return got, a
}

func (b *backup) readFrom(store object.Store, key string) []byte {
	info, err := store.Head(b.ctx, key)
	b.must(err)

	body := make([]byte, info.Size)
	_, err = store.GetRange(b.ctx, key, 0, body)
	b.must(err)
	return body
}

// gated is a store whose requests wait while the round is held. It notes the writes.
type gated struct {
	object.Store
	backup   *backup
	writable bool
}

var errReadOnly = errors.New("the copier has written to the source")

// pass counts a request, and waits if the round is held.
func (g gated) pass(ctx context.Context) error {
	r := g.backup.running
	r.mu.Lock()
	r.held = r.held || r.left == 0
	r.left--
	held := r.held
	r.mu.Unlock()

	if held {
		select {
		case <-r.resume:
		case <-ctx.Done():
		}
	}
	return object.Ended(ctx, "request", "")
}

func (g gated) record(writes ...write) {
	r := g.backup.running
	r.mu.Lock()
	defer r.mu.Unlock()
	r.writes = append(r.writes, writes...)
}

// Put implements object.Store.
func (g gated) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	if !g.writable {
		return errReadOnly
	}
	if err := g.pass(ctx); err != nil {
		return err
	}
	if err := g.Store.Put(ctx, key, body, o); err != nil {
		return err
	}

	written := make([]byte, body.Size())
	_, err := body.ReadAt(written, 0)
	g.record(write{key, written})
	return err
}

// Delete implements object.Store.
func (g gated) Delete(ctx context.Context, keys []string) (map[string]error, error) {
	if !g.writable {
		return nil, errReadOnly
	}
	if err := g.pass(ctx); err != nil {
		return nil, err
	}

	for _, key := range keys {
		g.record(write{key: key})
	}
	return g.Store.Delete(ctx, keys)
}

// GetRange implements object.Store.
func (g gated) GetRange(ctx context.Context, key string, offset int64, p []byte) (int, error) {
	if err := g.pass(ctx); err != nil {
		return 0, err
	}
	return g.Store.GetRange(ctx, key, offset, p)
}

// Head implements object.Store.
func (g gated) Head(ctx context.Context, key string) (object.Info, error) {
	if err := g.pass(ctx); err != nil {
		return object.Info{}, err
	}
	return g.Store.Head(ctx, key)
}

// List implements object.Store.
func (g gated) List(ctx context.Context, prefix, after string, fn func(object.Info) bool) error {
	if err := g.pass(ctx); err != nil {
		return err
	}
	return g.Store.List(ctx, prefix, after, fn)
}
