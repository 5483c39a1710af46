package sleep

import (
	"math/rand/v2"
	"time"
)

// Backoff is a pause between attempts that starts at Min and doubles up to Max. It has no state:
// the caller counts the attempts.
type Backoff struct{ Min, Max time.Duration }

// Pause returns the pause after it has doubled n times, so Min for 0. It never exceeds Max.
func (b Backoff) Pause(n int) time.Duration {
	if n = max(n, 0); b.Min > b.Max>>n { // Shifting Max instead cannot overflow.
		return b.Max
	}
	return b.Min << n
}

// Jittered returns a random time between half of Pause and all of it, so that callers that have
// failed together do not retry together.
func (b Backoff) Jittered(n int) time.Duration {
	half := b.Pause(n) / 2
	return half + rand.N(half+1)
}
