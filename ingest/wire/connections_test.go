package wire

import (
	"testing"
	"time"
)

func TestPace(t *testing.T) {
	for name, most := range map[string]Limits{"of all": {Rate: 10, RateOnListener: NoLimit}, "of the listener": {Rate: NoLimit, RateOnListener: 10}} {
		var p pace
		began, took := time.Now(), time.Duration(0)
		for range 60 {
			took += p.next(began.Add(took), "A", most)
		}
		if other := p.next(began.Add(took), "B", most); took != 5*time.Second || (other > 0) != (most.Rate == 10) {
			t.Errorf("rate %s: 60 connections took %v, another listener waits %v", name, took, other)
		}
	}
}
