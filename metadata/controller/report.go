package controller

import (
	"cmp"
	"maps"
	"slices"

	"thermocline/metadata"
	"thermocline/metadata/membership"
)

// ReportTag is the tagged field with which a ListPartitionReassignments request asks for a Report,
// and in which the answer has it, as JSON. Kafka's own tags count from 0.
const ReportTag = 0x7463

// Report is what is where, what moves, and what would.
type Report struct {
	Brokers []BrokerReport `json:"brokers"`
	Shards  []ShardReport  `json:"shards"`
	// Moving are the partitions that are to be in another shard.
	Moving []Flow `json:"moving"`
	// Steps and Planned are what balancing would do from here: to shards, and to partitions.
	Steps   []Step `json:"steps"`
	Planned []Flow `json:"planned"`
	// Skipped takes the place of Planned while that is what the last request has left out for the sake of
	// the loads. Else a script that balances until nothing is planned would never end.
	Skipped []Flow `json:"skipped,omitempty"`
	// Waits says why the cluster does not balance itself now.
	Waits string `json:"waits,omitempty"`
	// Answered is the last cluster.balance.request that all moves have been asked for.
	Answered string `json:"answered,omitempty"`
	// LoadsKnown tells that this controller has answered that request, with the loads of all partitions.
	LoadsKnown bool `json:"loads_known,omitempty"`
	// Unmoved tells that it has then found no partition to move.
	Unmoved bool `json:"unmoved,omitempty"`
	// StaleSeconds is how old all this is, if the metadata store does not answer.
	StaleSeconds int `json:"stale_seconds,omitempty"`
	// EtcdChange is how the embedded etcd's members are changing, and EtcdBlocked why they cannot.
	EtcdChange  string `json:"etcd_change,omitempty"`
	EtcdBlocked string `json:"etcd_blocked,omitempty"`
}

// Share is the work of a shard, or of those that a broker leads.
type Share struct {
	Partitions     int   `json:"partitions"`
	Slots          int   `json:"slots"`
	BytesPerSecond int64 `json:"bytes_per_second"`
}

// BrokerReport is one broker.
type BrokerReport struct {
	ID      metadata.BrokerID `json:"id"`
	Rack    string            `json:"rack,omitempty"`
	Alive   bool              `json:"alive"`
	Drained bool              `json:"drained"`
	// EtcdMember: it is a member of the embedded etcd.
	EtcdMember bool `json:"etcd_member,omitempty"`
	// Replicas counts those that are on their way here too.
	Replicas int `json:"replicas"`
	Leads    int `json:"leads"`
	Share
}

// ShardReport is one shard.
type ShardReport struct {
	ID metadata.ShardID `json:"id"`
	// Brokers has the one that should lead first; Leader does, or is metadata.NoBroker.
	Brokers []metadata.BrokerID `json:"brokers"`
	Leader  metadata.BrokerID   `json:"leader"`
	// Joining and Leaving are the brokers of a change of replicas, or metadata.NoBroker.
	Joining metadata.BrokerID `json:"joining"`
	Leaving metadata.BrokerID `json:"leaving"`
	Pinned  bool              `json:"pinned,omitempty"`
	Share
}

// Flow is what goes from one shard to another.
type Flow struct {
	From       metadata.ShardID `json:"from"`
	To         metadata.ShardID `json:"to"`
	Partitions int              `json:"partitions"`
	Slots      int              `json:"slots"`
	// Phase is empty while it waits for its turn.
	Phase metadata.MovePhase `json:"phase,omitempty"`
}

// Moving lists the partitions that are to be in another shard.
func Moving(c *metadata.Cluster, topics []*metadata.Topic) []Flow {
	var wanted []Relocation
	for _, t := range topics {
		for p, to := range t.Wanted {
			wanted = append(wanted, Relocation{t.Stored(), p, to})
		}
	}
	return flows(wanted, c.Moves)
}

// Drained tells whether a broker is to have no replicas.
func (c *Controller) Drained(id metadata.BrokerID) bool {
	return slices.Contains(c.c.Wishes().Drained, id)
}

