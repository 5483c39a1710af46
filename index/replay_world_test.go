package index_test

import (
	"bytes"
	"cmp"
	"context"
	"flag"
	"fmt"
	"math"
	"math/rand"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/tieringtest"
	"thermocline/wal/batch"
)

var (
	replaySeeds = flag.Int64("replay.seeds", 80, "how many random replays TestRandomReplays tries")
	replayFirst = flag.Int64("replay.first", 0, "the first of their seeds")
)

// trouble is what is unusual in a replay. Each has checks that still hold.
type trouble int

const (
	noTrouble trouble = iota
	flakyStore
	hangingObject
	lostObject
	// pausedPartition is left out of the fetches until all others have been read.
	pausedPartition
	// stuckPartition is asked for at the same offset until all others have been read.
	stuckPartition
	// retryingClient goes back to one partition's start after every third turn, until all others have been read.
	retryingClient
	// backingOffClient has a stuckPartition, which it pauses for a second after each turn.
	backingOffClient
	// bufferingClient leaves out the partitions whose records it has not worked off.
	bufferingClient
	wildTimestamps
	// lateJoiner is first asked for half a second after the others.
	lateJoiner
	troubles
)

// replayed is one partition of a replay, with all its batches. Markers have the time of the batch that follows.
type replayed struct {
	ref     format.PartitionRef
	batches []batch.Batch
	times   []int64
	// at is the batch that comes next.
	at, turns int
	buffered  bool
}

func (p *replayed) ended() bool { return p.at == len(p.batches) }

// replayWorld is one consumer of a random history, on the test's own clock.
type replayWorld struct {
	t       *testing.T
	rng     *rand.Rand
	trouble trouble
	*bucket
	objects *faulty.Store
	reader  *index.Reader
	fetcher *index.Fetcher
	parts   []*replayed
	bytes   int64

	// step is the time between two appends.
	step           int64
	drift          time.Duration
	maxBytes       int
	partitionBytes int
	maxWait        time.Duration

	// ill is the key of the object that hangs or is lost. odd is the partition that is paused, stuck or wild.
	ill string
	odd *replayed
	// free is of a topic without a drift, and has records for every fetch.
	free   *replayed
	buffer []*replayed
	began  time.Time
	// resumeAt is when a backingOffClient asks for the odd partition again.
	resumeAt time.Time
	// stalls sums up the long waits for records.
	stalls time.Duration
}

func oneOf[T any](rng *rand.Rand, values ...T) T { return values[rng.Intn(len(values))] }

func newReplayWorld(t *testing.T, seed int64, planted string) *replayWorld {
	rng := rand.New(rand.NewSource(seed))
	w := &replayWorld{t: t, rng: rng, trouble: trouble(seed % int64(troubles)), step: 60_000}
	w.bucket = &bucket{shard: tieringtest.New(1), mem: memory.New(memory.Options{})}
	w.write(oneOf(rng, 2, 5, 20, 60), oneOf(rng, 3, 12, 70))

	w.maxBytes = oneOf(rng, 20<<10, 200<<10, 2<<20)
	w.partitionBytes = oneOf(rng, 8<<10, 64<<10, 1<<20)
	w.maxWait = oneOf(rng, 10*time.Millisecond, 500*time.Millisecond, time.Minute)
	if rng.Intn(2) == 0 || w.trouble >= pausedPartition {
		w.drift = time.Duration(oneOf[int64](rng, 1, 5, 30)*w.step) * time.Millisecond
	}

	w.objects = faulty.New(w.mem, uint64(seed))
	w.objects.SetLink(faulty.Link{FirstByte: oneOf(rng, 0, 5*time.Millisecond, 25*time.Millisecond), BytesPerSecond: 80 << 20})
	w.reader = newReader(t, w.objects, index.Options{DataBytes: oneOf[int64](rng, 4<<20, 256<<20), Connections: oneOf(rng, 8, 32)})
	w.fetcher = index.NewFetcher(w.reader)
	w.fetcher.Plant(planted)
	t.Cleanup(w.fetcher.Close)
	return w
}

func (w *replayWorld) startSealer() *tiering.Sealer {
	sealer, err := tiering.Start(tiering.Options{
		Cluster: cluster, Shard: 1, Term: 1, Source: w.shard, Committer: w.shard, Store: w.mem,
		SegmentBytes: 1 << 40, SegmentAge: time.Hour, Tick: time.Hour, PaceFactor: -1,
	})
	if err != nil {
		w.t.Fatal(err)
	}
	return sealer
}

