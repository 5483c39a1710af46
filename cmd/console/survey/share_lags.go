package survey

import (
	"context"
	"slices"
	"time"

	"thermocline/cmd/console/lag"
	"thermocline/ingest/partition"
	"thermocline/ingest/replica"
	"thermocline/metadata"
)

// A share group's state is not in its coordinator slot but in its partitions, so its lag is
// the sum of what their leaders report.

// shareLag is a share group's lag in the partitions of one topic that one shard has.
type shareLag struct {
	Group   string `json:"group"`
	Records int64  `json:"records"`
	// Worst is the start offset in the partition with the largest lag, which is Most.
	Worst Place `json:"worst"`
	Most  int64 `json:"most"`
}

func (l *shareLag) add(other shareLag) {
	l.Records += other.Records
	if l.Group == "" || other.Most > l.Most {
		l.Group, l.Most, l.Worst = other.Group, other.Most, other.Worst
	}
}

// shareSums adds up lags by group and topic, for as many as a history has room.
type shareSums map[lag.Key]shareLag

func (sums shareSums) add(l shareLag) {
	key := lag.Key{Group: l.Group, Topic: l.Worst.Topic}
	if sum, known := sums[key]; known || len(sums) < lag.MaxSeries {
		sum.add(l)
		sums[key] = sum
	}
}

func (s *Station) shareLagsIn(r *replica.Replica) (lags []shareLag) {
	sums := shareSums{}
	for key, shares := range partition.SharesIn(r.State()) {
		v, ok := r.State().View(key)
		row := s.o.View.TopicByID(key.Topic)

		// While a partition moves, two shards may have it.
		if !ok || row == nil || row.ShardOf(key.Partition) != r.ID {
			continue
		}

		for _, share := range shares {
			behind := share.Lag(v.LogStart, v.HW)
			start := Place{Topic: row.Name, Partition: key.Partition, Offset: share.Start}
			sums.add(shareLag{Group: share.Group, Records: behind, Worst: start, Most: behind})
		}
	}

	for _, l := range sums {
		lags = append(lags, l)
	}
	return lags
}

var askShareLags = newQuestion("share lags", quick, func(s *Station, _ context.Context, _ struct{}) map[metadata.ShardID][]shareLag {
	byShard := map[metadata.ShardID][]shareLag{}
	for _, r := range s.led() {
		byShard[r.ID] = s.shareLagsIn(r)
	}
	return byShard
})

// shareLags leaves out a topic of which a partition has no leader: the rest would look like progress.
func (s *Station) shareLags() (lags []Lag) {
	told, _ := askShareLags.askAll(s.ctx, s, struct{}{})
	byShard := union(told)

	sums := shareSums{}
	for _, some := range byShard {
		for _, l := range some {
			sums.add(l)
		}
	}

	missing := func(id metadata.ShardID) bool {
		_, ok := byShard[id]
		return !ok
	}
	for key, l := range sums {
		if row := s.o.View.Topic(key.Topic); row != nil && !slices.ContainsFunc(row.Shards, missing) {
			lags = append(lags, Lag{Group: l.Group, Records: l.Records, Worst: l.Worst, Measured: time.Now().UnixMilli()})
		}
	}
	return lags
}

// shareLagsToKeep are for the history. Only brokers that hold share state keep one, so that
// a cluster without share groups sends no requests for it.
func (s *Station) shareLagsToKeep() []Lag {
	for _, r := range s.o.Replicas.All() {
		if len(partition.SharesIn(r.State())) > 0 {
			return s.shareLags()
		}
	}
	return nil
}
