package index

import (
	"testing"
	"time"
)

// Two fetches read the clock at the border of a period, and the later one comes first.
func TestATimeThatComesLateResetsNoCountOfStreams(t *testing.T) {
	var all traffic
	var first, second stream
	border := time.Unix(0, 0).Add(100 * streamActive)

	all.count(&first, border)
	all.count(&second, border.Add(-time.Millisecond))

	if found := all.streams(border); found != 2 {
		t.Errorf("expected 2 streams, found %d", found)
	}
}
