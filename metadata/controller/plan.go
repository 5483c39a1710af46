package controller

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/settings"
)

// Wishes is what operators have set at run time.
type Wishes struct {
	// Drained are the brokers that are to have nothing (cluster.drained.brokers).
	Drained []metadata.BrokerID
	// ReplaceAfter is how long a broker may be away before its replicas go to others
	// (broker.replace.after); 0: for ever.
	ReplaceAfter time.Duration
	// Automatic has the cluster balance itself (cluster.balance.enable). A change of Request
	// has it do so once (cluster.balance.request).
	Automatic bool
	Request   string
	// NoSharedStore: each broker has an object store of its own, so that no partition can move.
	NoSharedStore bool
}

// WishesOf reads them off the settings in force.
func WishesOf(v *settings.Values) Wishes {
	w := Wishes{
		ReplaceAfter: v.Millis(settings.ReplaceAfter), Automatic: v.Bool(settings.BalanceEnable), Request: v.String(settings.BalanceRequest),
	}
	for _, member := range v.List(settings.Drained) {
		if id, err := strconv.ParseInt(member, 10, 32); err == nil {
			w.Drained = append(w.Drained, metadata.BrokerID(id))
		}
	}
	return w
}

// Action is what a Step does.
type Action string

// The actions.
const (
	MoveReplica Action = "move replica"
	MoveLeader  Action = "move leader"
	AddShard    Action = "add shard"
	// Stay stands for a replica that should move and cannot.
	Stay Action = "stay"
)

// Step is one change of where a shard is.
type Step struct {
	Action Action           `json:"action"`
	Shard  metadata.ShardID `json:"shard"`
	// From and To are metadata.NoBroker where the action has none. A replica that moves to
	// where it is takes a move back.
	From metadata.BrokerID `json:"from"`
	To   metadata.BrokerID `json:"to"`
	Why  string            `json:"why"`
	// replicas are those of a new shard.
	replicas []metadata.Replica
}

// Goal is what Plan leads to.
type Goal struct {
	// Leaving are the brokers that are to have nothing, each with the reason.
	Leaving map[metadata.BrokerID]string
	// Even asks for ShardsPerBroker shards for each of the other brokers, for each shard to be
	// spread over the racks, and for equal shares of replicas and load.
	Even            bool
	ShardsPerBroker int

	// grown tells that the shards' loads are changing with their partitions, so that leaders are evened by their number.
	grown bool
	// moved tells that partitions or loads have moved lately. Some shards have then told their new loads, and
	// others not yet. So a leader moves only if that evens the numbers of leaders too.
	moved bool
}

// Plan lists the steps that lead to a goal, in order, and the shards as they will be. What
// is under way counts as done. The same question has the same answer, and a cluster in
// which all steps were taken gets none but Stay.
func Plan(c *metadata.Cluster, g Goal) ([]Step, []*metadata.Shard) {
	p := &planner{c: c, goal: g, replicas: map[metadata.BrokerID]int{}, weight: map[metadata.BrokerID]int64{}}
	for _, b := range c.Brokers {
		if b.Alive && g.Leaving[b.ID] == "" {
			p.active = append(p.active, b)
		}
	}
	evens := g.Even && len(c.Shards) > 0 && len(p.active) >= c.FewestReplicas()
	p.byNumber = g.grown || evens && len(unpinned(c.Shards)) < g.ShardsPerBroker*len(p.active)

	for _, row := range c.Shards {
		s := *row
		if s.Replicas = row.Target(); stalled(c, row) {
			s.Replicas = slices.Clone(row.Replicas)
		}
		p.add(&s)
	}
	for _, s := range p.shards {
		p.evacuate(s)
	}
	if evens {
		p.addShards()
		for p.spreadOverRacks() || p.evenReplicas() || p.evenLeaders() {
		}
	}
	return p.steps, p.shards
}

// stalled tells a planned change that waits for a broker that is away.
func stalled(c *metadata.Cluster, s *metadata.Shard) bool {
	return s.Replacing != nil && !c.Alive(s.Replacing.New.Broker)
}

// planner is the cluster as it will be after steps.
type planner struct {
	c      *metadata.Cluster
	goal   Goal
	active []*metadata.Broker // alive, and not leaving
	shards []*metadata.Shard
	steps  []Step
	// byNumber has the shards' loads left out.
	byNumber bool
	// By broker: its replicas, and the weight of the shards that are at home there.
	replicas map[metadata.BrokerID]int
	weight   map[metadata.BrokerID]int64
}

