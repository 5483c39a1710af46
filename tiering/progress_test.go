package tiering_test

import (
	"context"
	"errors"
	"math/rand"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/tieringtest"
	"thermocline/wal/batch"
)

// piecewise reads bodies as package remote does: 256 KiB at a time.
type piecewise struct{ object.Store }

func (s piecewise) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	if err := object.EachChunk(body, 0, body.Size(), func(p []byte) error { return o.Pace(ctx, len(p)) }); err != nil {
		return object.NewError("put", key, object.ErrUnavailable, err)
	}
	return s.Store.Put(ctx, key, body, o)
}

// piecemeal notes the largest range that was asked for.
type piecemeal struct {
	*tieringtest.Shard
	most atomic.Int64
}

func (p *piecemeal) Seal(maxBytes int64) (*format.SealRange, bool) {
	p.most.Store(max(p.most.Load(), maxBytes))
	return p.Shard.Seal(maxBytes)
}

// A roll after a long outage of the store does not list the whole log at once: that
// takes as much memory again as all its rows.
func TestRollGoesPieceByPiece(t *testing.T) {
	s := &piecemeal{Shard: tieringtest.New(1)}
	o := options(s.Shard, memory.New(memory.Options{}))
	o.Source = s
	sealer := start(t, o)
	fill(s.Shard, rand.New(rand.NewSource(1)), 100, 4, 1000)
	if err := sealer.Roll(ctx(t)); err != nil {
		t.Fatal(err)
	}
	if got := s.most.Load(); got > o.SegmentBytes || s.Manifest().TieredIndex != s.Index() {
		t.Fatalf("%d bytes at once; tiered up to %d of %d", got, s.Manifest().TieredIndex, s.Index())
	}
}

// A segment's worth has come in whenever the last one is committed, so there is
// always something to seal. A roll ends all the same once its range is tiered.
func TestRollEndsUnderSteadyLoad(t *testing.T) {
	s, store := tieringtest.New(1), memory.New(memory.Options{})
	s.OnCommit = func(format.SegmentRow) (bool, error) {
		for range 10 {
			s.Append([]format.PartitionRef{0}, func(_ format.PartitionRef, next int64) batch.Batch { return makeBatch(next, 1, 8<<10, next) })
		}
		return false, nil
	}
	sealer := start(t, options(s, store))
	fill(s, rand.New(rand.NewSource(1)), 100, 1, 1000)
	eventually(t, "load", func() bool { return sealer.Stats().Segments > 3 })
	wanted := s.Index()
	if err := sealer.Roll(ctx(t)); err != nil {
		t.Fatalf("%v: everything up to %d was to be tiered, %d is", err, wanted, s.Manifest().TieredIndex)
	}
	if got := s.Manifest().TieredIndex; got < wanted {
		t.Fatalf("tiered up to %d, expected %d", got, wanted)
	}
}

// The pace alone makes this upload last longer than AttemptTimeout: some 10 MiB
// at 8 MiB/s. It moves, so it is left alone.
func TestSlowUploadIsNotCutOff(t *testing.T) {
	s, store := tieringtest.New(1), piecewise{memory.New(memory.Options{})}
	o := options(s, store)
	o.PaceFactor = 0 // the default
	o.SegmentBytes = 64 << 20
	o.AttemptTimeout = 500 * time.Millisecond
	sealer := start(t, o)
	fill(s, rand.New(rand.NewSource(1)), 80, 1, 64<<10)
	began := time.Now()
	if err := sealer.Roll(ctx(t)); err != nil {
		t.Fatal(err)
	}
	if took := time.Since(began); took < o.AttemptTimeout {
		t.Errorf("the upload was not held to the pace: it took %v", took)
	}
	if st := sealer.Stats(); st.Segments != 1 || st.Attempts > 3 {
		t.Fatalf("expected one segment by one upload, found %+v", st)
	}
}

// impatient notes whether the pace would have held a body back, without waiting for it.
type impatient struct {
	object.Store
	held, unhurried atomic.Bool
}

func (s *impatient) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	ended, cancel := context.WithCancel(ctx)
	cancel()
	s.held.Store(errors.Join(o.Pace(ended, 1<<30), o.Pace(ended, 1)) != nil)
	s.unhurried.Store(o.Unhurried)
	return s.Store.Put(ctx, key, body, o)
}

