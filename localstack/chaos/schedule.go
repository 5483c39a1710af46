package chaos

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"time"
)

// Step is one fault or two at once, and the recovery from them.
type Step struct {
	Faults []Fault
	// Hold is how long they last at least.
	Hold time.Duration
	Seed uint64
}

// Schedule deals the faults out like cards: each comes once before any comes again. In the
// first pass each comes alone; later every second one has an ambient one on top.
func Schedule(seed uint64, faults []Fault) iter.Seq[Step] {
	ambient := slices.DeleteFunc(slices.Clone(faults), func(f Fault) bool { return !f.Ambient })
	return func(yield func(Step) bool) {
		rng := rand.New(rand.NewPCG(seed, 0))
		for first := true; ; first = false {
			for _, i := range rng.Perm(len(faults)) {
				// Short ones end in the middle of an election, long ones outlast leases and sessions.
				s := Step{Faults: []Fault{faults[i]}, Hold: time.Duration(500+rng.IntN(5000)) * time.Millisecond, Seed: rng.Uint64()}
				if !first && rng.IntN(4) == 0 {
					s.Hold *= 4
				}
				if !first && len(ambient) > 0 && rng.IntN(2) == 0 {
					s.Faults = append(s.Faults, ambient[rng.IntN(len(ambient))])
				}
				if !yield(s) {
					return
				}
			}
		}
	}
}

// Take carries out a step while the clients work. An operator checks what the cluster says meanwhile.
func (w *World) Take(ctx context.Context, s Step, c *Clients) error {
	if err := hire(ctx, w); err != nil {
		return err
	}

	began := c.records.Now()
	if err := w.endure(ctx, s, c); err != nil {
		return err
	}
	healed := time.Now()
	w.Say("  the cause is gone")
	if err := w.operator.recover(ctx, s); err != nil {
		return fmt.Errorf("after %s: %w", s.Faults[0].Name, err)
	}
	if err := errors.Join(w.AwaitWhole(ctx), c.AwaitProgress(ctx, Everybody)); err != nil {
		return fmt.Errorf("after %s: %w", s.Faults[0].Name, err)
	}
	w.Say("  all is well after %.1f s; the longest wait for an acknowledgement was %.1f s", time.Since(healed).Seconds(), c.longestWait(began).Seconds())
	return c.replaceOne(s.Seed)
}

func (w *World) endure(ctx context.Context, s Step, c *Clients) (err error) {
	var heals []func() error
	mend := func() (err error) {
		for _, heal := range slices.Backward(heals) {
			err = errors.Join(err, heal())
		}
		return err
	}
	defer func() { err = errors.Join(err, mend()) }()

	for i, f := range s.Faults {
		heal, failed := w.Inject(ctx, f.Name, s.Seed+uint64(i))
		heals = append(heals, heal)
		if failed != nil {
			return fmt.Errorf("%s: %w", f.Name, failed)
		}
	}
	injected := time.Now()
	pass(ctx, s.Hold)

	if err := w.operator.inspect(ctx, s); err != nil {
		return fmt.Errorf("during %s: %w", s.Faults[0].Name, err)
	}
	if f := s.Faults[0]; len(s.Faults) == 1 && f.Spared != Nobody {
		if err = c.AwaitProgress(ctx, f.Spared); err == nil && !f.OfEtcd {
			err = w.AwaitNewcomer(ctx)
		}
		if err != nil {
			return fmt.Errorf("during %s: %w", f.Name, err)
		}
	}
	if err := w.operator.respond(ctx, s, injected, mend); err != nil {
		return fmt.Errorf("during %s: %w", s.Faults[0].Name, err)
	}
	return nil
}
