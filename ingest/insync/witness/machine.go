package witness

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"thermocline/ingest/insync"
	"thermocline/metadata"
	"thermocline/wal"
	"thermocline/wal/shard"
)

// endsWait is for how long after a start a replica helps to elect no log that ends before a peer's.
// A follower learns last that an entry is committed, so its end may be all that tells of an acknowledged
// one. That must not last: the entry may be uncommitted, and the peer may die with it.
const endsWait = 10 * time.Second

type positions = map[metadata.ShardID]shard.Position

// Report is what a broker tells its peers, in a request and in a response.
type Report struct {
	// Committed is what its replicas have committed, and Ends is where their logs end.
	Committed, Ends map[metadata.ShardID]shard.Position
	// Copied tells that its directory is a copy which has not caught up.
	Copied bool
}

// tellsEnd is false for a replica that could not lead with its log. A release that knows no reports tells
// nothing at all, and is taken at its word.
func (r Report) tellsEnd(id metadata.ShardID) bool {
	return r.Ends[id].Index > 0 || len(r.Committed) == 0 && len(r.Ends) == 0
}

// Reading is what a broker has found in the object store.
type Reading struct {
	// Committed is what progress objects and segments show.
	Committed map[metadata.ShardID][]shard.Position
	// Own is what this broker's own progress object shows.
	Own map[metadata.ShardID]shard.Position
	// Records are the in-sync sets in force.
	Records map[metadata.ShardID]insync.Record
	// Clean tells that the store and the directory have the token of the same clean stop.
	Clean bool
}

// Layout returns the replicas of a shard, and whether it waits for a dead broker rather than risk a record.
type Layout func(metadata.ShardID) (replicas []metadata.ReplicaID, strict bool)

// Bugs are known mistakes, one for each rule of the Machine. The simulator demands that each is found,
// except for KeepRemovedEnds, which has a test here.
type Bugs struct {
	// IgnoreStore takes no position from the store.
	IgnoreStore bool
	// IgnoreEnds votes whatever the peers have said of their logs' ends.
	IgnoreEnds bool
	// KeepEnds never forgets a peer's end.
	KeepEnds bool
	// SuspectForgetsEnds lets a suspect forget them as the others do.
	SuspectForgetsEnds bool
	// TrustCopy does not suspect a copy.
	TrustCopy bool
	// TrustCrash does not suspect a crash under ack.policy strict.
	TrustCrash bool
	// TrustWentBack does not suspect a log that lacks its own progress.
	TrustWentBack bool
	// SuspectCleanStop takes a clean stop for a crash.
	SuspectCleanStop bool
	// SuspectForEver goes on after the replica has caught up.
	SuspectForEver bool
	// AnyoneVouches believes a peer that is a copy, or out of sync.
	AnyoneVouches bool
	// WaitForAll lets no single peer vouch.
	WaitForAll bool
	// WaitForMember is not content with the responses of all peers.
	WaitForMember bool
	// VouchWithoutEnd believes a member whose log is out of service.
	VouchWithoutEnd bool
	// KeepRemovedEnds lets a suspect demand the end of a peer that has left the shard.
	KeepRemovedEnds bool
}

// Machine decides whom one broker's replicas may help to elect, from its start to its stop.
// docs/internals/elections.md has the rules. Committed and Doubt are its outputs, which shard.Core enforces.
//
// It has no clock, I/O or randomness: Witness drives it in a broker, and so does the simulator.
type Machine struct {
	// Bugs are all off, except in tests.
	Bugs Bugs

	self   metadata.ReplicaID
	layout Layout
	age    time.Duration

	own    Report
	told   map[metadata.ReplicaID]Report
	stored Reading

	// recovered has the ends that the logs had at the start, and behind the shards that have not caught up since.
	recovered positions
	behind    map[metadata.ShardID]bool
	// wentBack tells that a log lacked what this broker had told the store.
	wentBack bool
}

// NewMachine starts from a broker's logs. copied tells that its directory is known to be a copy.
func NewMachine(self metadata.ReplicaID, logs map[wal.ShardID]*wal.RecoveredShard, copied bool, layout Layout) *Machine {
	m := &Machine{
		self: self, layout: layout,
		own:    Report{Committed: positions{}, Ends: positions{}, Copied: copied},
		told:   map[metadata.ReplicaID]Report{},
		behind: map[metadata.ShardID]bool{},
	}

	for shardID, log := range logs {
		id := metadata.ShardID(shardID)
		index, term := (&shard.Remains{RecoveredShard: *log}).End()
		m.own.Committed[id] = shard.CommittedIn(log)
		m.own.Ends[id] = shard.Position{Index: index, Term: term}
		m.behind[id] = true
	}
	m.recovered = maps.Clone(m.own.Ends)

	return m
}

// Tick tells how much time has passed since the last call, or since the replicas started.
func (m *Machine) Tick(elapsed time.Duration) {
	m.age += elapsed
	if m.Settled() {
		m.own.Copied = false
	}
}

// HearPeer takes a peer's request or response, in place of its earlier ones.
func (m *Machine) HearPeer(from metadata.ReplicaID, r Report) { m.told[from] = r }

