package survivor

import (
	"errors"
	"strings"
	"testing"
	"time"

	"thermocline/ingest/insync/lease"
	"thermocline/metadata"
)

var recoveredAt = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

// lookLeased plans the recovery of a broker that holds a lease, and that the record in force names.
func (r *ruin) lookLeased(held lease.Lease, lostBy time.Time, do func(*Plan)) {
	r.with(func(o Options) {
		o.Leases, o.Now, o.LostBy = lease.Table{1: held}, recoveredAt, lostBy
		p, err := Look(r.t.Context(), o)
		r.must(err)
		do(p)
	})
}

func TestProofNeedsALease(t *testing.T) {
	earlier := recoveredAt.Add(-time.Hour)
	for name, x := range map[string]struct {
		held           lease.Lease
		lostBy         time.Time
		strict         bool
		doubt, assumes string
	}{
		"it holds":                  {held: lease.Lease{Until: recoveredAt.UnixMilli() + 1}},
		"it never had one":          {doubt: "no lease"},
		"it has run out":            {held: lease.Lease{Until: earlier.UnixMilli()}, doubt: "complete until 2026-03-01T11:00:00Z"},
		"the clock was set back":    {held: lease.Lease{Until: recoveredAt.Add(time.Hour).UnixMilli()}, doubt: "complete until"},
		"it saw the others go down": {held: lease.Lease{Until: earlier.UnixMilli(), Lost: true}, assumes: "not started again after 2026-03-01T11:00:00Z"},
		"they were lost in time":    {held: lease.Lease{Until: earlier.UnixMilli()}, lostBy: earlier, assumes: "--lost-by"},
		"they were lost later":      {held: lease.Lease{Until: earlier.UnixMilli()}, lostBy: earlier.Add(time.Second), doubt: "complete until"},
		"ack.policy strict":         {strict: true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRuin(t)
			r.register(r.meta, metadata.Broker{ID: 1, Replica: 1, AcksInSync: true, AcksLeased: !x.strict})
			r.record(lastTerm, true, 1, 2, 3)
			r.lookLeased(x.held, x.lostBy, func(p *Plan) {
				s := p.Shards[0]
				says := func(text, want string) bool { return strings.Contains(text, want) && (text == "") == (want == "") }
				if !says(s.Doubt, x.doubt) || !says(s.Assumes, x.assumes) {
					t.Errorf("expected the doubt %q and the assumption %q, found %q and %q", x.doubt, x.assumes, s.Doubt, s.Assumes)
				}
				if table, changed := p.Leases(); changed != (name == "it holds") || changed && !table[1].Lost {
					t.Errorf("the leases become %v", table)
				}
			})
		})
	}
}

// An interrupted recovery ends as it began, however late it is repeated.
func TestInterruptedRecoveryKeepsItsVerdict(t *testing.T) {
	for _, proven := range []bool{true, false} {
		r := newRuin(t)
		r.record(lastTerm, true, 1, 2, 3)
		first := lease.Lease{Until: 1, Lost: proven}
		r.lookLeased(first, time.Time{}, func(p *Plan) { r.must(p.claim(t.Context())) })
		r.lookLeased(lease.Lease{Until: 1}, time.Time{}, func(p *Plan) {
			if err := p.Carry(t.Context(), false); errors.Is(err, ErrUnproven) == proven {
				t.Errorf("begun with a proof: %v; repeated: %v", proven, err)
			}
		})
	}
}
