package sim

import (
	"errors"
	"flag"
	"testing"
)

var rotSeeds = flag.Uint64("sim.rot", 60, "number of seeds in which bits rot")

// rotting has nodes restart often, and no disk lost: it may hold the one intact copy.
func rotting(seed uint64, rot Rot) Options {
	return Options{Seed: seed, Rot: rot, InSync: seed%4 < 2, tune: func(p *plan) { p.crashEvery, p.crashAll, p.loseEvery = 900, true, 0 }}
}

// TestRot: with all other faults, and damage in all logs, no checker fires and every log
// is whole in the end.
func TestRot(t *testing.T) {
	headers, mended, loans := 0, 0, 0
	for seed := *fromFlag; seed < *fromFlag+*rotSeeds; seed++ {
		res, err := Run(rotting(seed, Rot{On: true}))
		if err != nil {
			t.Error(err)
		}
		headers, mended, loans = headers+res.Rot.Headers, mended+res.Rot.Mended, loans+res.Rot.Substitutes
	}
	t.Logf("%d headers damaged, %d entries mended, %d states lent", headers, mended, loans)
	if headers == 0 || mended == 0 || loans == 0 {
		t.Error("the simulator does not test all of it")
	}
}

func TestRotFindsMistakes(t *testing.T) {
	for name, c := range map[string]struct {
		plant   func(*Options)
		checker string
		// first is the seed at which the checker last fired.
		first uint64
	}{
		"leads though damaged":   {func(o *Options) { o.Rot.LeadDamaged = true }, "liveness", 28},
		"asks for payloads only": {func(o *Options) { o.Rot.NoSubstitutes = true }, "liveness", 1},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := c.first; seed < c.first+500; seed++ {
				o := rotting(seed, Rot{On: true})
				c.plant(&o)
				var found *Failure
				if _, err := Run(o); errors.As(err, &found) && found.Checker == c.checker {
					t.Logf("found with seed %d", seed)
					return
				}
			}
			t.Error("not found")
		})
	}
}
