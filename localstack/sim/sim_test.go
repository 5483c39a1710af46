package sim

import (
	"flag"
	"os"
	"runtime/debug"
	"testing"
)

var (
	seedsFlag = flag.Int("sim.seeds", 1000, "number of seeds")
	seedFlag  = flag.Uint64("sim.seed", 0, "run this seed only")
	stepFlag  = flag.Int("sim.step", 0, "internal: a worker takes every step-th seed")
	fromFlag  = flag.Uint64("sim.from", 1, "first seed")
	hashFlag  = flag.Bool("sim.hash", false, "print each run's hash (with -sim.step=1)")
)

func TestMain(m *testing.M) {
	flag.Parse()
	debug.SetGCPercent(400) // short runs, little that lives
	os.Exit(m.Run())
}

func runSeeds(t *testing.T, first uint64, n int, step uint64) {
	var total Counts
	events := 0
	for i := range uint64(n) {
		seed := first + i*step
		res, err := Run(Options{Seed: seed, InSync: seed%5 < 2, Survivor: seed%5 == 0, Leases: seed%10 == 1, Memory: seed%7 == 3, NoFastPath: seed%11 == 4})
		if err != nil {
			t.Fatal(err)
		}
		if *hashFlag {
			t.Logf("seed %d hash %016x", seed, res.Hash)
		}
		total.Add(res.Counts)
		events += res.Events
	}
	t.Logf("%d seeds, %d events: %+v", n, events, total)
	if n >= 100 {
		total.check(t)
	}
}

// check sees that everything that the simulator is for has happened.
func (c Counts) check(t *testing.T) {
	for _, x := range []struct {
		what string
		n    int
	}{
		{"acked", c.Acked}, {"resent", c.Resent}, {"dropped", c.Dropped}, {"refused", c.Refused}, {"crashes", c.Crashes},
		{"elections", c.Elections}, {"transfers", c.Transfers}, {"snapshots", c.Snapshots}, {"streams", c.Streams},
		{"tiered", c.Tiered}, {"fetches", c.Fetches}, {"cold fetches", c.ColdFetches}, {"latest", c.Latest},
		{"lost", c.Lost}, {"duplicated", c.Duplicated}, {"corrupted", c.Corrupted}, {"held", c.Held},
		{"log failures", c.LogFailures}, {"unknown", c.Unknown}, {"deletes", c.Deletes},
		{"changes of replicas", c.Changes}, {"woken polls", c.Woken},
		{"disks lost", c.DisksLost}, {"replicas replaced", c.Replaced},
		{"appends refused by a full log", c.Full}, {"leaders back at a full log", c.Choked}, {"streams broken off", c.Broken},
		{"messages forged", c.Forged},
		{"coordinator writes", c.SlotWrites}, {"coordinator slots loaded", c.SlotLoads},
	} {
		if x.n == 0 {
			t.Errorf("nothing %s in all seeds: the simulator does not test it", x.what)
		}
	}
}