// Writers of a partition that moves wait for the last roll. Nobody waits for what follows.
func TestSmallRollIsNotPaced(t *testing.T) {
	s, store := tieringtest.New(1), &impatient{Store: memory.New(memory.Options{})}
	o := options(s, store)
	o.PaceFactor = 0 // the default
	sealer := start(t, o)
	fill(s, rand.New(rand.NewSource(1)), 1, 1, 100)
	if err := sealer.Roll(ctx(t)); err != nil || store.held.Load() {
		t.Fatalf("held back: %v, error: %v", store.held.Load(), err)
	}
	s.Append([]format.PartitionRef{0}, func(_ format.PartitionRef, next int64) batch.Batch {
		return makeBatch(next, 1, int(o.SegmentBytes), next)
	})
	eventually(t, "a full segment", func() bool { return sealer.Stats().Segments == 2 })
	if !store.held.Load() || !store.unhurried.Load() {
		t.Errorf("the next segment: paced %v, unhurried %v", store.held.Load(), store.unhurried.Load())
	}
}

// stuck never answers what touches the directory's objects.
type stuck struct {
	object.Store
	hung atomic.Int64
}

func (s *stuck) hang(ctx context.Context, op, key string) error {
	s.hung.Add(1)
	<-ctx.Done()
	return object.Ended(ctx, op, key)
}

func (s *stuck) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	if strings.Contains(key, "/runs/") {
		return s.hang(ctx, "put", key)
	}
	return s.Store.Put(ctx, key, body, o)
}

// Whatever happens to the directory's runs, sealing goes on.
func TestDirectoryNeverHoldsUpSealing(t *testing.T) {
	s, store := tieringtest.New(1), &stuck{Store: memory.New(memory.Options{})}
	o := options(s, store)
	o.AttemptTimeout = time.Hour
	sealer := start(t, o)
	rng := rand.New(rand.NewSource(1))
	for range 30 {
		fill(s, rng, 2, 4, 50)
		if err := sealer.Roll(ctx(t)); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, "an upload of a run that hangs", func() bool { return store.hung.Load() > 0 })
	if m := s.Manifest(); len(m.Runs) != 0 || len(m.Segments) != 30 {
		t.Fatalf("%d runs, %d segments", len(m.Runs), len(m.Segments))
	}
}

// hangsOnce never finishes the first GET of a run's footer.
type hangsOnce struct {
	object.Store
	hung atomic.Bool
}

func (s *hangsOnce) GetRange(ctx context.Context, key string, at int64, p []byte) (int, error) {
	if strings.Contains(key, "/runs/") && len(p) == format.RunFooterLen && s.hung.CompareAndSwap(false, true) {
		<-ctx.Done()
		return 0, object.Ended(ctx, "get", key)
	}
	return s.Store.GetRange(ctx, key, at, p)
}

// A GET that does not end costs a merge one attempt.
func TestHangingGetOfAMergeIsRepeated(t *testing.T) {
	s, store := tieringtest.New(1), &hangsOnce{Store: memory.New(memory.Options{})}
	o := options(s, store)
	o.AttemptTimeout = 50 * time.Millisecond
	sealer := start(t, o)
	rng := rand.New(rand.NewSource(1))
	for range 64 {
		fill(s, rng, 2, 4, 50)
		if err := sealer.Roll(ctx(t)); err != nil {
			t.Fatal(err)
		}
	}
	if err := sealer.Settle(ctx(t)); err != nil {
		t.Fatal(err)
	}
	if m := s.Manifest(); len(m.Runs) != 1 || m.Runs[0].Level != 2 || !store.hung.Load() {
		t.Fatalf("expected one run of level 2 after a GET that hung, found %+v", m.Runs)
	}
}

// A run that hangs is to be merged, while other runs are due all the time and
// succeed: it is done without in the end, and runs do not pile up.
func TestHangingRunUnderSteadyLoad(t *testing.T) {
	s, store := tieringtest.New(1), faulty.New(memory.New(memory.Options{}), 1)
	o := options(s, store)
	o.AttemptTimeout = 5 * time.Millisecond
	sealer := start(t, o)
	rng := rand.New(rand.NewSource(1))
	round := func() {
		for range 8 {
			fill(s, rng, 1, 2, 50)
			if err := sealer.Roll(ctx(t)); err != nil {
				t.Fatal(err)
			}
		}
		// Not Settle: the next segments come while the merge fails.
		eventually(t, "a run of level 1", func() bool { return len(s.Manifest().LevelZero()) < 8 })
	}
	round()
	store.SetObject(format.ObjectKey(cluster, s.Manifest().Runs[0].Key), faulty.Ailment{Hangs: true})
	merged := func() bool { return s.Manifest().Runs[0].Level > 1 }
	for n := 0; !merged(); n++ {
		if n > 200 {
			t.Fatalf("%d runs, and none is merged", len(s.Manifest().Runs))
		}
		round()
	}
}

