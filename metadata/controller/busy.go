package controller

import (
	"cmp"
	"maps"
	"slices"

	"thermocline/metadata"
)

// Equal numbers of partitions are not equal loads. So where leaders have told what their partitions
// take in, two partitions swap their places if that evens the brokers out. Swaps leave each shard's
// number of partitions as it is, and each topic as even. A route is a pair of shards between which partitions go, all in one move.

// A pass swaps while a broker has more than above times the mean load. A swap must be worth as much
// as evening out two links that are leastGain of the mean above and below it.
type pass struct {
	above, leastGain float64
	newRoutes        bool
}

// refine swaps along routes that are taken anyway, which costs nothing.
var refine = pass{above: 1, leastGain: 0.002}

// Each new route is one more move, and a broker gets few. So the worst links have theirs first.
var openings = []pass{
	{above: 1.2, leastGain: 0.1, newRoutes: true},
	{above: 1.1, leastGain: 0.05, newRoutes: true},
	{above: 1.06, leastGain: 0.02, newRoutes: true},
}

const (
	// unevenAbove is from where on a request to balance goes by the loads. Less may be chance, since they are those of a minute or two.
	unevenAbove = 1.2
	// idleBelow is the bytes a second of a broker below which its load is no reason to move anything.
	idleBelow = 1000
	// rateNoise is the share by which the rates of equally busy partitions may differ. That is worth no new route.
	rateNoise = 0.1
	// swapsPerShard bounds the work of a pass.
	swapsPerShard = 8
	// newRoutesMax bounds the new routes from one broker. It makes one move at a time, and may pause a minute after each.
	newRoutesMax = 3
)

// link is one direction of a broker's network. What comes in also goes to its disk.
type link struct {
	broker metadata.BrokerID
	out    bool
}

// linksOf tells how often each link carries a shard's record: every replica receives it, and the leader
// sends it to the followers and the store.
func linksOf(s *metadata.Shard) map[link]float64 {
	uses := map[link]float64{{s.Home, true}: float64(len(s.Replicas))}
	for _, r := range s.Replicas {
		uses[link{r.Broker, false}] = 1
	}
	return uses
}

// weighed is a partition that may be swapped.
type weighed struct {
	topic     int // its index
	partition int
	rate      float64
	// from is where it is without this plan; to points into the plan.
	from metadata.ShardID
	to   *metadata.ShardID
}

// filled is a shard with what it will have. Rates are whole numbers, so sums of
// them do not depend on the order of a map.
type filled struct {
	*metadata.Shard
	links  map[link]float64
	topics map[int][]*weighed
	// pressure is the load of its busiest link.
	pressure float64
}

type swapper struct {
	shards []*filled
	byID   map[metadata.ShardID]*filled
	load   map[link]float64
	mean   float64
	routes map[[2]metadata.ShardID]bool
	// added counts the new routes from each broker.
	added map[metadata.BrokerID]int
	// led counts the partitions of each topic by the broker that is to lead them.
	led []map[metadata.BrokerID]int
	// leaving and returning spare improve its allocations.
	leaving, returning []*weighed
}

// partitionLoads has what the leader of each shard with partitions has told.
type partitionLoads map[metadata.ShardID]*metadata.PartitionLoads

// toldLoads is nil unless all have told.
func toldLoads(c *metadata.Cluster, topics []*metadata.Topic) partitionLoads {
	loads := partitionLoads{}
	for _, t := range topics {
		for _, id := range t.Shards {
			if loads[id] = c.PartitionLoads(id); loads[id] == nil {
				return nil
			}
		}
	}
	return loads
}

// releasesWithoutLoads do not tell the loads of partitions. The state version does not show that.
var releasesWithoutLoads = []string{"0.1.0", "0.2.0", "0.3.0"}

// loadsStayUntold tells whether a broker of such a release is to lead partitions, so that waiting is useless.
func loadsStayUntold(c *metadata.Cluster, topics []*metadata.Topic) bool {
	return slices.ContainsFunc(c.Shards, func(s *metadata.Shard) bool {
		home := c.Broker(s.Home)
		isThere := func(t *metadata.Topic) bool { return slices.Contains(t.Shards, s.ID) }
		return home != nil && slices.Contains(releasesWithoutLoads, home.Version) && slices.ContainsFunc(topics, isThere)
	})
}

// areUneven tells whether a broker leads more than unevenAbove times the mean load.
func (loads partitionLoads) areUneven(shards []*metadata.Shard) bool {
	led, total := map[metadata.BrokerID]int64{}, int64(0)
	for _, s := range shards {
		told := cmp.Or(loads[s.ID], &metadata.PartitionLoads{})
		rate := told.Rest
		for _, rates := range told.Busy {
			for _, r := range rates {
				rate += r
			}
		}

		led[s.Home] += rate
		total += rate
	}

	for _, rate := range led {
		if rate >= idleBelow && float64(rate) > unevenAbove*float64(total)/float64(len(led)) {
			return true
		}
	}
	return false
}