// write makes a history of 300 steps. A partition has a batch in each step, or in one of up to 100.
func (w *replayWorld) write(partitions, segments int) {
	const steps = 300
	sealer := w.startSealer()
	defer sealer.Stop()

	every := make([]int, partitions)
	for i := range every {
		every[i] = oneOf(w.rng, 1, 1, 3, 10, 100)
		w.parts = append(w.parts, &replayed{ref: format.PartitionRef(i)})
	}
	every[0], w.odd = 1, w.parts[0]

	size := oneOf(w.rng, 200, 30_000/partitions)
	for step := range steps {
		for i, p := range w.parts {
			if (step+i)%every[i] == 0 {
				w.append(p, step, size)
			}
		}
		if (step+1)*segments/steps > step*segments/steps {
			if err := sealer.Roll(w.t.Context()); err != nil {
				w.t.Fatal(err)
			}
		}
	}

	if err := sealer.Settle(w.t.Context()); err != nil {
		w.t.Fatal(err)
	}
}

func (w *replayWorld) append(p *replayed, step, size int) {
	at := int64(step)*w.step + w.rng.Int63n(w.step)
	add := func(o batch.BuilderOptions, stamp int64) {
		b := batch.NewBuilder(o).Add(stamp, nil, make([]byte, size+w.rng.Intn(size*3/4))).Build()
		w.shard.Append([]format.PartitionRef{p.ref}, func(format.PartitionRef, int64) batch.Batch { return b })

		p.batches, p.times = w.shard.Partition(p.ref).Batches, append(p.times, at)
		w.bytes += int64(len(b))
	}

	if w.rng.Intn(20) == 0 {
		add(batch.BuilderOptions{Control: true}, time.Now().UnixMilli())
	}

	stamp := at
	if w.trouble == wildTimestamps && p == w.odd && step%50 == 0 {
		stamp = oneOf(w.rng, -1, 0, at+1000*w.step, math.MaxInt64)
	}
	add(batch.BuilderOptions{}, stamp)
}

// run replays everything, and returns the first rule that was broken.
func (w *replayWorld) run() error {
	consumer := w.fetcher.NewConsumer()
	w.begin()

	// With its trouble, the consumer gets all that the trouble does not touch.
	if err := w.replay(consumer, w.untouched); err != nil {
		return err
	}
	if most := 2*index.Patience + time.Second; w.stalls > most && w.trouble != flakyStore {
		return fmt.Errorf("the others have waited for %v, expected %v at the most", w.stalls, most)
	}

	fetched := w.reader.Stats().GetBytes
	if w.trouble == noTrouble && fetched > 3*w.bytes+1<<20 {
		return fmt.Errorf("%d bytes were fetched for %d", fetched, w.bytes)
	}

	w.objects.SetObject(format.ObjectKey(cluster, w.ill), faulty.Ailment{})
	w.odd = nil
	return w.replay(consumer, func(*replayed) bool { return true })
}

func (w *replayWorld) begin() {
	w.began = time.Now()
	if last := len(w.parts) - 1; w.trouble == pausedPartition && last > 1 && w.rng.Intn(2) == 0 {
		w.parts, w.free = w.parts[:last], w.parts[last]
	}
	if w.trouble == flakyStore {
		w.objects.SetFaults(faulty.Faults{Unavailable: 0.05, Burst: 3, Hang: 0.01, Cut: 0.1})
	}
	if w.trouble != hangingObject && w.trouble != lostObject {
		return
	}

	// Looking for the object also loads the directories. Data is what is in trouble here.
	w.ill = w.objectOf(w.odd, w.rng.Intn(len(w.odd.batches)))
	w.objects.SetObject(format.ObjectKey(cluster, w.ill), faulty.Ailment{Hangs: w.trouble == hangingObject, Lost: w.trouble == lostObject})
}

func (w *replayWorld) objectOf(p *replayed, i int) (key string) {
	err := w.reader.EachExtent(w.t.Context(), w.partition(p.ref), p.batches[i].BaseOffset(), func(x *index.Extent) bool {
		key = x.Key()
		return false
	})
	if err != nil {
		w.t.Fatal(err)
	}
	return key
}

// untouched tells whether a partition's next batch must come in spite of the trouble.
func (w *replayWorld) untouched(p *replayed) bool {
	switch w.trouble {
	case pausedPartition, stuckPartition, retryingClient, backingOffClient:
		return p != w.odd || p.turns == 0
	case hangingObject, lostObject:
		return w.objectOf(p, p.at) != w.ill
	}
	return true
}