// The age of what waits counts from when it was written, not from when this
// leader first saw it.
func TestNewSealerSealsWhatIsOld(t *testing.T) {
	s, store := tieringtest.New(1), memory.New(memory.Options{})
	s.OldestUnixMilli = time.Now().Add(-2 * time.Hour).UnixMilli()
	fill(s, rand.New(rand.NewSource(1)), 1, 1, 10)
	start(t, options(s, store)) // SegmentAge is an hour
	eventually(t, "everything in the store", func() bool { _, ok := s.Pending(); return !ok })
}

// Another leader has committed a run under the same id: ours is refused, and
// both of its objects are known as orphans.
func TestRefusedRunIsGivenUp(t *testing.T) {
	s, store := tieringtest.New(1), memory.New(memory.Options{})
	s.OnRun = func(run format.RunRow) (bool, error) {
		s.OnRun = func(format.RunRow) (bool, error) { return false, errors.New("enough") }
		other := run
		other.Key = format.Name{Kind: format.KindRun, Shard: 1, Term: 9, Number: uint64(run.ID)}.Key()
		s.PutRun(other)
		return false, tiering.ErrRefused
	}
	sealer := start(t, options(s, store))
	rng := rand.New(rand.NewSource(1))
	for range 8 {
		fill(s, rng, 1, 1, 10)
		if err := sealer.Roll(ctx(t)); err != nil {
			t.Fatal(err)
		}
	}
	has := func(k format.Kind) bool {
		return slices.ContainsFunc(sealer.GivenUp(), func(n format.Name) bool { return n.Kind == k && n.Number == 1 })
	}
	eventually(t, "both names given up", func() bool { return has(format.KindRun) && has(format.KindFence) })
}

// What a commit replaces is garbage by that commit, the fence object too.
func TestReplacedFenceObjectIsGarbage(t *testing.T) {
	s, store := tieringtest.New(1), memory.New(memory.Options{})
	sealer := start(t, options(s, store))
	rng := rand.New(rand.NewSource(1))
	var replaced string
	for i := range 16 {
		fill(s, rng, 1, 1, 10)
		if err := sealer.Roll(ctx(t)); err != nil {
			t.Fatal(err)
		}
		if err := sealer.Settle(ctx(t)); err != nil {
			t.Fatal(err)
		}
		if i == 7 {
			replaced = s.Manifest().Fence.Key
		}
	}
	name, err := format.ParseName(replaced)
	if err != nil || !slices.Contains(s.Garbage(), name) {
		t.Fatalf("%q is not among %v: %v", replaced, s.Garbage(), err)
	}
}

// However old a shard becomes, no run outgrows its bound: what would be larger
// becomes an inner run above those that are there, and every segment stays named.
func TestRunsAreBounded(t *testing.T) {
	const bound = 200 << 10
	s, store := tieringtest.New(1), memory.New(memory.Options{})
	o := options(s, store)
	o.RunBytes = bound
	sealer := start(t, o)
	var refs []format.PartitionRef
	for i := range format.PartitionRef(300) {
		refs = append(refs, i)
	}
	for range 8*8*8 + 1 {
		s.Append(refs, func(_ format.PartitionRef, next int64) batch.Batch { return makeBatch(next, 1, 1, next) })
		if err := sealer.Roll(ctx(t)); err != nil {
			t.Fatal(err)
		}
	}
	if err := sealer.Settle(ctx(t)); err != nil {
		t.Fatal(err)
	}
	if m := s.Manifest(); len(m.Runs) != 1 || m.Runs[0].Level != 3 {
		t.Fatalf("expected one run of level 3, found %+v", m.Runs)
	}
	var gone []string
	for _, n := range s.Garbage() { // nothing of which anybody needs
		gone = append(gone, format.ObjectKey(cluster, n.Key()))
	}
	if _, err := store.Delete(ctx(t), gone); err != nil || len(gone) == 0 {
		t.Fatal(gone, err)
	}
	checkStore(t, s, store)
	runs := 0
	err := store.List(ctx(t), format.Prefix(cluster, format.KindRun), "", func(i object.Info) bool {
		if runs++; i.Size > bound {
			t.Errorf("%s has %d bytes", i.Key, i.Size)
		}
		return true
	})
	// What an inner run stands above is no orphan.
	oo := tiering.OrphanOptions{Cluster: cluster, Manifests: []*format.Manifest{s.Manifest()}, Terms: map[uint32]uint64{1: 9}, Now: time.Now()}
	dead := 0
	if _, lerr := tiering.ListOrphans(ctx(t), store, oo, func(o tiering.Orphan) bool {
		if o.Name.Kind != format.KindFence {
			dead++
		}
		return true
	}); err != nil || lerr != nil {
		t.Fatal(err, lerr)
	}
	if m := s.Manifest(); runs-dead < 8*8 {
		t.Fatalf("%d runs, %d of them orphans; %+v", runs, dead, m.Runs)
	}
}

