package controller

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"thermocline/metadata"
)

const (
	// replicaMovesMax bounds the replicas that move at a time: each is a snapshot and the
	// untiered part of a log, through the network that producers use.
	replicaMovesMax = 4
	// calmAfter is how long no broker must have come or gone before the cluster balances itself:
	// brokers that are started together get their shares in one go.
	calmAfter = 10 * time.Second
	// loadsWait is how long the loads of partitions are waited for. Older brokers never tell them.
	loadsWait = 8 * time.Second
	// RequestMeasuresFor is the least time over which loads are measured for a request to
	// balance. Producers that write every few seconds would else pass for idle under a new leader.
	RequestMeasuresFor = 30 * time.Second
)

// presence remembers since when each broker has been there, or away, as far as this broker has
// seen it with a healthy metadata store. Any goroutine may use it.
type presence struct {
	mu   sync.Mutex
	seen map[metadata.BrokerID]sighting
}

type sighting struct {
	alive bool
	since time.Time
}

// of tells for how long a broker has been as it is now.
func (p *presence) of(b *metadata.Broker, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.seen == nil {
		p.seen = map[metadata.BrokerID]sighting{}
	}
	if was, ok := p.seen[b.ID]; !ok || was.alive != b.Alive {
		p.seen[b.ID] = sighting{b.Alive, now}
	}
	return now.Sub(p.seen[b.ID].since)
}

// forget has all times begin anew: while the store is away, nobody can register.
func (p *presence) forget() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.seen = nil
}

// goal is what the cluster is to become. waits says why it is not balanced now, if it is not.
func (c *Controller) goal(cl *metadata.Cluster, topics []*metadata.Topic, w *Wishes) (g Goal, waits string) {
	g = Goal{Leaving: map[metadata.BrokerID]string{}, ShardsPerBroker: c.c.ShardsPerBroker}
	asked, now := w.Request != cl.Balanced.Request, c.c.Now()
	g.grown = c.growth.isRecent(cl.Grown(), now)
	g.moved = c.moves.isRecent(partitionsMove(topics), now)
	for _, b := range cl.Brokers {
		since := c.presence.of(b, now)
		switch {
		case slices.Contains(w.Drained, b.ID):
			g.Leaving[b.ID] = fmt.Sprintf("broker %d is drained", b.ID)
		case !b.Alive && w.ReplaceAfter > 0 && since >= w.ReplaceAfter:
			g.Leaving[b.ID] = fmt.Sprintf("broker %d has been down for more than %v", b.ID, w.ReplaceAfter)
		}
		switch {
		case !b.Alive && len(cl.Replicas(b.Replica)) > 0:
			waits = fmt.Sprintf("broker %d is down and has replicas: start it, or drain it once another broker runs that can take them and their shards have leaders", b.ID)
		case since < calmAfter && !asked && waits == "":
			waits = fmt.Sprintf("a broker has come or gone within the last %v, or etcd has just come back", calmAfter)
		}
	}
	switch {
	case !cl.KnowMoves():
		waits = "not all brokers are upgraded"
	case cl.FewestReplicas() < c.c.ShardReplicas:
		waits = "shards have fewer replicas than shard.replicas"
	case !w.Automatic && !asked:
		waits = "cluster.balance.enable is false"
	}
	g.Even = waits == ""
	g.moved = c.uneven.isNew(cl, g, now) || g.moved
	return g, waits
}

// reshape takes the next steps towards a goal. Partitions are spread when the shards' leaders are
// where they will stay.
func (c *Controller) reshape(ctx context.Context, cl *metadata.Cluster, w *Wishes, g Goal) error {
	// One that is away may be of any version: it must be possible to replace it.
	if slices.ContainsFunc(cl.Brokers, func(b *metadata.Broker) bool { return b.Alive && !b.KnowsMoves() }) {
		return nil
	}
	if cl.Balanced.Shards == 0 {
		return metadata.WriteBalanced(ctx, c.c.Store, c.fence, metadata.Balanced{Shards: len(unpinned(cl.Shards))})
	}
	steps, planned := Plan(cl, g)
	steps = slices.DeleteFunc(steps, func(s Step) bool { return s.Action == Stay })
	all := len(steps)
	if steps = afterPartitions(steps, cl, c.c.View.Topics(), g); len(steps) < all {
		// A request stays open until the other steps are taken too.
		growth := *w
		growth.Request = cl.Balanced.Request
		w = &growth
	}

	busy := map[metadata.ShardID]bool{}
	for _, s := range cl.Shards {
		if s.Replacing != nil && !stalled(cl, s) {
			busy[s.ID] = true
		}
	}
	if len(steps) == 0 && len(busy) == 0 && g.Even {
		return c.spread(ctx, cl, w, planned)
	}
	moving := len(busy)
	for _, s := range steps {
		first := !busy[s.Shard]
		if busy[s.Shard] = true; !first || s.Action == MoveReplica && moving >= replicaMovesMax {
			continue
		}
		if s.Action == MoveReplica {
			moving++
		}
		if err := c.take(ctx, cl, s); err != nil {
			return fmt.Errorf("%s: %w", s.Action, err)
		}
		c.c.Logger.Info("controller: "+string(s.Action), "shard", s.Shard, "from", s.From, "to", s.To, "why", s.Why)
	}
	return nil
}