// merged has the busy partitions of all leaders. A partition may have moved since, so its present shard's row may lack it.
func (loads partitionLoads) merged() *metadata.PartitionLoads {
	all := &metadata.PartitionLoads{Busy: map[string]map[int32]int64{}}
	for _, told := range loads {
		for topic, rates := range told.Busy {
			if all.Busy[topic] == nil {
				all.Busy[topic] = map[int32]int64{}
			}
			for p, rate := range rates {
				all.Busy[topic][p] = max(all.Busy[topic][p], rate) // Both ends of a move may have told it.
			}
		}
	}
	return all
}

// partitionRates tells the bytes a second of any partition. Those that are not named as busy share the rest of their own shard.
func partitionRates(loads partitionLoads, topics []*metadata.Topic) func(*metadata.Topic, int32) int64 {
	told := loads.merged()

	quiet := map[metadata.ShardID]int64{}
	for _, t := range topics {
		for p, shard := range t.Shards {
			if _, named := told.Busy[t.Name][int32(p)]; !named {
				quiet[shard]++
			}
		}
	}

	return func(t *metadata.Topic, p int32) int64 {
		if rate, named := told.Busy[t.Name][p]; named {
			return rate
		}

		shard := t.Shards[p]
		if loads[shard] == nil {
			return 0
		}
		return loads[shard].Rest / quiet[shard]
	}
}

// swapBusy changes placed, which has the shard of each partition of each topic.
func swapBusy(shards []*metadata.Shard, topics []*metadata.Topic, placed [][]metadata.ShardID, loads partitionLoads) {
	s := newSwapper(shards)
	told := loads.merged()
	rateOf := partitionRates(loads, topics)

	for i, t := range topics {
		busy := told.Busy[t.Name]
		s.led = append(s.led, map[metadata.BrokerID]int{})
		for p, to := range placed[i] {
			from := destination(t, int32(p))
			s.routes[[2]metadata.ShardID{from, to}] = true

			shard := s.byID[to]
			if shard == nil || s.byID[from] == nil {
				continue // The topic's row is newer than the list of shards.
			}

			rate := rateOf(t, int32(p))
			s.add(shard, float64(rate))
			// Coordinators are not moved to make room for others.
			if !shard.Pinned && (busy != nil || !t.HasSlots()) {
				s.put(shard, &weighed{topic: i, partition: p, rate: float64(rate), from: from, to: &placed[i][p]})
			}
		}
	}

	for _, shard := range s.shards {
		for _, partitions := range shard.topics {
			slices.SortStableFunc(partitions, func(a, b *weighed) int {
				return cmp.Or(cmp.Compare(a.from, b.from), cmp.Compare(a.rate, b.rate), scattered(a.partition, b.partition))
			})
		}
	}

	for _, load := range s.load {
		s.mean += load
	}
	s.mean /= float64(len(s.load))

	s.relieve(refine)
	for _, opening := range openings {
		s.relieve(opening)
		s.relieve(refine)
	}
}

func newSwapper(shards []*metadata.Shard) *swapper {
	s := &swapper{
		byID: map[metadata.ShardID]*filled{}, load: map[link]float64{},
		routes: map[[2]metadata.ShardID]bool{}, added: map[metadata.BrokerID]int{},
	}
	for _, row := range shards {
		shard := &filled{Shard: row, links: linksOf(row), topics: map[int][]*weighed{}}
		s.byID[row.ID] = shard
		s.shards = append(s.shards, shard)
		s.add(shard, 0) // Idle links count for the mean.
	}
	return s
}

func (s *swapper) add(shard *filled, rate float64) {
	for l, times := range shard.links {
		s.load[l] += times * rate
	}
}

func (s *swapper) put(shard *filled, p *weighed) {
	*p.to = shard.ID
	shard.topics[p.topic] = append(shard.topics[p.topic], p)
	s.led[p.topic][shard.Home]++
}

func (s *swapper) remove(shard *filled, p *weighed) {
	shard.topics[p.topic] = slices.DeleteFunc(shard.topics[p.topic], func(q *weighed) bool { return q == p })
	s.led[p.topic][shard.Home]--
}

// relieve takes load off the shards of the busiest links, until the pass is content or nothing helps.
func (s *swapper) relieve(p pass) {
	stuck := map[*filled]bool{}
	for range swapsPerShard * len(s.shards) {
		s.sortByPressure()
		next := slices.IndexFunc(s.shards, func(shard *filled) bool { return !stuck[shard] })
		if next < 0 || s.shards[next].pressure <= p.above*s.mean {
			return
		}

		best := swap{gain: 2 * (p.leastGain * s.mean) * (p.leastGain * s.mean)}
		for _, light := range slices.Backward(s.shards[next+1:]) {
			s.improve(&best, s.shards[next], light, p.newRoutes)
		}

		if best.out == nil {
			stuck[s.shards[next]] = true
		} else {
			s.take(best)
		}
	}
}

