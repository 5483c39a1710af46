package survey

import (
	"cmp"
	"context"
	"net"
	"slices"
	"strconv"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/controller"
	"thermocline/metadata/membership"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/wal/sleep"
)

// Cluster is how everything is.
type Cluster struct {
	ID string `json:"id"`
	// Asked is the broker that tells this, and At its clock.
	Asked metadata.BrokerID `json:"asked"`
	At    int64             `json:"at_ms"`
	// Health is the worst of the findings, or says that all is well.
	Health Finding `json:"health"`
	// Findings are all that is wrong or worth knowing, the worst first.
	Findings List[Finding] `json:"findings"`
	// Flow is that of the last ten seconds.
	Flow Flow `json:"flow"`
	// Beats are the flow of every two seconds in the last five minutes, the newest first.
	Beats List[Flow] `json:"beats"`
	// TimeToFull is how long the first broker's log would last if the store stayed away
	// from now on: a year at most.
	TimeToFull *float64       `json:"time_to_full_seconds,omitempty"`
	Brokers    List[Broker]   `json:"brokers"`
	Shards     List[Shard]    `json:"shards"`
	Transfers  List[Transfer] `json:"transfers"`
	Store      Store          `json:"store"`
	Restore    Restore        `json:"restore"`

	etcdMembers   []membership.Member // none where etcd is the operator's
	lostSnapshots []metadata.ShardID  // of the newest checkpoint
	metadataStale bool                // etcd does not respond to the broker that was asked
	accepted      []string            // the phrases of warnings that any broker accepts
	leaseErr      error               // why etcd has granted it no lease
}

// The states of a broker.
const (
	Ready    = "ready"
	NotReady = "not ready"
	Silent   = "silent" // registered, but it does not answer
	Away     = "away"
	Older    = "older version" // registered, and cannot be asked
)

// surveyLevel is the feature level from which brokers respond to a survey.
const surveyLevel = 5

// Broker is one that has registered.
type Broker struct {
	ID      metadata.BrokerID `json:"id"`
	Address string            `json:"address"`
	Rack    string            `json:"rack,omitempty"`
	Version string            `json:"version"`
	// Reader: it has no shards, and tells no figures.
	Reader     bool `json:"reader"`
	Controller bool `json:"controller"`
	// Drained: it is to give up all its replicas. Only a broker that responds tells that.
	Drained bool `json:"drained"`
	// State is ready, not ready, silent (registered, but it does not answer), away, or
	// older version.
	State string `json:"state"`
	// Reasons say why it is not ready, or silent.
	Reasons List[string] `json:"reasons"`
	// Remarks are what is wrong while it serves all the same.
	Remarks List[string] `json:"remarks"`
	Flow    Flow         `json:"flow"`
	Log     *Log         `json:"log,omitempty"`
	// StoreMove is where it stands in a move to another store. It is absent without store.next.url.
	// A reader tells only that it could read that store when it started.
	StoreMove *marker.Position `json:"store_move,omitempty"`

	level int // metadata.Broker.StateVersion

	// These are from its vitals.
	storeURL     string
	probe        probe
	stuck        []metadata.ShardID
	unreachable  map[metadata.BrokerID]string
	stalledLinks []metadata.BrokerID
	loads        []float64
	longestAck   float64
}

// Log is a broker's write-ahead log.
type Log struct {
	Used       int64   `json:"used_bytes"`
	Max        int64   `json:"max_bytes"`
	TimeToFull float64 `json:"time_to_full_seconds"`
}

