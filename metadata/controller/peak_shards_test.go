package controller

import "testing"

func TestAllShardsOfABrokerCountForThePeakLoad(t *testing.T) {
	shards, topics, loads := brokersWithRates([]int64{75}, []int64{50}, []int64{75})
	shards[2].Home = shards[0].Home

	if peak := peakLoad(nil, shards, topics, loads); peak != 1.5 {
		t.Errorf("expected a peak of 1.5 times the mean, found %.2f", peak)
	}
}
