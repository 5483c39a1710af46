package produce

import (
	"fmt"
	"testing"

	"thermocline/ingest/internal/backend"
	"thermocline/wal/shard"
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

// takingOne is a shard that has room for one proposal.
type takingOne struct {
	backend.Replica
	full bool
}

func (r *takingOne) Propose(*shard.Proposal) error {
	if r.full {
		return shard.ErrBusy
	}
	r.full = true
	return nil
}

func TestARequestThatAdvancesOutlastsItsDeadline(t *testing.T) {
	replica, req := &takingOne{}, &request{conn: &Conn{}}
	part := func() *proposal {
		p := &proposal{replica: replica, req: req}
		p.Copied = func() { t.Fatal("a part was refused") }
		return p
	}

	l := &lanes{byShard: map[backend.Replica][]*proposal{replica: {part(), part(), part()}}, queued: 3}
	for left := 2; left >= 0; left-- {
		replica.full = false
		if l.advance(t.Context(), replica); l.queued != left {
			t.Fatalf("expected %d parts to wait, found %d", left, l.queued)
		}
	}
}