// idleWeight is what leading a shard counts beside its load, in bytes a second: where little
// comes in, brokers lead equally many.
const idleWeight = 1 << 20

func (p *planner) weightOf(s *metadata.Shard) int64 {
	load := p.c.Loads[s.ID].BytesPerSecond
	if p.byNumber {
		load = 0
	}

	if s.Pinned { // an idle one must not push others from where the operator saw them
		return load
	}
	return idleWeight + load
}

func (p *planner) add(s *metadata.Shard) {
	if _, on := s.On(s.Home); !on && s.Replacing != nil {
		s.Home = s.Replacing.New.Broker
	}
	p.shards = append(p.shards, s)
	p.count(s, 1)
}

// count adds a shard to its brokers' shares, or takes it off.
func (p *planner) count(s *metadata.Shard, sign int) {
	p.weight[s.Home] += int64(sign) * p.weightOf(s)
	if s.Pinned {
		return
	}
	for _, r := range s.Replicas {
		p.replicas[r.Broker] += sign
	}
}

func (p *planner) moveLeader(s *metadata.Shard, to metadata.BrokerID, why string) {
	p.steps = append(p.steps, Step{Action: MoveLeader, Shard: s.ID, From: s.Home, To: to, Why: why})
	p.count(s, -1)
	s.Home = to
	p.count(s, 1)
}

func (p *planner) moveReplica(s *metadata.Shard, i int, to *metadata.Broker, why string) {
	from := s.Replicas[i].Broker
	p.steps = append(p.steps, Step{Action: MoveReplica, Shard: s.ID, From: from, To: to.ID, Why: why})
	p.count(s, -1)
	if s.Replicas[i] = replicaOn(to); s.Home == from {
		s.Home = to.ID
	}
	p.count(s, 1)
}

func replicaOn(b *metadata.Broker) metadata.Replica {
	return metadata.Replica{ID: b.Replica, Broker: b.ID}
}

// inRack counts a shard's replicas in a rack, but for that on one broker.
func (p *planner) inRack(s *metadata.Shard, rack string, but metadata.BrokerID) (n int) {
	for _, r := range s.Replicas {
		if b := p.c.Broker(r.Broker); b != nil && b.ID != but && b.Rack == rack {
			n++
		}
	}
	return n
}

// taker is the broker that should get a replica of a shard in the place of another one: in
// the rack that has fewest of them, with the fewest replicas in all. Nil: there is none.
func (p *planner) taker(s *metadata.Shard, instead metadata.BrokerID) *metadata.Broker {
	free := slices.DeleteFunc(slices.Clone(p.active), func(b *metadata.Broker) bool { return !mayJoin(p.c, s, b) })
	if len(free) == 0 {
		return nil
	}
	return slices.MinFunc(free, func(a, b *metadata.Broker) int {
		return cmp.Or(cmp.Compare(p.inRack(s, a.Rack, instead), p.inRack(s, b.Rack, instead)), cmp.Compare(p.replicas[a.ID], p.replicas[b.ID]))
	})
}

// lightest is the active broker with a replica of a shard that leads least.
func (p *planner) lightest(s *metadata.Shard) (best metadata.BrokerID, ok bool) {
	for _, b := range p.active {
		if s.Has(b.Replica) && (!ok || p.weight[b.ID] < p.weight[best]) {
			best, ok = b.ID, true
		}
	}
	return best, ok
}

