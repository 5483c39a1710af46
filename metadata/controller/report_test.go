package controller

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/metadata/memory"
)

func TestAReportTellsThatItIsStale(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := memory.New()
		defer s.Close()
		n := newNode(context20(t), t, s, 1, nil)
		defer n.stop()
		for _, away := range []bool{false, true, false} {
			s.SetUnavailable(away)
			<-time.After(8 * time.Second)
			if age := n.ctl.Report().StaleSeconds; (age > 0) != away {
				t.Errorf("store away: %v; stale for %d s", away, age)
			}
			if waits := n.ctl.Report().Waits; strings.Contains(waits, "does not respond") != away {
				t.Errorf("store away: %v; balancing waits since %q", away, waits)
			}
		}
	})
}
