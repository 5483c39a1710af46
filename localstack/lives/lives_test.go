package lives

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/ingest/partition"
)

var (
	seeds     = flag.Uint64("lives.seeds", 40, "how many lives to run")
	firstSeed = flag.Uint64("lives.first", 1, "the seed of the first life")
	showSteps = flag.Bool("lives.steps", false, "list the steps of lives that pass, too")
)

func TestLives(t *testing.T) {
	// Reading a snapshot allocates megabytes, and little stays in use.
	previous := debug.SetGCPercent(800)
	t.Cleanup(func() { debug.SetGCPercent(previous) })
	pages := startPagedServer(t)
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { live(t, seed, pages) })
		})
	}
}

// In these lives a recovery takes shards back to before a topic's deletion, and another one follows.
func TestDeletedTopicsOutlastTwoRecoveries(t *testing.T) {
	pages := startPagedServer(t)
	for _, seed := range []uint64{1319, 1384} {
		synctest.Test(t, func(t *testing.T) { live(t, seed, pages) })
	}
}

// In 16037 a restore to a time lacks a segment that was uploaded after a recovery without a loss.
// In 910160 a partition moves just after the time that is restored.
// The others need what the model knows of revived topics, namesakes and moving slots.
func TestLivesThatOnceFailed(t *testing.T) {
	pages := startPagedServer(t)
	for _, seed := range []uint64{16015, 16037, 20183, 20415, 20454, 910160} {
		synctest.Test(t, func(t *testing.T) { live(t, seed, pages) })
	}
}

// life is one run of the model. Only the test's goroutine changes it, or one that this waits for.
type life struct {
	t     *testing.T
	ctx   context.Context
	seed  uint64
	rand  *rand.Rand
	began time.Time
	steps []string

	options
	bucket   *bucket
	pages    *pagedServer
	broker   *broker
	copies   []*machine // of the broker's machine, since the last restore or recovery
	history  *history
	registry *registry
	// backup is nil in a life without a copier.
	backup *backup
	// promotes tells that the copy is promoted now and then.
	promotes bool
	// shardWasLost tells that a shard has been left without a leader at some time.
	shardWasLost bool
	// namesakeWasKept tells that a recovery has left the records of a topic in its shards, which it does not serve.
	namesakeWasKept bool
	// skipOffsets is --skip-offsets of a recovery.
	skipOffsets int64
	// recoveredEnds are where the partitions ended in the states from which the last recovery went on.
	recoveredEnds map[partition.Key]int64
	// harmed, if set, chooses the objects that are harmed in turn.
	harmed func(key string) bool
	clients
}

// options differ from life to life, so that rare combinations are common in some.
type options struct {
	shards int
	// age is restore.age.ms, window restore.window.ms.
	age, window time.Duration
	// How often, from 0 to 1, a tool goes back to a time, lists through short pages, lacks a
	// snapshot, lacks the marker, or reads a copy of the bucket, and a message of a move is lost.
	toTime, shortPages, lostSnapshot, lostMarker, copied, lostMessage float64
	// lostSegments picks the segments that runs of the tools lack; nil: they lack none. It is a
	// source of its own, so that a life can be repeated without that.
	lostSegments *rand.Rand
}

const (
	deleteDelay = 20 * time.Minute // tiering.delete.delay.ms
	segmentAge  = 30 * time.Second // tiering.segment.ms
)

// actions are what may happen next. A life leaves out some of those that are not always there.
var actions = []struct {
	do     func(*life)
	weight int
	always bool
}{
	{(*life).produce, 20, true},
	{(*life).wait, 12, true},
	{(*life).uploadOne, 5, true},
	{(*life).snapshotOne, 4, true},
	{(*life).checkpoint, 4, true},
	{(*life).transact, 18, false},
	{(*life).commitOffset, 5, false},
	{(*life).takeProducerIDs, 2, false},
	{(*life).manySegments, 2, false},
	{(*life).createTopic, 2, false},
	{(*life).deleteTopic, 3, false},
	{(*life).deleteRecords, 3, false},
	{(*life).move, 6, false},
	{(*life).maintain, 6, false},
	{(*life).changeLeader, 3, false},
	{(*life).loseShard, 1, false},
	{(*life).restart, 1, false},
	{(*life).erase, 1, false},
	{(*life).copyMachine, 3, false},
	{(*life).revert, 2, false},
	{(*life).recoverShards, 2, false},
	{(*life).dryRun, 6, false},
	{(*life).replay, 5, false},
	{(*life).replayDeleted, 3, false},
	{(*life).giveUpRestore, 1, false},
	{(*life).restore, 3, false},
}

