package tiering

import (
	"testing"
	"time"
)

// The measured rate is too low when a load has just begun, and the log would fill meanwhile.
func TestAnUploadThatYieldsStillWorksOffItsBacklog(t *testing.T) {
	const backlog = 256 << 20
	p, now := pace{factor: 1.5}, time.Unix(1000, 0)
	p.observe(now, backlog, Pending{Bytes: backlog, LinkWaits: 1})

	if got := took(&p, now, backlog); got > yieldWithin || got < yieldWithin*9/10 {
		t.Errorf("expected the backlog to take about %v, found %v", yieldWithin, got)
	}
}
