package move_test

import (
	"flag"
	"regexp"
	"strings"
	"testing"

	"thermocline/ingest/partition"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first world's seed")
	worlds    = flag.Uint64("worlds", 40, "how many worlds TestSimulatedMoves runs")
)

// simulate runs a world, and returns what was violated in it, if anything.
func simulate(seed uint64, b bugs, lossy bool) (w *world, found violation) {
	w = newWorld(seed, b)
	w.lossy = lossy
	defer w.view.Close()
	defer func() {
		switch r := recover().(type) {
		case nil:
		case violation:
			found = r
		default:
			panic(r)
		}
	}()
	for range 1200 {
		w.event()
	}
	w.settle()
	return w, ""
}

func TestSimulatedMoves(t *testing.T) {
	var given, kept, restores int
	for seed := *firstSeed; seed < *firstSeed+*worlds; seed++ {
		w, found := simulate(seed, bugs{}, false)
		if found != "" {
			t.Errorf("-seed %d -worlds 1: %s", seed, found)
		}
		given, kept, restores = given+w.given, kept+w.kept, restores+w.restores
	}
	if t.Logf("%d moves given, %d kept, %d restores", given, kept, restores); min(given, kept, restores) == 0 {
		t.Error("the worlds have not tried everything")
	}
}

// Shards are rebuilt with a loss at any moment, also both ends of a move, and again and again.
// Never have two a partition, in the end one has, and no write is missing but a lost shard's last.
func TestSimulatedMovesWithLosses(t *testing.T) {
	var doubts, disowned int
	for seed := *firstSeed; seed < *firstSeed+*worlds; seed++ {
		w, found := simulate(seed, bugs{}, true)
		if found != "" {
			t.Errorf("-seed %d -worlds 1: %s", seed, found)
		}
		doubts, disowned = doubts+w.doubts, disowned+w.disowned
	}
	if t.Logf("%d sources in doubt, %d partitions disowned", doubts, disowned); min(doubts, disowned) == 0 {
		t.Error("the worlds have not tried everything")
	}
}

func TestPlantedBugs(t *testing.T) {
	for name, c := range map[string]struct {
		bugs
		shows string
	}{
		"write while frozen":      {bugs{Bugs: partition.Bugs{WriteWhileFrozen: true}}, "slot . has forked"},
		"adopt without sequences": {bugs{Bugs: partition.Bugs{AdoptWithoutSequences: true}}, "written twice"},
		"serve undecided":         {bugs{serveUndecided: true}, "forked|sequence"},
		"drop unasked":            {bugs{dropUnasked: true}, "missing|stuck"},
		"decide by belief":        {bugs{decideByBelief: true}, "missing|stuck"},
		"presume given":           {bugs{presumeGiven: true}, "forked|sequence"},
		"depart at once":          {bugs{departAtOnce: true}, "missing"},
		"same epochs":             {bugs{sameEpochs: true}, "epoch goes back"},
		"skip confirm":            {bugs{skipConfirm: true}, "leads away"},
		"adopt unarchived":        {bugs{adoptUnarchived: true}, "missing"},
		"release all":             {bugs{releaseAll: true}, "has let go"},
		"loss: forget freeze":     {bugs{forgetFreeze: true}, "two owners"},
		"loss: keep unasked":      {bugs{keepUnasked: true}, "two owners"},
		"loss: former notices":    {bugs{believeFormerLife: true}, "missing"},
		"loss: late partition":    {bugs{keepLatePartition: true}, "forked|stuck"},
		"loss: slot begins anew":  {bugs{beginSlotAnew: true}, "slot . has forked|stuck"},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := uint64(1); seed <= 100; seed++ {
				if _, found := simulate(seed, c.bugs, strings.HasPrefix(name, "loss")); regexp.MustCompile(c.shows).MatchString(string(found)) {
					t.Logf("seed %d: %s", seed, found)
					return
				}
			}
			t.Error("no world has found it")
		})
	}
}