func (s *swapper) sortByPressure() {
	for _, shard := range s.shards {
		shard.pressure = 0
		for l := range shard.links {
			shard.pressure = max(shard.pressure, s.load[l])
		}
	}
	slices.SortStableFunc(s.shards, func(a, b *filled) int { return cmp.Compare(b.pressure, a.pressure) })
}

// swap sends out from heavy to light, and back the other way. Its gain is by how much the sum of
// the squares of the links' loads falls.
type swap struct {
	heavy, light *filled
	out, back    *weighed
	gain         float64
}

// improve replaces best if two shards have a better swap.
func (s *swapper) improve(best *swap, heavy, light *filled, newRoutes bool) {
	// Shifting a rate x from heavy to light gains x × (2 × slope − x × curve).
	var slope, curve float64
	for l, times := range heavy.links {
		slope += times * s.load[l]
		curve += times * (times - light.links[l])
	}
	for l, times := range light.links {
		slope -= times * s.load[l]
		curve += times * (times - heavy.links[l])
	}
	if slope <= 0 || slope*slope <= best.gain*curve {
		return // Not even the ideal x would do.
	}

	mayGo := func(p *weighed, to *filled) bool {
		return s.isRoute(p.from, to.ID) || newRoutes && s.added[s.byID[p.from].Home] < newRoutesMax
	}
	tryPairs := func() {
		for _, p := range s.leaving {
			if p.rate == 0 || !mayGo(p, light) {
				continue
			}
			for _, q := range s.returning {
				x := p.rate - q.rate
				if newRoutes && x < rateNoise*p.rate {
					continue
				}
				if gain := x * (2*slope - x*curve); gain > best.gain && mayGo(q, heavy) {
					*best = swap{heavy, light, p, q, gain}
				}
			}
		}
	}

	for _, topic := range slices.Sorted(maps.Keys(heavy.topics)) {
		s.leaving = appendDistinct(s.leaving[:0], heavy.topics[topic])
		s.returning = appendDistinct(s.returning[:0], light.topics[topic])
		tryPairs()
	}

	s.leaving = s.appendSurplus(s.leaving[:0], heavy, light)
	s.returning = s.appendSurplus(s.returning[:0], light, heavy)
	tryPairs()
}

// appendSurplus adds the partitions that can go to another shard in exchange for one of any topic. Their own
// topic stays as even, since the other broker leads fewer of its partitions.
func (s *swapper) appendSurplus(kept []*weighed, from, to *filled) []*weighed {
	for _, topic := range slices.SortedFunc(maps.Keys(from.topics), scattered) {
		if led := s.led[topic]; led[from.Home] > led[to.Home] {
			kept = appendDistinct(kept, from.topics[topic])
		}
	}
	return kept
}

// scattered orders topics or partitions so that any first few are a fair sample. Quiet partitions count with their
// shard's mean, and neighbours may all be idle.
func scattered(a, b int) int {
	const golden = 2654435761 // 2³² over the golden ratio
	return cmp.Compare(uint32(a)*golden, uint32(b)*golden)
}

// appendDistinct leaves out each partition that is like one that is there. The quiet ones from one shard all are,
// and comparing them in pairs would take seconds for a wide topic.
func appendDistinct(kept, partitions []*weighed) []*weighed {
	for _, p := range partitions {
		alike := func(q *weighed) bool { return p.rate == q.rate && p.from == q.from }
		if n := len(kept); n == 0 || !alike(kept[n-1]) && !slices.ContainsFunc(kept, alike) {
			kept = append(kept, p)
		}
	}
	return kept
}

func (s *swapper) isRoute(from, to metadata.ShardID) bool {
	return from == to || s.routes[[2]metadata.ShardID{from, to}]
}

func (s *swapper) addRoute(from, to metadata.ShardID) {
	if !s.isRoute(from, to) {
		s.routes[[2]metadata.ShardID{from, to}] = true
		s.added[s.byID[from].Home]++
	}
}

func (s *swapper) take(w swap) {
	shift := w.out.rate - w.back.rate
	s.add(w.heavy, -shift)
	s.add(w.light, shift)

	s.addRoute(w.out.from, w.light.ID)
	s.addRoute(w.back.from, w.heavy.ID)

	s.remove(w.heavy, w.out)
	s.remove(w.light, w.back)
	s.put(w.light, w.out)
	s.put(w.heavy, w.back)
}