// Shard is a group of replicas, as its leader knows it.
type Shard struct {
	ID metadata.ShardID `json:"id"`
	// Leader is -1 while nobody is known to lead; the figures are 0 then.
	Leader metadata.BrokerID `json:"leader"`
	// Home is the broker that should lead.
	Home       metadata.BrokerID `json:"home"`
	Term       uint64            `json:"term"`
	Partitions int               `json:"partitions"`
	Replicas   List[Replica]     `json:"replicas"`
	// PendingBytes of records are not in the store, the oldest for PendingAge.
	PendingBytes int64   `json:"pending_bytes"`
	PendingAge   float64 `json:"pending_age_seconds"`
	// StateAge is since when the store lacks a change of topics, offsets or producers.
	StateAge float64 `json:"state_age_seconds"`
	// Blocked is for how long uploads have been failing.
	Blocked float64 `json:"blocked_seconds"`
	// Copies is how many replicas acks=all waits for now. A leader before 0.4.0 does not tell it.
	Copies int `json:"copies,omitempty"`
	// MostCopies is how many it waits for while all is well, by its leader's settings. No topic can demand more.
	MostCopies int `json:"most_copies,omitempty"`
	// VolumesFull tells that its leader refuses records for lack of room. One before 0.4.0 does not tell it.
	VolumesFull bool `json:"volumes_full,omitempty"`
	// Stalled: nothing is acknowledged, since a replica is missing and the store cannot be told.
	Stalled bool  `json:"stalled"`
	Move    *Move `json:"move,omitempty"`
	// Scrub is the last one by a broker that has not been restarted since.
	Scrub *Scrubbed `json:"scrub,omitempty"`

	unbegun bool // metadata.Cluster.Unbegun
	// minInsync is the highest min.insync.replicas of its topics that can be met without one replica.
	minInsync int
	// highestMinInsync is that of all its topics.
	highestMinInsync int
	// silentLeaders are heard by their followers, and have not responded to the survey.
	silentLeaders []metadata.BrokerID
}

// Replica is a shard's copy on one broker.
type Replica struct {
	Broker metadata.BrokerID `json:"broker"`
	// Follows: it leads, or keeps up with the leader.
	Follows bool `json:"follows"`
	// Behind counts the entries of the shard's log that it lacks.
	Behind uint64 `json:"behind"`
	// Match is the last entry that a follower has. A leader before 0.4.0 does not tell it.
	Match uint64 `json:"match,omitempty"`
}

// Move is a change of a shard's replicas that is under way.
type Move struct {
	// From is -1 when a replica is added.
	From metadata.BrokerID `json:"from"`
	To   metadata.BrokerID `json:"to"`
	Step string            `json:"step,omitempty"`
	// Error is why the last step has failed.
	Error string `json:"error,omitempty"`
}

// Transfer is what is to go from one shard to another.
type Transfer struct {
	From       metadata.ShardID `json:"from"`
	To         metadata.ShardID `json:"to"`
	Partitions int              `json:"partitions"`
	// Slots are those of coordinators, with their groups and transactions.
	Slots int `json:"slots"`
	// Phase is absent while it waits for its turn.
	Phase metadata.MovePhase `json:"phase,omitempty"`
}

// Store is the object store, as all brokers together find it.
type Store struct {
	// URL is store.url without its secrets.
	URL string `json:"url"`
	// FailsFor are the brokers whose requests fail.
	FailsFor   List[metadata.BrokerID] `json:"fails_for"`
	Operations List[Operation]         `json:"operations"`
	// Bucket is what was noticed of the bucket's versioning, object lock, lifecycle rules and quota.
	Bucket []object.Notice `json:"bucket,omitempty"`
}

// Restore is what the store could bring back if all brokers were lost now.
type Restore struct {
	// Cut is the number of the newest description of the cluster in the store; 0: none.
	Cut     uint64 `json:"cut"`
	Written int64  `json:"written_ms,omitempty"`
	// Oldest is the earliest time to which the cluster can be brought back.
	Oldest int64 `json:"oldest_ms,omitempty"`
	// TakenBy is another cluster that was restored out of the store and goes on there.
	TakenBy string `json:"taken_by,omitempty"`
	// LostBytes of records would be lost, those of the last LostRecords seconds.
	LostBytes   int64   `json:"lost_bytes"`
	LostRecords float64 `json:"lost_records_seconds"`
	// LostState is how far topics and committed offsets would go back.
	LostState float64 `json:"lost_state_seconds"`
	// Untold counts the shards that are not in these figures: no leader has answered.
	Untold int `json:"untold_shards"`
	// Copy is the second store, if store.copy.url names one.
	Copy *Copy `json:"copy,omitempty"`
	// Handover is set while a second site takes the place of this one.
	Handover *Handover `json:"handover,omitempty"`
}

