package controller

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"thermocline/metadata"
)

// Relocation is a partition that is to be in another shard.
type Relocation struct {
	Topic     *metadata.Topic
	Partition int32
	To        metadata.ShardID
}

// spread is spreadByLoad, where partitions can move.
func (w *Wishes) spread(shards []*metadata.Shard, topics []*metadata.Topic, loads partitionLoads) []Relocation {
	if w.NoSharedStore {
		return nil
	}
	return spreadByLoad(shards, topics, loads)
}

// Spread lists the moves of partitions that make each topic even over the brokers that lead
// shards, and then the numbers of all partitions, as Place would have. Moves that are wanted
// already count as done. Pinned shards neither give nor take.
func Spread(shards []*metadata.Shard, topics []*metadata.Topic) []Relocation {
	return spreadByLoad(shards, topics, nil)
}

// spreadByLoad is Spread, and lets the loads, if there are any, decide which partitions go where.
func spreadByLoad(shards []*metadata.Shard, topics []*metadata.Topic, loads partitionLoads) []Relocation {
	s := spreader{
		at: map[metadata.BrokerID][]metadata.ShardID{}, total: map[metadata.ShardID]int{},
		routes: map[metadata.ShardID][]route{}, lastTaker: map[metadata.BrokerID]metadata.BrokerID{},
	}
	for _, row := range unpinned(shards) {
		s.at[row.Home] = append(s.at[row.Home], row.ID)
	}
	if s.brokers = slices.Sorted(maps.Keys(s.at)); len(s.brokers) == 0 {
		return nil
	}
	placed := destinations(topics)
	for _, id := range slices.Concat(placed...) {
		s.total[id]++
	}
	for _, row := range unpinned(shards) {
		s.mean += float64(s.total[row.ID])
	}
	s.mean /= float64(len(unpinned(shards)))
	for _, totals := range []bool{false, true} {
		for i := range topics {
			s.even(placed[i], totals)
		}
	}
	if loads != nil {
		swapBusy(shards, topics, placed, loads)
	}
	return relocations(topics, placed)
}

// destinations has the destination of each partition of each topic.
func destinations(topics []*metadata.Topic) [][]metadata.ShardID {
	placed := make([][]metadata.ShardID, len(topics))
	for i, t := range topics {
		placed[i] = make([]metadata.ShardID, len(t.Shards))
		for p := range t.Shards {
			placed[i][p] = destination(t, int32(p))
		}
	}
	return placed
}

// relocations lists where placed differs from the destinations.
func relocations(topics []*metadata.Topic, placed [][]metadata.ShardID) (moves []Relocation) {
	for i, t := range topics {
		for p, to := range placed[i] {
			if to != destination(t, int32(p)) {
				moves = append(moves, Relocation{t, int32(p), to})
			}
		}
	}
	return moves
}

// destination is the shard that a partition will be in.
func destination(t *metadata.Topic, p int32) metadata.ShardID {
	return cmp.Or(t.Wanted[p], t.Shards[p])
}

// spreader knows where shards are at home, and how many partitions each will have.
type spreader struct {
	brokers []metadata.BrokerID
	at      map[metadata.BrokerID][]metadata.ShardID
	total   map[metadata.ShardID]int
	mean    float64 // of total
	// routes are where each shard sends partitions so far. They are used again where that is as
	// good: all that takes one route is one move, and moves are paced.
	routes map[metadata.ShardID][]route
	// lastTaker is where each broker's newest route leads.
	lastTaker map[metadata.BrokerID]metadata.BrokerID
}

type route struct {
	to   metadata.ShardID
	home metadata.BrokerID
}

// even changes the shards of one topic's partitions until no broker has two more than
// another; with totals also where that leaves the topic as even, and helps the sums.
func (s *spreader) even(placed []metadata.ShardID, totals bool) {
	in := map[metadata.ShardID][]int{}
	for p, id := range placed {
		in[id] = append(in[id], p)
	}
	share := func(shards ...metadata.ShardID) (own, all int) {
		for _, id := range shards {
			own, all = own+len(in[id]), all+s.total[id]
		}
		return own, all
	}
	byShard := func(a, b metadata.ShardID) int { return cmp.Or(len(in[a])-len(in[b]), s.total[a]-s.total[b]) }
	gaps := func(a, b metadata.BrokerID) (own, all int) {
		ownA, allA := share(s.at[a]...)
		ownB, allB := share(s.at[b]...)
		return ownA - ownB, allA - allB
	}
	byBroker := func(a, b metadata.BrokerID) int { return cmp.Or(gaps(a, b)) }
	for {
		most, least := slices.MaxFunc(s.brokers, byBroker), slices.MinFunc(s.brokers, byBroker)
		if own, all := gaps(most, least); own == 0 || own == 1 && (!totals || all < 2) {
			return
		}
		from, to := slices.MaxFunc(s.at[most], byShard), slices.MinFunc(s.at[least], byShard)
		if i := slices.IndexFunc(s.routes[from], func(r route) bool {
			more, _ := gaps(r.home, least)
			_, gain := gaps(most, r.home)
			return r.to == to || more == 0 && gain >= 2 && len(in[r.to]) <= len(in[to]) && float64(s.total[r.to]+1) <= s.mean
		}); i >= 0 {
			to = s.routes[from][i].to
		} else {
			least = s.nextTaker(most, func(b metadata.BrokerID) bool { return byBroker(b, least) == 0 })
			to = slices.MinFunc(s.at[least], byShard)
			s.routes[from] = append(s.routes[from], route{to, least})
		}
		p := in[from][0]
		placed[p], in[from], in[to] = to, in[from][1:], append(in[to], p)
		s.total[from]--
		s.total[to]++
	}
}