// lateAnswer commits the 16th segment, and answers with an error once it is in a run.
type lateAnswer struct {
	*tieringtest.Shard
	all chan struct{}
}

func (l *lateAnswer) CommitSegment(ctx context.Context, row format.SegmentRow) (format.SegmentID, error) {
	id, err := l.Shard.CommitSegment(ctx, row)
	if id != 16 {
		return id, err
	}
	close(l.all)
	for tick := time.Tick(time.Millisecond); len(l.Manifest().Runs) < 2 && ctx.Err() == nil; {
		<-tick
	}
	return 0, errors.New("no answer")
}

func (l *lateAnswer) CommitRun(ctx context.Context, run format.RunRow, replaces []uint32, fence format.FenceRow, garbage []format.Name) error {
	select {
	case <-l.all:
	case <-ctx.Done():
	}
	return l.Shard.CommitRun(ctx, run, replaces, fence, garbage)
}

// A name that is in use is never given up: a listing would call it an orphan where
// the run that names it is lost.
func TestCommitWithoutAnAnswer(t *testing.T) {
	s, store := tieringtest.New(1), memory.New(memory.Options{})
	l := &lateAnswer{s, make(chan struct{})}
	o := options(s, store)
	o.Source, o.Committer = l, l
	sealer := start(t, o)
	rng := rand.New(rand.NewSource(1))
	for range 17 {
		fill(s, rng, 2, 4, 50)
		if err := sealer.Roll(ctx(t)); err != nil {
			t.Fatal(err)
		}
	}
	for _, row := range segments(t, s, store) {
		n, err := format.ParseName(row.Key)
		if err != nil || slices.Contains(sealer.GivenUp(), n) {
			t.Fatalf("segment %d is in use and given up: %v", row.ID, err)
		}
	}
}

// Objects of one shard that hang do not take the turn of the broker's other shards.
func TestHangingSegmentsLeaveTheTurn(t *testing.T) {
	store, shared := faulty.New(memory.New(memory.Options{}), 1), tiering.NewMemory(tiering.DefaultMemory)
	rng := rand.New(rand.NewSource(1))
	begin := func(id uint32, committed func(format.SegmentRow, []byte)) (*tieringtest.Shard, *tiering.Sealer) {
		s := tieringtest.New(id)
		o := options(s, store)
		o.Memory, o.AttemptTimeout, o.Committed = shared, time.Hour, committed
		return s, start(t, o)
	}
	seal := func(s *tieringtest.Shard, sealer *tiering.Sealer) {
		for range 8 {
			fill(s, rng, 1, 2, 50)
			if err := sealer.Roll(ctx(t)); err != nil {
				t.Fatal(err)
			}
		}
	}
	seal(begin(1, func(row format.SegmentRow, _ []byte) {
		if row.ID == 1 {
			store.SetObject(format.ObjectKey(cluster, row.Key), faulty.Ailment{Hangs: true})
		}
	}))
	eventually(t, "a GET that hangs", func() bool { return store.Counts(object.OpGet).Injected > 0 })
	s, sealer := begin(2, nil)
	seal(s, sealer)
	settle(t, sealer)
	if len(s.Manifest().Runs) != 1 {
		t.Fatal("no run")
	}
}