// take writes one step into its shard's row; the shard's leader carries it out.
func (c *Controller) take(ctx context.Context, cl *metadata.Cluster, s Step) error {
	row := cl.Shard(s.Shard)
	switch s.Action {
	case AddShard:
		_, err := metadata.CreateShards(ctx, c.c.Store, c.fence, []metadata.Shard{{ID: s.Shard, Home: s.To, Replicas: s.replicas, Added: true}})
		return err
	case MoveLeader:
		return metadata.SetHome(ctx, c.c.Store, c.fence, row, s.To)
	}
	old, _ := row.On(s.From)
	return metadata.PlanReplacement(ctx, c.c.Store, c.fence, row, metadata.Replacement{Old: old, New: replicaOn(cl.Broker(s.To))})
}

// spread has partitions moved, once after the cluster has grown and once for each request:
// in between they stay where operators put them. planned are the shards as they will be once their replicas have moved.
func (c *Controller) spread(ctx context.Context, cl *metadata.Cluster, w *Wishes, planned []*metadata.Shard) error {
	now := metadata.Balanced{Shards: len(unpinned(cl.Shards)), Request: w.Request}
	if cl.Balanced == now {
		return nil
	}
	if asking := cl.Balanced; w.Request != asking.Request && w.Request != asking.Pending {
		asking.Pending = w.Request
		return metadata.WriteBalanced(ctx, c.c.Store, c.fence, asking)
	}

	topics := c.c.View.Topics()
	loads, ready := c.awaitLoads(cl, topics)
	if !ready {
		return nil
	}

	// Loads that are even count too if partitions move by their number, which could make them uneven.
	byNumber := w.spread(planned, topics, nil)
	moves := byNumber
	byLoad := loads != nil && (len(moves) > 0 || cl.Grown() || loads.areUneven(planned))
	if byLoad {
		moves = w.spread(planned, topics, loads)
	}

	var skipped []Flow
	if byLoad && !cl.Grown() && len(moves) > 0 && (len(byNumber) == 0 || loads.getWorse(moves, planned, topics)) {
		skipped = flows(byNumber, nil)
		moves = loads.swapsAlone(planned, topics)
	}
	if loads != nil {
		c.weighed.Store(&weighedRequest{w.Request, len(moves) == 0 && !partitionsMove(topics), skipped})
	}

	byTopic := map[*metadata.Topic]map[int32]metadata.ShardID{}
	for _, m := range moves {
		if byTopic[m.Topic] == nil {
			byTopic[m.Topic] = map[int32]metadata.ShardID{}
		}
		byTopic[m.Topic][m.Partition] = m.To
	}
	// Leaders begin with what they see first, and each move is followed by a pause.
	largestFirst := func(a, b *metadata.Topic) int { return len(byTopic[b]) - len(byTopic[a]) }
	for _, topic := range slices.SortedFunc(maps.Keys(byTopic), largestFirst) {
		if _, err := want(ctx, c.c.Store, topic, byTopic[topic]); err != nil && !errors.Is(err, metadata.ErrNotFound) {
			return err
		}
	}
	c.c.Logger.Info("controller: partitions to be moved", "partitions", len(moves), "topics", len(byTopic), "by load", byLoad)
	if err := metadata.WriteBalanced(ctx, c.c.Store, c.fence, now); err != nil {
		return err
	}
	bounded, cancel := context.WithTimeout(ctx, viewWait)
	defer cancel()
	return c.c.View.WaitFor(bounded, func() bool { return c.c.View.Cluster().Balanced == now })
}

// awaitLoads returns what the leaders tell for a growth or a request. It is ready once all have, or
// else after loadsWait and without loads: a shard that has not told would pass for idle.
func (c *Controller) awaitLoads(cl *metadata.Cluster, topics []*metadata.Topic) (loads partitionLoads, ready bool) {
	if !cl.NeedsLoads() {
		return nil, true
	}
	if c.awaited.balanced != cl.Balanced {
		c.awaited = awaitedLoads{cl.Balanced, c.c.Now()}
	}

	if loads := toldLoads(cl, topics); loads != nil {
		return loads, true
	}
	if !cl.Grown() && loadsStayUntold(cl, topics) {
		return nil, true
	}

	wait := loadsWait
	if !cl.Grown() {
		wait += RequestMeasuresFor
	}
	return nil, c.c.Now().Sub(c.awaited.since) >= wait
}

// awaitedLoads says since when the controller waits for the loads that follow a spreading.
type awaitedLoads struct {
	balanced metadata.Balanced
	since    time.Time
}

// weighedRequest is what has come of a request to balance for which all loads were known.
type weighedRequest struct {
	request string
	unmoved bool
	// skipped are the moves by number that would have made the loads worse.
	skipped []Flow
}
