package produce

import (
	"fmt"
	"testing"

	"thermocline/ingest/internal/backend"
)

func TestALargeRequestTakesSeveralTurns(t *testing.T) {
	var proposals []proposal
	for _, result := range []int{0, 1, 2, noResult, 3, 4, 4, 4, 5} {
		proposals = addCommand(proposals, &backend.Target{}, nil, turnBytes/2, result)
	}

	var found string
	for _, p := range proposals {
		found += fmt.Sprint(p.results)
	}
	if expected := "[0 1][2 -1 3][4 4 4][5]"; found != expected {
		t.Errorf("expected the results %s, found %s", expected, found)
	}
}