// evacuate takes a shard off the brokers that are leaving, its leader first.
func (p *planner) evacuate(s *metadata.Shard) {
	if to, ok := p.lightest(s); ok && p.goal.Leaving[s.Home] != "" && p.c.Alive(s.Home) {
		p.moveLeader(s, to, p.goal.Leaving[s.Home])
	}
	there, moved := 0, false
	for _, r := range s.Replicas {
		if p.c.Alive(r.Broker) && p.c.Broker(r.Broker).Replica == r.ID {
			there++
		}
	}
	for i, r := range s.Replicas {
		why := p.goal.Leaving[r.Broker]
		if why == "" {
			continue
		}
		switch to := p.taker(s, r.Broker); {
		case there <= len(s.Replicas)/2:
			why = "a majority of the shard's replicas is down"
		case to == nil:
			why = "no other broker can take the replica: start one more"
		default:
			p.moveReplica(s, i, to, why)
			moved = true
			continue
		}
		p.steps = append(p.steps, Step{Action: Stay, Shard: s.ID, From: r.Broker, To: metadata.NoBroker, Why: why})
	}
	if was := s.Replacing; !moved && stalled(p.c, s) && !was.Adds() && p.c.Alive(was.Old.Broker) {
		p.moveReplica(s, slices.Index(s.Replicas, was.Old), p.c.Broker(was.Old.Broker), fmt.Sprintf("broker %d, which was to take it, is down", was.New.Broker))
	}
}

// unpinned are the shards that the cluster places.
func unpinned(shards []*metadata.Shard) []*metadata.Shard {
	return slices.DeleteFunc(slices.Clone(shards), func(s *metadata.Shard) bool { return s.Pinned })
}

// addShards makes as many as the active brokers are to have, at home where fewest are.
func (p *planner) addShards() {
	homes, have := map[metadata.BrokerID]int{}, unpinned(p.shards)
	for _, s := range have {
		homes[s.Home]++
	}
	for range p.goal.ShardsPerBroker*len(p.active) - len(have) {
		home := slices.MinFunc(p.active, func(a, b *metadata.Broker) int { return cmp.Compare(homes[a.ID], homes[b.ID]) })
		homes[home.ID]++
		s := &metadata.Shard{ID: p.shards[len(p.shards)-1].ID + 1, Home: home.ID, Replicas: []metadata.Replica{replicaOn(home)}}
		for len(s.Replicas) < p.c.FewestReplicas() {
			s.Replicas = append(s.Replicas, replicaOn(p.taker(s, metadata.NoBroker)))
		}
		p.add(s)
		p.steps = append(p.steps, Step{
			Action: AddShard, Shard: s.ID, From: metadata.NoBroker, To: home.ID, Why: "the cluster has grown", replicas: slices.Clone(s.Replicas),
		})
	}
}

// evenReplicas moves the one replica that makes the brokers' shares most alike, never into a
// rack that has more of its shard. False: none does.
func (p *planner) evenReplicas() bool {
	var best func()
	gap, fewest := 1, math.MaxInt
	for _, b := range p.active {
		fewest = min(fewest, p.replicas[b.ID])
	}
	for _, s := range unpinned(p.shards) {
		for i, r := range s.Replicas {
			if p.replicas[r.Broker]-fewest <= gap {
				continue // No taker could do better, and looking for one asks every broker.
			}
			from, to := p.c.Broker(r.Broker), p.taker(s, r.Broker)
			if to == nil || !slices.Contains(p.active, from) || from.ID == s.Home && len(s.Replicas) > 1 {
				continue
			}
			if d := p.replicas[from.ID] - p.replicas[to.ID]; d > gap && p.inRack(s, to.Rack, from.ID) <= p.inRack(s, from.Rack, from.ID) {
				gap, best = d, func() { p.moveReplica(s, i, to, "replicas are uneven") }
			}
		}
	}
	if best != nil {
		best()
	}
	return best != nil
}

// evenLeaders gives the one shard another home that makes the brokers' loads most alike.
// The gain must be clear, or leaders would follow every swing of load. False: none is.
func (p *planner) evenLeaders() bool {
	var best func()
	var most int64

	leads := map[metadata.BrokerID]int{}
	for _, s := range unpinned(p.shards) {
		leads[s.Home]++
	}

	for _, s := range unpinned(p.shards) {
		to, ok := p.lightest(s)
		evensNumbers := leads[s.Home]-leads[to] >= 2
		if p.goal.moved && !p.byNumber && !evensNumbers {
			continue
		}
		w, gap := p.weightOf(s), p.weight[s.Home]-p.weight[to]
		gain := min(w, gap-w)
		matters := evensNumbers || gain > gap/(4*int64(max(p.goal.ShardsPerBroker, leads[s.Home])))
		if ok && gain > most && gain > w/2 && matters && gap > p.weight[s.Home]/4 {
			most, best = gain, func() { p.moveLeader(s, to, "leaders' load is uneven") }
		}
	}
	if best != nil {
		best()
	}
	return best != nil
}
