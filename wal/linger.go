package wal

import "time"

const (
	// lingerFactor times what a group takes may pass until the next one begins.
	lingerFactor = 5
	// lingerBytes is a group that is worth its sync.
	lingerBytes = 512 << 10
	// lingerSharers is how many appends a second must have shared a group with another.
	lingerSharers = 250
	// lingerSharersWaiting is how many keep it going. Waiting makes appends share groups, so after one
	// burst even a load that had no need of it would pass lingerSharers for good.
	lingerSharersWaiting = 3 * lingerSharers
)

// linger delays small groups while many appends are under way. Syncs back to back keep the device, and the
// host of a virtual machine, so busy that the slowest acknowledgements wait much longer than this delay.
//
// It does not delay a writer that is alone, or anybody on a disk that takes Options.Linger by itself.
// Its times are those of Options.Clock.
type linger struct {
	most    time.Duration // Options.Linger
	sharers rate
	on      bool // since the last of the rate's windows
	// took is a group's usual duration, and began the start of the last one.
	took, began time.Duration
}

// wrote takes a group that had so many appends with entries.
func (g *linger) wrote(began, ended time.Duration, appends int) {
	if appends > 0 {
		const weight = 8
		g.took, g.began = g.took+(min(ended-began, g.most)-g.took)/weight, began
		if g.sharers.add(ended, int64(appends-1)); g.sharers.window == ended {
			g.on = g.sharers.perSecond >= lingerSharersWaiting || !g.on && g.sharers.perSecond >= lingerSharers
		}
	}
}

// delay is how long a group of so many bytes waits for more.
func (g *linger) delay(now time.Duration, bytes int64) time.Duration {
	if bytes == 0 || bytes >= lingerBytes || !g.on {
		return 0
	}
	return max(0, g.began+min(lingerFactor*g.took, g.most)-now)
}