// HearStore takes what the store has, or the part that could be read.
func (m *Machine) HearStore(r Reading) {
	// A read that has failed says nothing of the in-sync sets that an earlier one has found.
	records := map[metadata.ShardID]insync.Record{}
	maps.Copy(records, m.stored.Records)
	maps.Copy(records, r.Records)
	m.stored = r
	m.stored.Records = records

	if r.Clean && !m.Bugs.SuspectCleanStop {
		m.own.Copied = false
		clear(m.behind)
	}

	for id, at := range r.Own {
		end, held := m.recovered[id]
		if held && end.Index < at.Index && shard.SameIncarnation(at.Term, end.Term) {
			m.wentBack = true
		}
	}
}

// Observation is the state of a replica that runs.
type Observation struct {
	// Committed is what shard.Core.Committed returns, and End what SetDoubt does.
	Committed, End shard.Position
	// Term is the replica's, and CaughtUp is what shard.Runner.CaughtUp returns.
	Term     uint64
	CaughtUp bool
}

// Observe takes the state of one of the broker's replicas.
func (m *Machine) Observe(id metadata.ShardID, o Observation) {
	m.own.Committed[id], m.own.Ends[id] = o.Committed, o.End

	// With an entry of its leader's term, it has all that earlier leaders have acknowledged.
	if o.CaughtUp && o.Committed.Term == o.Term && !m.Bugs.SuspectForEver {
		delete(m.behind, id)
	}
}

// Report is what peers are told.
func (m *Machine) Report() Report {
	return Report{Committed: maps.Clone(m.own.Committed), Ends: maps.Clone(m.own.Ends), Copied: m.own.Copied}
}

// Committed is all that is known of how far a shard has come.
func (m *Machine) Committed(id metadata.ShardID) (known []shard.Position) {
	if !m.Bugs.IgnoreStore {
		term := m.stored.Records[id].Term
		known = append(slices.Clone(m.stored.Committed[id]), shard.Position{Term: term, Election: term})
	}

	for _, peer := range slices.Sorted(maps.Keys(m.told)) {
		at := m.told[peer].Committed[id]
		at.Checksum = 0 // A peer that has diverged must not take the others out of service.
		known = append(known, at)
	}
	return known
}

// Doubt tells whether the replica of a shard abstains, and which end a log must reach to get its vote.
func (m *Machine) Doubt(id metadata.ShardID) (d shard.Doubt) {
	suspect := m.suspect(id)
	d.Abstain = suspect && !m.vouched(id)

	endsCount := m.age < endsWait || suspect && !m.Bugs.SuspectForgetsEnds || m.Bugs.KeepEnds
	if !endsCount || m.Bugs.IgnoreEnds {
		return d
	}

	// At first the layout may lack a peer that has just joined. Later, one that has left must not block a suspect's vote for ever.
	replicas, _ := m.layout(id)
	for peer, said := range m.told {
		if m.age < endsWait || slices.Contains(replicas, peer) || m.Bugs.KeepRemovedEnds {
			d.End = later(d.End, said.Ends[id])
		}
	}
	return d
}

// suspect tells a replica that may have forgotten more than the store has been told.
func (m *Machine) suspect(id metadata.ShardID) bool {
	replicas, strict := m.layout(id)

	switch {
	case !m.behind[id] || !slices.Contains(replicas, m.self):
		return false
	case m.own.Copied && !m.Bugs.TrustCopy:
		return true
	case strict && !m.Bugs.TrustCrash, m.wentBack && !m.Bugs.TrustWentBack:
		return m.outvotesItsSet(id, replicas)
	}
	return false
}

// outvotesItsSet tells whether the replica shares its in-sync set with others, and makes a majority without them.
func (m *Machine) outvotesItsSet(id metadata.ShardID, replicas []metadata.ReplicaID) bool {
	record := m.stored.Records[id]
	outside := slices.DeleteFunc(slices.Clone(replicas), record.Proves)

	return record.Proves(m.self) && len(record.Members) > 1 && len(outside)+1 > len(replicas)/2
}

// vouched tells whether the ends that were heard include that of a log with all that was acknowledged, if one exists.
func (m *Machine) vouched(id metadata.ShardID) bool {
	replicas, _ := m.layout(id)
	record := m.stored.Records[id]

	all := true
	for _, peer := range replicas {
		said, heard := m.told[peer]
		complete := !said.Copied && record.Proves(peer) || m.Bugs.AnyoneVouches
		tellsEnd := said.tellsEnd(id) || m.Bugs.VouchWithoutEnd
		if heard && complete && tellsEnd && !m.Bugs.WaitForAll {
			return true
		}

		// A complete log that is out of service is as good as away. A peer without a log has nothing to wait for.
		awaited := complete && said.Committed[id].Index > 0 && !tellsEnd
		all = all && (heard && !awaited || peer == m.self)
	}
	return all && !m.Bugs.WaitForMember
}

// Abstains tells whether any replica does. The peers are then to be asked again.
func (m *Machine) Abstains() bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(m.behind)), func(id metadata.ShardID) bool { return m.Doubt(id).Abstain })
}

// Settled tells that no replica is suspect. Only then is the directory marked as the original, or a clean stop noted.
func (m *Machine) Settled() bool {
	return !slices.ContainsFunc(slices.Collect(maps.Keys(m.behind)), m.suspect)
}

// later is the one of two logs' ends that would win an election.
func later(a, b shard.Position) shard.Position {
	if cmp.Or(cmp.Compare(b.Term, a.Term), cmp.Compare(b.Index, a.Index)) > 0 {
		return b
	}
	return a
}
