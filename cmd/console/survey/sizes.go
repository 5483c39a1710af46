package survey

import (
	"context"
	"sync"
	"time"

	"thermocline/ingest/partition"
	"thermocline/metadata"
)

const (
	// partitionsAtOnce are read under a shard's lock.
	partitionsAtOnce = 512
	// A rate is the mean since a count that is one to two rateOver old, while somebody
	// looks. Nothing is counted for nobody, so that a first look has no rates.
	rateOver  = 5 * time.Second
	rateStale = time.Minute
)

// Size is what a topic holds, in one copy.
type Size struct {
	// Told counts the partitions that are in these figures: those whose leaders answer.
	Told int `json:"told_partitions"`
	// Records counts offsets: compaction, transactions and a failover that skips offsets leave fewer records.
	Records int64 `json:"records"`
	// Hot bytes are in the brokers' logs and not uploaded yet, Cold ones in the store.
	Hot  int64 `json:"hot_bytes"`
	Cold int64 `json:"cold_bytes"`
	// Rate is absent until the topic has been looked at twice within a minute.
	Rate *float64 `json:"records_per_second,omitempty"`

	ends int64 // the sum of the high watermarks
}

// Add counts another size in.
func (z *Size) Add(other Size) {
	z.Told, z.Records, z.Hot, z.Cold, z.ends = z.Told+other.Told, z.Records+other.Records, z.Hot+other.Hot, z.Cold+other.Cold, z.ends+other.ends
	if z.Rate == nil {
		z.Rate = other.Rate
	} else if other.Rate != nil {
		z.Rate = new(*z.Rate + *other.Rate)
	}
}

// census has the sizes of topics in each shard.
type census = map[metadata.ShardID]map[string]Size

var askSizes = newQuestion("sizes", quick, func(s *Station, _ context.Context, _ struct{}) census {
	c := census{}
	for _, r := range s.led() {
		c[r.ID] = sizesIn(r.State())
	}
	s.growth.rate(c, time.Now())
	return c
})

// Sizes tells what each topic holds. The answer is shared, and a second old at most.
func (s *Station) Sizes() map[string]Size {
	return s.sizes.get(recentFor, func() map[string]Size {
		told, _ := askSizes.askAll(s.ctx, s, struct{}{})
		all := map[string]Size{}
		for _, topics := range union(told) {
			for name, z := range topics {
				z.Add(all[name])
				all[name] = z
			}
		}
		return all
	})
}

func sizesIn(set *partition.Set) map[string]Size {
	sizes := map[string]Size{}
	for some := set.Partitions(0, partitionsAtOnce, nil); len(some) > 0; some = set.Partitions(some[len(some)-1].Ref, partitionsAtOnce, some[:0]) {
		for _, p := range some {
			z := sizes[p.Topic]
			z.Add(Size{Told: 1, Records: max(0, p.HW-p.LogStart), Hot: p.HotBytes, Cold: p.ColdBytes, ends: p.HW})
			sizes[p.Topic] = z
		}
	}
	return sizes
}

// growth remembers two earlier counts.
type growth struct {
	mu           sync.Mutex
	older, newer count
}

type count struct {
	at time.Time
	of census
}

// rate sets the rates in c, and may keep it.
func (g *growth) rate(c census, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch age := now.Sub(g.newer.at); {
	case age > rateStale:
		g.older, g.newer = count{now, c}, count{now, c}
	case age > rateOver:
		g.older, g.newer = g.newer, count{now, c}
	}
	took := now.Sub(g.older.at).Seconds()
	for shard, topics := range c {
		for name, z := range topics {
			// A partition that has moved here brings offsets along that are no growth.
			if was := g.older.of[shard][name]; took > 0 && was.Told == z.Told {
				z.Rate = new(float64(max(0, z.ends-was.ends)) / took)
				topics[name] = z
			}
		}
	}
}