// Report is what a broker says of itself.
type Report struct {
	Reasons []string `json:"reasons"`
	Remarks []string `json:"remarks"`
	Log     Log      `json:"log"`
	Store   string   `json:"store"`
	Drained bool     `json:"drained"`
	// Bucket is what it has noticed of the bucket's configuration.
	Bucket []object.Notice `json:"bucket,omitempty"`
	// Led are the shards that it leads.
	Led []Shard `json:"led"`
	// Followed has the leader of each other shard, if its replica here has heard one lately.
	Followed map[metadata.ShardID]metadata.BrokerID `json:"followed,omitempty"`
	// Unreachable says why its last attempt to connect to each of these brokers has failed.
	Unreachable map[metadata.BrokerID]string `json:"unreachable,omitempty"`
	// StalledLinks are the brokers that its small messages reach, and its large ones do not.
	StalledLinks []metadata.BrokerID `json:"stalled_links,omitempty"`
	// Readers tells of each registered reader whether it is connected here. Releases before 0.4.0 leave it out.
	Readers map[metadata.BrokerID]bool `json:"readers,omitempty"`
	// Stuck are the shards that it leads, and that have had entries and committed none for StuckAfter.
	Stuck []metadata.ShardID `json:"stuck,omitempty"`
	// Copy is the second store, if store.copy.url names one.
	Copy *Copy `json:"copy,omitempty"`
	// Handover is set while a second site takes the place of this one.
	Handover *Handover `json:"handover,omitempty"`
	// StoreMove is set if store.next.url is.
	StoreMove *marker.Position `json:"store_move,omitempty"`
	// AcceptedWarnings are the phrases of health.accepted.warnings.
	AcceptedWarnings []string `json:"accepted_warnings,omitempty"`
}

// vitals are a report, and what the station adds.
type vitals struct {
	Report
	Traffic traffic    `json:"traffic"`
	Scrubs  []Scrubbed `json:"scrubs"`
	Probe   probe      `json:"probe"`
}

var askVitals = newQuestion("vitals", slow, func(s *Station, _ context.Context, _ struct{}) vitals {
	report := s.o.Report() // The probe may take seconds, and all brokers should report the same moment.
	probed := s.probed.get(probeEvery, s.probeStore)
	v := vitals{report, s.pulse.traffic(), s.lastScrubs(), probed}
	v.Traffic.StoreFailing = v.Traffic.StoreFailing || probed.Failure != ""
	return v
})

// Cluster asks all brokers how they are. The answer is shared, and a second old at most.
func (s *Station) Cluster() *Cluster { return s.cluster.get(recentFor, s.survey) }

// handoverTakes is ample for a leader that hands a shard over. Nobody reports to lead it meanwhile.
const handoverTakes = 500 * time.Millisecond

// gather asks all brokers. It asks once more if a shard may only be changing its leader.
func gather(s *Station) *Cluster {
	for again := true; ; again = false {
		told, silent := askVitals.askAll(s.ctx, s, struct{}{})
		c := assemble(s.o.View.Cluster(), s.o.View.Cuts(), told, silent)

		if !again || c.Restore.Untold == 0 || len(silent) > 0 || !sleep.For(s.ctx, handoverTakes) {
			return c
		}
	}
}

