package survey

import (
	"fmt"
	"slices"
)

const (
	// unevenFrom is how many times the mean load a broker may carry without a notice.
	unevenFrom = 1.5
	// loadLeast is the bytes a second below which no load is worth a word.
	loadLeast = 100_000
)

// judgeLoads finds a broker that has taken in far more than its share, in each part of the last quarter of an hour.
// It says nothing while a broker has not run for that long, since the others may have stood in for it.
func (c *Cluster) judgeLoads() {
	serving := slices.DeleteFunc(slices.Clone(c.Brokers), func(b Broker) bool {
		replicas := c.shardsWith(func(_ *Shard, r Replica) bool { return r.Broker == b.ID })
		replaced := b.State == Away && len(replicas) == 0
		return b.Reader || b.Drained || replaced
	})
	if slices.ContainsFunc(c.Transfers, Transfer.isUnderWay) || slices.ContainsFunc(serving, func(b Broker) bool { return len(b.loads) != loadSpans }) {
		return
	}

	var means [loadSpans]float64
	for _, b := range serving {
		for span, load := range b.loads {
			means[span] += load / float64(len(serving))
		}
	}

	for _, b := range serving {
		var own, mean float64
		uneven := true
		for span, load := range b.loads {
			own += load
			mean += means[span]
			uneven = uneven && load >= loadLeast && load >= unevenFrom*means[span]
		}

		if uneven {
			c.find(Notice, "brokers", fmt.Sprintf("broker %d has taken %.1f times the mean of the brokers' writes for a quarter of an hour", b.ID, own/mean),
				"`thermocline cluster balance` exchanges busy partitions for quieter ones, and keeps each topic spread over the brokers. "+
					"If this notice is still there ten minutes later, run it again. If that does not help, and no replicas were placed by hand, "+
					"give the busiest partition's topic more partitions, or its records other keys.")
		}
	}
}
