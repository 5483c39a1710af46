package sim

import (
	"flag"
	"testing"
)

var moveSeeds = flag.Uint64("sim.moves", 24, "number of seeds with moves, from -sim.from on")

// TestMoves has partitions and slots move under producers, readers, coordinators and transactions.
func TestMoves(t *testing.T) {
	seen := map[string]int{}
	for seed := *fromFlag; seed < *fromFlag+*moveSeeds; seed++ {
		o := Options{Seed: seed, Moves: true, Transactions: seed%2 == 0, InSync: seed%3 == 0}
		res, err := Run(o)
		if err != nil {
			t.Fatal(err)
		}
		if seed%8 == 0 {
			if again, _ := Run(o); again.Hash != res.Hash {
				t.Fatalf("seed %d is two different runs", seed)
			}
		}
		c := res.Moves
		for what, n := range map[string]int{
			"partitions moved": c.Partitions, "slots moved": c.Slots, "open transactions moved": c.Open, "partitions kept": c.Kept,
			"leaders struck": c.Struck, "snapshots streamed": res.Counts.Streams, "replicas replaced": res.Counts.Replaced,
		} {
			seen[what] += n
		}
	}
	requireAll(t, seen)
}