func live(t *testing.T, seed uint64, pages *pagedServer) { newLife(t, seed, pages).run() }

func newLife(t *testing.T, seed uint64, pages *pagedServer) *life {
	l := &life{t: t, ctx: t.Context(), seed: seed, rand: rand.New(rand.NewPCG(seed, 0)), began: time.Now(), pages: pages, history: &history{}, registry: newRegistry(seed)}
	sometimes := func(p float64) float64 { return pick(l, []float64{0, p}) }
	l.options = options{
		shards: 2 + l.rand.IntN(2),
		age:    pick(l, []time.Duration{2 * time.Minute, 2 * time.Minute, 20 * time.Minute}),
		window: pick(l, []time.Duration{0, time.Hour}),
		toTime: pick(l, []float64{0, 0.5, 0.8}), shortPages: sometimes(0.1), lostSnapshot: sometimes(0.3),
		lostMarker: sometimes(0.15), copied: sometimes(0.3), lostMessage: sometimes(0.15),
	}
	if seed%2 == 1 {
		l.lostSegments = rand.New(rand.NewPCG(seed, 1))
	}
	l.note("%d shards, restore.age.ms %v, restore.window.ms %v", l.shards, l.age, l.window)
	return l
}

func (l *life) run() {
	var deck []func(*life)
	for _, a := range actions {
		if a.always || l.chance(0.6) {
			for range a.weight {
				deck = append(deck, a.do)
			}
		}
	}
	if l.promotes {
		deck = append(deck, slices.Repeat([]func(*life){(*life).promote}, len(deck)/20)...)
	}
	defer l.end()
	l.found()
	l.createTopic()
	l.createTopic()
	for range 30 + l.rand.IntN(90) {
		l.sleep(time.Duration(1+l.rand.IntN(300)) * time.Millisecond)
		if pick(l, deck)(l); l.broker == nil {
			return
		}
		l.useRegistry(false)
		l.backup.step()
	}
	l.backup.finish()
	l.checkRunning()
	l.replay()
	l.restore()
}

// end stops all goroutines, and lists the steps of a life that has failed.
func (l *life) end() {
	l.backup.stop()
	if l.broker != nil {
		l.stop()
	}
	if l.t.Failed() || *showSteps {
		l.t.Logf("the life of seed %d, which `make lives SEED=%[1]d` repeats:\n%s", l.seed, strings.Join(l.steps, "\n"))
	}
}

// note adds a line to the list of steps.
func (l *life) note(format string, args ...any) {
	l.steps = append(l.steps, fmt.Sprintf("%12s  %s", l.clock(time.Now()), fmt.Sprintf(format, args...)))
}

// clock shows a time as the life's age.
func (l *life) clock(at time.Time) string { return at.Sub(l.began).Truncate(time.Millisecond).String() }

func (l *life) failf(format string, args ...any) {
	l.t.Helper()
	if l.backup != nil && l.backup.bug != noBug {
		panic(caught(fmt.Sprintf(format, args...)))
	}
	l.t.Fatalf("seed %d: %s", l.seed, fmt.Sprintf(format, args...))
}

func (l *life) must(err error) {
	l.t.Helper()
	if err != nil {
		l.failf("unexpected error: %v", err)
	}
}

// sleep advances the virtual clock, and returns when all other goroutines are idle.
func (l *life) sleep(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func (l *life) chance(p float64) bool { return l.rand.Float64() < p }

func pick[T any](l *life, list []T) T { return list[l.rand.IntN(len(list))] }