func (s *Station) survey() *Cluster {
	leased := make(chan error, 1)
	go func() { leased <- tryLease(s) }()

	c := gather(s)
	c.leaseErr = <-leased
	for _, f := range controller.Moving(s.o.View.Cluster(), s.o.View.Topics()) {
		c.Transfers = append(c.Transfers, Transfer{f.From, f.To, f.Partitions, f.Slots, f.Phase})
	}
	c.Brokers = slices.DeleteFunc(c.Brokers, func(b Broker) bool { return s.o.Retired(b.ID) })
	c.countPartitions(s.o.View.Topics())
	if s.o.Kept != nil {
		c.judgeKept(s.o.Kept())
	}
	if s.o.EtcdMembers != nil {
		c.etcdMembers = s.o.EtcdMembers()
	}
	c.metadataStale = s.o.View.Health().Stale(time.Now()) > 0
	if s.o.Acks != nil {
		noteMinInsync(c.Shards, s.o.View.Topics(), s.o.Acks.MinInsync, s.o.Acks.MostCopies())
	}
	judgeEtcdRoom(c)
	c.judge(s.o.ShardReplicas)
	c.Asked, c.At = s.o.Self, time.Now().UnixMilli()
	return c
}

// assemble makes one picture of what should be and what the brokers have told.
func assemble(rows *metadata.Cluster, cuts *metadata.Cuts, told map[metadata.BrokerID]vitals, silent map[metadata.BrokerID]error) *Cluster {
	c := &Cluster{ID: rows.Info.ID, Restore: Restore{Cut: cuts.Newest, TakenBy: cuts.TakenBy}}
	if cuts.Newest > 0 {
		c.Restore.Written, c.Restore.Oldest = cuts.Written.UnixMilli(), cuts.Oldest.UnixMilli()
	}
	for _, row := range slices.Concat(rows.Brokers, rows.Readers) {
		b := Broker{
			ID: row.ID, Address: Address(row), Rack: row.Rack, Version: row.Version,
			Reader: row.Reader, Controller: rows.Controller == row.ID, State: Ready, level: row.StateVersion,
		}
		switch v, answered := told[row.ID]; {
		case answered:
			if b.Reasons, b.Remarks, b.Flow, b.Log = v.Reasons, v.Remarks, v.Traffic.Now, &v.Log; len(b.Reasons) > 0 {
				b.State = NotReady
			}
			b.Drained, b.storeURL, b.probe, b.stuck, b.unreachable = v.Drained, v.Store, v.Probe, v.Stuck, v.Unreachable
			b.StoreMove, b.stalledLinks, b.loads = v.StoreMove, v.StalledLinks, v.Traffic.Loads
			b.longestAck = v.Traffic.LongestAck
			c.count(row.ID, &v)
			c.accepted = append(c.accepted, v.AcceptedWarnings...)
			c.Restore.Copy = newerCopy(c.Restore.Copy, v.Copy)
			c.Restore.Handover = cmp.Or(c.Restore.Handover, v.Handover)
		case row.Reader:
			describeReader(&b, row, told)
		case silent[row.ID] == nil:
			b.State = Away
		case row.StateVersion < surveyLevel:
			b.State = Older
		default:
			b.State, b.Reasons = Silent, []string{silent[row.ID].Error()}
		}
		c.Brokers = append(c.Brokers, b)
	}
	for _, row := range rows.Shards {
		s, r := shardOf(row, told), &c.Restore
		if s.unbegun = rows.Unbegun(row); s.Leader == metadata.NoBroker && !s.unbegun {
			r.Untold++
			if hint, ok := rows.Leader(row.ID); ok && c.state(hint.Broker) == Older {
				s.Leader = hint.Broker
			} else {
				s.silentLeaders = silentLeaders(c, row.ID, told)
			}
		}
		correctFollowers(c, &s)
		r.LostBytes, r.LostRecords, r.LostState = r.LostBytes+s.PendingBytes, max(r.LostRecords, s.PendingAge), max(r.LostState, s.StateAge)
		c.Shards = append(c.Shards, s)
		if cuts.Shards[row.ID].Lost {
			c.lostSnapshots = append(c.lostSnapshots, row.ID)
		}
	}
	return c
}

// correctFollowers adds what a leader may not tell. That of an idle shard may not have noticed
// that a broker is down, and one of 0.3.0 counts on a follower whose volume is full.
func correctFollowers(c *Cluster, s *Shard) {
	for i, r := range s.Replicas {
		full := slices.ContainsFunc(c.Brokers, func(b Broker) bool { return b.ID == r.Broker && b.hasFullVolume() })
		if c.missing(r.Broker) || full && r.Broker != s.Leader {
			s.Replicas[i].Follows = false
		}
	}
}

