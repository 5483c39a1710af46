package sim

import (
	"flag"
	"testing"
)

var rollbackSeeds = flag.Uint64("sim.rollback", 30, "number of seeds in which disks are rolled back")

// TestRollbacks: with all other faults, disks go back to earlier copies, and no checker fires.
func TestRollbacks(t *testing.T) {
	seen := map[string]int{}
	for seed := *fromFlag; seed < *fromFlag+*rollbackSeeds; seed++ {
		res, err := Run(Options{Seed: seed, Rollback: true, InSync: seed%3 > 0})
		if err != nil {
			t.Error(err)
		}
		seen["rollbacks of one disk"] += res.Rollbacks.One
		seen["rollbacks of two disks"] += res.Rollbacks.Two
	}
	requireAll(t, seen)
}