// Report describes the cluster as this broker sees it, with or without the office. Its work
// follows the number of partitions.
func (c *Controller) Report() Report {
	cl, topics, w := c.c.View.Cluster(), c.c.View.Topics(), c.c.Wishes()
	g, waits := c.goal(cl, topics, &w)
	if !c.c.View.Health().Healthy {
		waits = "the metadata store (etcd) does not respond, or is full"
	}
	g.Even = true
	steps, shards := Plan(cl, g)
	r := Report{
		Shards: shardReports(cl, topics), Moving: Moving(cl, topics), Steps: steps, Planned: flows(w.spread(shards, topics, nil), nil),
		Waits: waits, Answered: cl.Balanced.Request, StaleSeconds: int(c.c.View.Health().Stale(c.c.Now()).Seconds()),
	}
	if last := c.weighed.Load(); last != nil && last.request == r.Answered {
		r.LoadsKnown, r.Unmoved = true, last.unmoved
		if slices.Equal(r.Planned, last.skipped) {
			r.Planned, r.Skipped = nil, last.skipped
		}
	}
	etcd := membership.State{Cluster: cl, Drained: w.Drained}
	if c.c.EtcdMembers != nil {
		etcd.Members = c.c.EtcdMembers()
	}
	step := etcd.Next()
	r.EtcdChange, r.EtcdBlocked = step.String(), step.Blocked
	for _, b := range cl.Brokers {
		one := BrokerReport{ID: b.ID, Rack: b.Rack, Alive: b.Alive, Drained: slices.Contains(w.Drained, b.ID), EtcdMember: etcd.Has(b.ID)}
		for _, s := range r.Shards {
			if s.Joining == b.ID || slices.Contains(s.Brokers, b.ID) {
				one.Replicas++
			}
			if s.Leader == b.ID {
				one.Leads++
				one.Share = Share{one.Partitions + s.Partitions, one.Slots + s.Slots, one.BytesPerSecond + s.BytesPerSecond}
			}
		}
		r.Brokers = append(r.Brokers, one)
	}
	return r
}

func shardReports(cl *metadata.Cluster, topics []*metadata.Topic) (list []ShardReport) {
	partitions, slots := map[metadata.ShardID]int{}, map[metadata.ShardID]int{}
	for _, t := range topics {
		count := partitions
		if t.HasSlots() {
			count = slots
		}
		for _, id := range t.Shards {
			count[id]++
		}
	}
	for _, s := range cl.Shards {
		one := ShardReport{
			ID: s.ID, Brokers: s.Brokers(), Leader: metadata.NoBroker, Joining: metadata.NoBroker, Leaving: metadata.NoBroker, Pinned: s.Pinned,
			Share: Share{partitions[s.ID], slots[s.ID], cl.Loads[s.ID].BytesPerSecond},
		}
		if h, ok := cl.Leader(s.ID); ok && cl.Alive(h.Broker) {
			one.Leader = h.Broker
		}
		if p := s.Replacing; p != nil {
			if one.Joining = p.New.Broker; !p.Adds() {
				one.Leaving = p.Old.Broker
			}
		}
		list = append(list, one)
	}
	return list
}

// flows sums relocations up by their shards, with the moves that are under way.
func flows(list []Relocation, moves map[metadata.ShardID]metadata.Move) []Flow {
	sums := map[[2]metadata.ShardID]Flow{}
	for _, m := range moves {
		sums[[2]metadata.ShardID{m.From, m.To}] = Flow{From: m.From, To: m.To, Phase: m.Phase}
	}
	for _, r := range list {
		pair := [2]metadata.ShardID{r.Topic.Shards[r.Partition], r.To}
		f := sums[pair]
		if f.From, f.To = pair[0], pair[1]; r.Topic.HasSlots() {
			f.Slots++
		} else {
			f.Partitions++
		}
		sums[pair] = f
	}
	return slices.SortedFunc(maps.Values(sums), func(a, b Flow) int { return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To)) })
}