// nextTaker chooses the broker that a new route leads to, among those that fit: the one after the giver's
// last. Routes then join the brokers in a ring and not in pairs, so load can be evened out among all.
func (s *spreader) nextTaker(giver metadata.BrokerID, fits func(metadata.BrokerID) bool) metadata.BrokerID {
	next, _ := slices.BinarySearch(s.brokers, s.lastTaker[giver]+1)
	inTurn := slices.Concat(s.brokers[next:], s.brokers[:next])

	s.lastTaker[giver] = inTurn[slices.IndexFunc(inTurn, fits)]
	return s.lastTaker[giver]
}

// Relocate writes into a topic's row where partitions are to be; the leaders of their shards
// carry it out. Shard 0 cancels a move. ErrNotFound: the topic has been deleted.
func (t *Topics) Relocate(ctx context.Context, topic *metadata.Topic, to map[int32]metadata.ShardID) error {
	return patiently(ctx, func(bool) error {
		changed, err := want(ctx, t.c.Store, topic, to)
		if err == nil {
			t.see(ctx, changed.Revision)
		}
		return err
	})
}

func want(ctx context.Context, s metadata.Store, topic *metadata.Topic, to map[int32]metadata.ShardID) (*metadata.Topic, error) {
	return metadata.UpdateTopic(ctx, s, topic.Name, func(now *metadata.Topic) error {
		if now.ID != topic.ID || len(now.Shards) < len(topic.Shards) {
			return fmt.Errorf("topic %s: %w", topic.Name, metadata.ErrNotFound)
		}
		for p, id := range to {
			now.Want(p, cmp.Or(id, now.Shards[p]))
		}
		return nil
	})
}

// pinnedPerBroker bounds the pinned shards that are at home on one broker: shards are never
// removed, and each has its heartbeats, cache and objects.
const pinnedPerBroker = 8

// ShardOn finds a shard for a partition that is to be on these brokers, and led by
// the first. If there is none it makes one. ErrAssignment says why that cannot be.
func (t *Topics) ShardOn(ctx context.Context, brokers []metadata.BrokerID, w Wishes) (metadata.ShardID, error) {
	c := t.c.View.Cluster()
	if why := unassignable(c, brokers, w); why != "" {
		return 0, fmt.Errorf("%w: %s", ErrAssignment, why)
	}
	var led [][]metadata.BrokerID
	pinned := 0
	for _, s := range c.Shards {
		if s.Home != brokers[0] {
			continue
		}
		if s.Replacing == nil && slices.Equal(s.Brokers(), brokers) {
			return s.ID, nil
		}
		if led = append(led, s.Brokers()); s.Pinned {
			pinned++
		}
	}
	if pinned >= pinnedPerBroker {
		return 0, fmt.Errorf("%w: each list of replicas takes a shard, and broker %d leads as many as it may: name one of %v", ErrAssignment, brokers[0], led)
	}
	made := metadata.Shard{ID: c.Shards[len(c.Shards)-1].ID + 1, Home: brokers[0], Added: true, Pinned: true}
	for _, id := range brokers {
		made.Replicas = append(made.Replicas, replicaOn(c.Broker(id)))
	}
	revision, err := metadata.CreateShards(ctx, t.c.Store, c.Fence, []metadata.Shard{made})
	if err != nil {
		return 0, err
	}
	return made.ID, t.c.View.Wait(ctx, revision)
}

// unassignable says why partitions cannot move to these brokers, if they cannot.
func unassignable(c *metadata.Cluster, brokers []metadata.BrokerID, w Wishes) string {
	for i, id := range brokers {
		switch {
		case slices.Contains(brokers[:i], id):
			return fmt.Sprintf("broker %d is named twice", id)
		case !c.Alive(id):
			return fmt.Sprintf("broker %d is not running", id)
		case slices.Contains(w.Drained, id):
			return fmt.Sprintf("broker %d is drained", id)
		}
	}
	switch {
	case len(brokers) == 0 || len(brokers) != c.FewestReplicas():
		return fmt.Sprintf("expected %d replicas, as all partitions have (shard.replicas), found %d", c.FewestReplicas(), len(brokers))
	case !c.KnowMoves():
		return "partitions move once all brokers are upgraded"
	case w.NoSharedStore:
		return "partitions move through the object store, and these brokers do not share one"
	}
	return ""
}
