package fair

import "testing"

// If the virtual time ran ahead of the items that wait, a new flow would begin behind them.
func TestAQuietFlowPassesABacklogThatNeverEnds(t *testing.T) {
	const busy, quiet, waiting = 1, 2, 16
	var q Queue[int]
	for range waiting {
		q.Push(busy, large, busy)
	}

	for round := range 1000 {
		q.Push(quiet, large/16, quiet)
		if flow, _ := q.Pop(); flow != quiet {
			t.Fatalf("round %d: expected the quiet flow's item, found one of flow %d", round, flow)
		}

		q.Pop()
		q.Push(busy, large, busy)
	}
}