// replay fetches until no partition that is expected to go on has records left.
func (w *replayWorld) replay(consumer uint64, expected func(*replayed) bool) error {
	last := time.Now()
	for slices.ContainsFunc(w.parts, func(p *replayed) bool { return !p.ended() && expected(p) }) {
		before := w.progress()
		if err := w.fetch(consumer); err != nil {
			return err
		}

		waited := time.Since(last)
		if waited > 2*time.Minute {
			return fmt.Errorf("no progress for %v", waited)
		}
		if w.progress() > before {
			if last = time.Now(); waited > time.Second || w.trouble == backingOffClient && waited > time.Second/2 {
				w.stalls += waited
			}
		}
	}
	return nil
}

func (w *replayWorld) progress() (batches int) {
	for _, p := range w.parts {
		if w.trouble != retryingClient || p != w.odd {
			batches += p.at
		}
	}
	return batches
}

// fetch asks as a broker does, and checks the response.
func (w *replayWorld) fetch(consumer uint64) error {
	req := index.FetchRequest{Consumer: consumer, MaxBytes: w.maxBytes, MinOne: true, MayGrow: w.trouble == lateJoiner}
	var asked []*replayed
	for _, p := range w.parts {
		paused := w.trouble == pausedPartition && p == w.odd && p.turns > 0 || p == w.odd && time.Now().Before(w.resumeAt)
		late := w.trouble == lateJoiner && p == w.odd && time.Since(w.began) < 500*time.Millisecond
		if !p.ended() && !p.buffered && !paused && !late {
			read := index.ReadRequest{Partition: w.partition(p.ref), Offset: p.batches[p.at].BaseOffset(), MaxBytes: w.partitionBytes}
			req.Reads, asked = append(req.Reads, index.FetchRead{ReadRequest: read, MaxDrift: w.drift}), append(asked, p)
		}
	}

	if w.free != nil {
		req.Reads = append(req.Reads, index.FetchRead{ReadRequest: index.ReadRequest{Partition: w.partition(w.free.ref), MaxBytes: w.partitionBytes}})
		asked = append(asked, w.free)
	}

	ctx, cancel := context.WithTimeout(w.t.Context(), w.maxWait)
	defer cancel()
	answers, stalled := w.fetcher.Fetch(ctx, req)

	got := map[*replayed][]byte{}
	var err error
	for i, a := range answers {
		if a.Data != nil {
			got[asked[i]] = bytes.Join(a.Data.Pieces, nil)
			a.Data.Sent(a.Data.Bytes, a.Data.NextOffset)
			a.Data.Release()
		}
		if a.Err != nil && w.trouble != flakyStore && (w.ill == "" || w.untouched(asked[i])) {
			err = fmt.Errorf("partition %d: %w", asked[i].ref, a.Err)
		}
	}

	pause := time.Millisecond
	if stalled {
		pause = 100 * time.Millisecond
	}
	<-time.After(pause)
	return cmp.Or(err, w.checkLimits(got), w.checkOldestFirst(asked, got), w.take(got), w.checkTurns(), w.checkWild())
}

func (w *replayWorld) checkLimits(got map[*replayed][]byte) error {
	total, oversized := 0, 0
	for _, b := range got {
		if total += len(b); len(b) > w.partitionBytes {
			oversized++
		}
	}

	oneBatch := false
	for p, b := range got {
		oneBatch = oneBatch || len(b) == len(p.batches[p.at]) && (len(b) > w.partitionBytes || len(got) == 1)
	}
	if oversized > 1 || (oversized == 1 || total > w.maxBytes) && !oneBatch {
		return fmt.Errorf("a response has %d bytes, and %d partitions above their limit", total, oversized)
	}
	return nil
}

// checkOldestFirst wants the oldest of the partitions whose turn it is in the response. A partition's age
// is known only to lie between its last batch and its next one.
func (w *replayWorld) checkOldestFirst(asked []*replayed, got map[*replayed][]byte) error {
	if w.trouble != noTrouble || w.drift > 0 || w.maxWait < time.Minute {
		return nil
	}

	least := slices.MinFunc(asked, func(a, b *replayed) int { return a.turns - b.turns }).turns
	served, waiting := int64(math.MaxInt64), int64(math.MaxInt64)
	for _, p := range asked {
		if _, has := got[p]; has && p.turns == least {
			served = min(served, p.times[max(p.at-2, 0)])
		} else if p.turns == least {
			waiting = min(waiting, p.times[p.at])
		}
	}

	if least > 1 && served > waiting {
		return fmt.Errorf("the oldest partition of a response stands at %d, and one that waits at %d", served, waiting)
	}
	return nil
}

