package survey

import (
	"slices"
	"testing"
)

// A drained broker takes no writes. In the mean, it would make all others look overloaded.
func TestADrainedBrokerDoesNotLowerTheMeanLoad(t *testing.T) {
	steady := func(rate float64) []float64 { return slices.Repeat([]float64{rate}, loadSpans) }
	c := Cluster{Brokers: []Broker{
		{ID: 1, loads: steady(1_200_000)},
		{ID: 2, loads: steady(1_000_000)},
		{ID: 3, loads: steady(0), Drained: true},
	}}

	if c.judgeLoads(); len(c.Findings) > 0 {
		t.Errorf("expected no notice, found %+v", c.Findings)
	}
}

func TestAReplacedBrokerDoesNotHideAnUnevenLoad(t *testing.T) {
	c := Cluster{Brokers: []Broker{
		{ID: 1, loads: slices.Repeat([]float64{1_000_000}, loadSpans)},
		{ID: 2, loads: make([]float64, loadSpans)},
		{ID: 3, State: Away},
	}}

	if c.judgeLoads(); len(c.Findings) != 1 {
		t.Errorf("expected a notice, found %+v", c.Findings)
	}
}