// silentLeaders returns the brokers that a shard's replicas follow, and that have not responded to the survey.
func silentLeaders(c *Cluster, id metadata.ShardID, told map[metadata.BrokerID]vitals) (leaders []metadata.BrokerID) {
	for _, b := range c.Brokers {
		if leader, follows := told[b.ID].Followed[id]; follows && c.state(leader) == Silent {
			leaders = append(leaders, leader)
		}
	}
	return leaders
}

// countPartitions gives each shard the number that users know: without coordinator slots.
func (c *Cluster) countPartitions(topics []*metadata.Topic) {
	in := map[metadata.ShardID]int{}
	for _, t := range topics {
		if t.HasSlots() {
			continue
		}
		for _, id := range t.Shards {
			in[id]++
		}
	}
	for i := range c.Shards {
		c.Shards[i].Partitions = in[c.Shards[i].ID]
	}
}

// Address is that of a broker's first Kafka listener.
func Address(b *metadata.Broker) string {
	return net.JoinHostPort(b.KafkaHost, strconv.Itoa(int(b.KafkaPort)))
}

func (c *Cluster) state(id metadata.BrokerID) string {
	if at := slices.IndexFunc(c.Brokers, func(b Broker) bool { return b.ID == id }); at >= 0 {
		return c.Brokers[at].State
	}
	return Away
}

// count adds a broker's figures to the cluster's.
func (c *Cluster) count(id metadata.BrokerID, v *vitals) {
	c.Flow.add(v.Traffic.Now)
	for i, f := range v.Traffic.Beats {
		if i == len(c.Beats) {
			c.Beats = append(c.Beats, Flow{})
		}
		c.Beats[i].add(f)
	}
	if c.TimeToFull == nil || v.Log.TimeToFull < *c.TimeToFull {
		c.TimeToFull = &v.Log.TimeToFull
	}
	c.Store.URL = v.Store
	if len(v.Bucket) > len(c.Store.Bucket) {
		c.Store.Bucket = v.Bucket
	}
	if v.Traffic.StoreFailing || slices.ContainsFunc(v.Led, func(s Shard) bool { return s.Blocked > blockedFor.Seconds() }) {
		c.Store.FailsFor = append(c.Store.FailsFor, id)
	}
	for i, op := range v.Traffic.Store {
		if i == len(c.Store.Operations) {
			c.Store.Operations = append(c.Store.Operations, Operation{Name: op.Name})
		}
		sum := &c.Store.Operations[i]
		sum.Calls, sum.Failures, sum.Bytes, sum.Seconds = sum.Calls+op.Calls, sum.Failures+op.Failures, sum.Bytes+op.Bytes, sum.Seconds+op.Seconds
	}
}

// shardOf believes the leader of the highest term.
func shardOf(row *metadata.Shard, told map[metadata.BrokerID]vitals) Shard {
	s := Shard{ID: row.ID, Leader: metadata.NoBroker}
	for _, r := range row.Replicas {
		s.Replicas = append(s.Replicas, Replica{Broker: r.Broker})
	}
	var scrub *Scrubbed
	for _, v := range told {
		for _, led := range v.Led {
			if led.ID == row.ID && led.Term > s.Term {
				s = led
			}
		}
		for _, one := range v.Scrubs {
			if one.Shard == row.ID && (scrub == nil || one.At > scrub.At) {
				scrub = &one
			}
		}
	}
	progress := s.Move
	s.Home, s.Scrub, s.Move = row.Home, scrub, nil
	if plan := row.Replacing; plan != nil {
		if s.Move = (&Move{From: plan.Old.Broker, To: plan.New.Broker}); plan.Adds() {
			s.Move.From = metadata.NoBroker
		}
		if progress != nil {
			s.Move.Step, s.Move.Error = progress.Step, progress.Error
		}
	}
	return s
}
