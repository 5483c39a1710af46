//go:build chaos

package chaos

import (
	"context"
	"testing"
	"time"

	"thermocline/localstack/processes"
)

// TestAvailableAfterSmallPackets prints how long it takes until the other brokers take the writes of one whose
// links pass only small packets. The clients are new ones, so none of their own time-outs counts.
func TestAvailableAfterSmallPackets(t *testing.T) {
	const attempt = 300 * time.Millisecond

	ctx := t.Context()
	w, c := start(t, *seed, processes.Options{})
	o := &operator{w: w}
	must(t, o.renewProbe(ctx))

	for victim := range founders {
		must(t, leadsAgain(ctx, w, victim))
		heal := injectAt(t, w, "small-packets", victim)

		began := time.Now()
		must(t, await(ctx, "every partition takes a large record", func() error {
			within, cancel := context.WithTimeout(ctx, attempt)
			defer cancel()
			return o.write(within, probeBytes)
		}))
		w.Say("  every partition takes writes after %.1f s", time.Since(began).Seconds())

		heal()
		must(t, w.AwaitWhole(ctx))
	}
	must(t, c.Verify(ctx))
}