// take compares the records with the log, holds them to the drift, and moves on behind them.
func (w *replayWorld) take(got map[*replayed][]byte) error {
	slowest := int64(math.MaxInt64)
	for _, p := range w.parts {
		if !p.ended() {
			slowest = min(slowest, p.times[p.at])
		}
	}
	bounded := w.drift > 0 && (w.trouble == noTrouble || w.trouble == bufferingClient || w.trouble == lateJoiner)

	for _, p := range w.parts {
		rest, has := got[p]
		at := p.at
		for ; len(rest) > 0; at++ {
			if at == len(p.batches) || !bytes.HasPrefix(rest, p.batches[at]) {
				return fmt.Errorf("partition %d: batch %d is not what was written", p.ref, at)
			}
			if ahead := p.times[at] - slowest; bounded && ahead > w.drift.Milliseconds() && !p.batches[at].IsControl() {
				return fmt.Errorf("partition %d is %d ms ahead, with a drift of %v", p.ref, ahead, w.drift)
			}
			rest = rest[len(p.batches[at]):]
		}

		if has {
			w.noteTurn(p, at)
		}
	}

	for range min(1+w.rng.Intn(3), len(w.buffer)) {
		w.buffer[0].buffered = false
		w.buffer = w.buffer[1:]
	}
	return nil
}

func (w *replayWorld) noteTurn(p *replayed, next int) {
	p.turns++
	if w.trouble != stuckPartition && w.trouble != backingOffClient || p != w.odd {
		p.at = next
	}
	if w.trouble == backingOffClient && p == w.odd {
		w.resumeAt = time.Now().Add(time.Second)
	}
	if w.trouble == retryingClient && p == w.odd && (p.turns%3 == 0 || p.ended()) {
		p.at = 0
	}
	if w.trouble == bufferingClient {
		p.buffered, w.buffer = true, append(w.buffer, p)
	}
}

func (w *replayWorld) checkTurns() error {
	if w.trouble != noTrouble || w.drift > 0 {
		return nil
	}

	for _, p := range w.parts {
		for _, other := range w.parts {
			if !other.ended() && p.turns > other.turns+1 {
				return fmt.Errorf("partition %d has had %d turns, and partition %d only %d", p.ref, p.turns, other.ref, other.turns)
			}
		}
	}
	return nil
}

// checkWild wants a partition to keep up in spite of single wrong timestamps, if its batches are of similar sizes.
func (w *replayWorld) checkWild() error {
	if w.trouble != wildTimestamps || w.odd == nil || w.odd.ended() {
		return nil
	}

	for _, p := range w.parts {
		if p.at == 0 || p.batches[p.at-1].IsControl() {
			continue
		}
		if ahead := p.times[p.at-1] - w.odd.times[w.odd.at]; ahead > 3*w.drift.Milliseconds()+10*w.step {
			return fmt.Errorf("partition %d is %d ms ahead of one with a wrong timestamp, with a drift of %v", p.ref, ahead, w.drift)
		}
	}
	return nil
}

func randomReplay(t *testing.T, seed int64, planted string) (err error) {
	synctest.Test(t, func(t *testing.T) {
		w := newReplayWorld(t, seed, planted)
		if err = w.run(); err != nil {
			err = fmt.Errorf("seed %d (trouble %d, %d partitions, limits %d and %d, wait %v, drift %v): %w",
				seed, w.trouble, len(w.parts), w.maxBytes, w.partitionBytes, w.maxWait, w.drift, err)
		}
	})
	return err
}

// TestRandomReplays holds fairness, the drift and progress over random layouts, delays and failures.
func TestRandomReplays(t *testing.T) {
	for seed := *replayFirst; seed < *replayFirst+*replaySeeds; seed++ {
		if err := randomReplay(t, seed, ""); err != nil {
			t.Error(err)
		}
	}
}

func TestPlantedBugsOfReplaysAreFound(t *testing.T) {
	where := map[string]trouble{"endless patience": hangingObject, "believes any time": wildTimestamps, "forgets the absent": bufferingClient}
	for name := range index.PlantedBugs {
		var found error
		for i := int64(0); i < 200 && found == nil; i++ {
			found = randomReplay(t, i*int64(troubles)+int64(where[name]), name)
		}

		if found == nil {
			t.Errorf("no check has found the bug %q", name)
		}
		t.Logf("%s: %v", name, found)
	}
}
