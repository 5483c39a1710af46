package controller

import (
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
		}
	})
}
