package sim

import (
	"flag"
	"testing"
)

var transactionSeeds = flag.Uint64("sim.transactions", 30, "number of seeds with transactions, from -sim.from on")

// TestTransactions runs seeds with producers of transactions: none is torn, lost or
// doubled, none hangs, and readers see what is committed.
func TestTransactions(t *testing.T) {
	var total TransactionCounts
	for seed := *fromFlag; seed < *fromFlag+*transactionSeeds; seed++ {
		res, err := Run(Options{Seed: seed, Transactions: true})
		if err != nil {
			t.Fatal(err)
		}
		total.Add(res.Transactions)
	}
	t.Logf("%d seeds: %+v", *transactionSeeds, total)
	if total.Committed == 0 || total.Aborted == 0 || total.Fenced == 0 || total.Repeated == 0 || total.Skipped == 0 || total.Offsets == 0 || total.Unstable == 0 {
		t.Error("nothing happened: the simulator does not test it")
	}
}
