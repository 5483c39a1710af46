package controller

import "thermocline/metadata"

// getWorse tells whether some moves would make the loads clearly less even. A broker may lead
// few partitions for a good reason: it has given a shard away, since one of its own is busy.
func (loads partitionLoads) getWorse(moves []Relocation, shards []*metadata.Shard, topics []*metadata.Topic) bool {
	before := peakLoad(nil, shards, topics, loads)
	after := peakLoad(moves, shards, topics, loads)
	return after > unevenAbove && after > (1+rateNoise/2)*before
}

// swapsAlone evens the loads as far as that leaves each shard its number of partitions.
func (loads partitionLoads) swapsAlone(shards []*metadata.Shard, topics []*metadata.Topic) []Relocation {
	placed := destinations(topics)
	swapBusy(shards, topics, placed, loads)

	swaps := relocations(topics, placed)
	if (1+rateNoise/2)*peakLoad(swaps, shards, topics, loads) > peakLoad(nil, shards, topics, loads) {
		return nil // They would not relieve the busiest broker.
	}
	return swaps
}

// peakLoad is how many times the mean load the busiest broker leads after some moves.
func peakLoad(moves []Relocation, shards []*metadata.Shard, topics []*metadata.Topic, loads partitionLoads) float64 {
	rateOf := partitionRates(loads, topics)

	rates := map[metadata.ShardID]int64{}
	for _, t := range topics {
		for p := range int32(len(t.Shards)) {
			rates[destination(t, p)] += rateOf(t, p)
		}
	}
	for _, m := range moves {
		rates[destination(m.Topic, m.Partition)] -= rateOf(m.Topic, m.Partition)
		rates[m.To] += rateOf(m.Topic, m.Partition)
	}

	var peak, total int64
	led := map[metadata.BrokerID]int64{}
	for _, s := range shards {
		led[s.Home] += rates[s.ID]
		total += rates[s.ID]
		peak = max(peak, led[s.Home])
	}
	return float64(peak) * float64(len(led)) / float64(max(total, 1))
}
