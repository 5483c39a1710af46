package survey

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"thermocline/metadata"
	"thermocline/tiering/object"
)

// The levels of findings.
const (
	// Critical: clients are refused, or will be within minutes, or records are lost.
	Critical = "critical"
	// Warning: clients are served, and somebody should act.
	Warning = "warning"
	// Notice passes by itself.
	Notice = "notice"
	OK     = "ok"
)

const (
	// blockedFor is how long uploads may fail before it is worth a word.
	blockedFor = 5 * time.Second
	// fullSoon is too little time to wait for the store.
	fullSoon = 10 * time.Minute
	// throttledFrom is the share of the log from which producers are slowed down.
	throttledFrom = 0.75
	// refusedFrom is the share from which next to nothing passes.
	refusedFrom = 0.99
	// slowAcks is more than any disk and network that are well need.
	slowAcks = time.Second
	// slowSingleAck is more than an election or a move takes.
	slowSingleAck = 4 * time.Second
	// staleState is longer than even the largest shard waits to be stored.
	staleState = 15 * time.Minute
)

// Finding is one thing about a cluster's health, in sentences for people.
type Finding struct {
	// Level is ok, notice (it passes by itself), warning (somebody should act) or critical
	// (clients are refused, or soon will be, or records are lost).
	Level string `json:"level"`
	// About is brokers, store or topics.
	About string `json:"about,omitempty"`
	What  string `json:"what"`
	Do    string `json:"do,omitempty"`
}

// Grave tells whether somebody should act.
func (f Finding) Grave() bool { return f.Level == Critical || f.Level == Warning }

// judge sets Findings and Health. Within a level, causes come before what follows from them.
// copies is how many replicas a shard should have.
func (c *Cluster) judge(copies int) {
	if replaced := c.judgeHandover(); replaced {
		c.Health = c.Findings[0]
		return
	}

	c.judgeLeaders()
	judgeSilentLeaders(c)
	judgeVolumes(c)
	c.judgeCommits()
	judgeMinInsync(c)
	c.judgePresence()
	c.judgeLinks()
	c.judgeCopies(copies)
	c.judgeCheckpoint()
	c.judgeStore()
	c.judgeBucket()
	for i := range c.Brokers {
		c.judgeBroker(&c.Brokers[i])
	}
	c.judgeReaders()
	c.judgeRacks()
	c.judgeMoves()
	c.judgeLoads()
	c.judgeDrained()
	c.acceptWarnings()
	order := []string{Critical, Warning, Notice}
	slices.SortStableFunc(c.Findings, func(a, b Finding) int { return slices.Index(order, a.Level) - slices.Index(order, b.Level) })
	c.Health = Finding{Level: OK, What: "All is well: every replica is in sync, and the object store responds."}
	if len(c.Findings) > 0 {
		c.Health = c.Findings[0]
	}
}

func (c *Cluster) find(level, about, what, do string) {
	c.Findings = append(c.Findings, Finding{level, about, strings.ToUpper(what[:1]) + strings.TrimSuffix(what[1:], ".") + ".", do})
}

// missing tells whether a broker is of no use to its shards.
func (c *Cluster) missing(id metadata.BrokerID) bool {
	return c.state(id) == Away || c.state(id) == Silent
}

func (c *Cluster) judgeLeaders() {
	var unled []metadata.ShardID
	var needed, members []metadata.BrokerID
	canElect, unseen := true, false
	for _, s := range c.Shards {
		if s.Leader != metadata.NoBroker || len(s.silentLeaders) > 0 || s.unbegun && s.Partitions == 0 { // its brokers remark on that one
			continue
		}
		unled, members = append(unled, s.ID), append(members, brokersOf(s)...)
		missing := slices.DeleteFunc(brokersOf(s), func(id metadata.BrokerID) bool { return !c.missing(id) })
		needed = append(needed, missing...)
		canElect = canElect && 2*len(missing) < len(s.Replicas)
		unseen = unseen || len(missing) == len(s.Replicas)
	}
	if len(unled) == 0 {
		return
	}
	do := "An election takes seconds. If this persists, check why brokers are not ready, and whether they reach each other."
	if len(needed) > 0 {
		do = fmt.Sprintf("Bring back %s: a shard needs a majority of its replicas. One that runs says on its /readyz what it waits for. Only if their data is lost for good: `thermocline shard recover --help`.", named("broker", needed))
		if canElect {
			do = "A majority of the replicas responds, and an election takes seconds. Act only if this persists. " + do
		}
	}

	// From here, a majority that is down looks the same as one that serves its clients behind a broken link.
	what := fmt.Sprintf("there is no leader for %s: partitions there can be neither written nor read", named("shard", unled))
	silent := slices.ContainsFunc(needed, func(id metadata.BrokerID) bool { return c.state(id) == Silent })
	if silent || c.metadataStale && len(needed) > 0 {
		what += ", unless this broker is only cut off from their leaders"
		do = fmt.Sprintf("First ask %s, with `thermocline status --config FILE` on that machine: if that shows leaders, mend this broker's network instead. %s", named("broker", needed), do)
	} else if unseen {
		what += ", unless their brokers run and have only lost etcd"
	} else if len(needed) > 0 && canElect {
		what += ", unless a broker that counts as down still leads, and has only lost etcd"
	}
	c.find(Critical, "brokers", what, do+c.linkCauses(members...))
}

// judgeSilentLeaders says what is known of a leader that only its followers hear. It may serve its clients, with
// a bad link to the broker that asks, or it may commit nothing. Only it could tell, so the worse case sets the level.
func judgeSilentLeaders(c *Cluster) {
	var shards []metadata.ShardID
	var leaders []metadata.BrokerID
	for _, s := range c.Shards {
		if len(s.silentLeaders) > 0 {
			shards, leaders = append(shards, s.ID), append(leaders, s.silentLeaders...)
		}
	}

	if len(shards) > 0 {
		c.find(Critical, "brokers", fmt.Sprintf("it is not known whether partitions in %s take writes: their followers have last heard %s, and this broker gets no response from there",
			named("shard", shards), named("broker", leaders)), "Ask there, with `thermocline status --config FILE` on that machine. Check whether it runs, and whether its peer port can be reached from here."+c.linkCauses(leaders...))
	}
}

func (c *Cluster) judgePresence() {
	for _, b := range c.Brokers {
		level, cost := Notice, "it has no replicas"
		then := fmt.Sprintf("or, if it is permanently gone, drain it: `thermocline broker drain %d`", b.ID)
		if n := len(c.shardsWith(func(_ *Shard, r Replica) bool { return r.Broker == b.ID })); n > 0 {
			level, cost = Warning, fmt.Sprintf("%d of %d shards are under-replicated", n, len(c.Shards))
			then = "and stop no other until it is back"
		}
		switch b.State {
		case Away:
			c.find(level, "brokers", fmt.Sprintf("broker %d is down: %s", b.ID, cost),
				fmt.Sprintf("Start it again (%s), %s. If it runs, its /readyz says whom it cannot reach.%s", b.Address, then, c.linkCauses(b.ID)))
		case Silent:
			c.find(level, "brokers", fmt.Sprintf("broker %d does not respond", b.ID), fmt.Sprintf("Check whether it runs, and whether its peer port can be reached (%s).", b.Reasons[0]))
		case Older:
			c.find(Notice, "brokers", fmt.Sprintf("broker %d runs an older version: its figures are missing here", b.ID), "Continue the upgrade.")
		}
	}
}

// judgeCopies finds what a recovery leaves: shards that miss no replica, and have too few.
// A cluster that has grown from one broker has as few, since its files still ask for one.
func (c *Cluster) judgeCopies(copies int) {
	if few := c.shardsWith(func(s *Shard, _ Replica) bool { return len(s.Replicas) < copies }); len(few) > 0 {
		c.find(Warning, "brokers", fmt.Sprintf("new records in %s have fewer than %d copies", named("shard", few), copies),
			fmt.Sprintf("Make sure that %d brokers run (`shard.replicas`): they get their replicas by themselves. If producers fill the links, slow them down for that.%s", copies, c.upgradeAdvice()))
	}
	c.judgeSpares(copies)
}

// judgeSpares finds where the loss of one broker would stop something although all run. These are
// notices, since the cluster was set up so. One of a single broker is well.
func (c *Cluster) judgeSpares(copies int) {
	const tolerant = 3 // the smallest Raft group that outlasts a member

	serving := slices.DeleteFunc(slices.Clone(c.Brokers), func(b Broker) bool { return b.State != Ready || b.Reader || b.Drained })
	voters := votersOf(c.etcdMembers)
	if copies >= tolerant && len(serving) >= tolerant && len(voters) > 0 && len(voters) < tolerant {
		c.find(Notice, "brokers", fmt.Sprintf("the embedded etcd runs only on %s: the loss of one broker could stop all changes of topics", named("broker", voters)),
			"Other brokers become members by themselves if they have no `etcd.endpoints`, and etcd ports of their own.")
	}

	if copies == 1 && len(serving) >= tolerant {
		c.find(Notice, "brokers", "new records have one copy: the loss of any broker stops its partitions, and may lose records",
			"Write `shard.replicas: 3` and `cluster.brokers: 3` into every broker's file, and restart them one after the other.")
	}
}

// upgradeAdvice names the brokers that run an older release than others, whose shards they may not join.
func (c *Cluster) upgradeAdvice() string {
	var older []metadata.BrokerID
	for _, b := range c.Brokers {
		newer := func(o Broker) bool { return !o.Reader && o.level > b.level }
		if b.State != Away && !b.Reader && !b.Drained && slices.ContainsFunc(c.Brokers, newer) {
			older = append(older, b.ID)
		}
	}
	if len(older) == 0 {
		return ""
	}
	return fmt.Sprintf(" Upgrade %s: a shard that is only on newer brokers gets no replica on an older one.", named("broker", older))
}

func (c *Cluster) shardsWith(is func(*Shard, Replica) bool) (ids []metadata.ShardID) {
	for _, s := range c.Shards {
		if slices.ContainsFunc(s.Replicas, func(r Replica) bool { return is(&s, r) }) {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

func (c *Cluster) judgeStore() {
	c.judgeCopy()
	if c.Restore.TakenBy != "" {
		c.find(Critical, "store", "another cluster was restored from this one's store: nothing is uploaded any more, and writes are refused", "Move the clients there, and stop this one.")
	}
	if stalled := c.shardsWith(func(s *Shard, _ Replica) bool { return s.Stalled }); len(stalled) > 0 {
		c.find(Critical, "store", fmt.Sprintf("nothing is acknowledged in %s: a replica is missing, and that cannot be recorded in the object store", named("shard", stalled)), "Bring back either of them. If the store responds, too few other replicas keep up to do without it.")
	}
	var damaged int64
	for _, s := range c.Shards {
		if s.Scrub != nil {
			damaged += s.Scrub.Report.Damaged
		}
	}
	if damaged > 0 {
		c.find(Critical, "store", fmt.Sprintf("objects in the store are missing or damaged (%d)", damaged),
			"`thermocline scrub --dry-run` names them. If the whole store has come back empty, see that its disk is mounted. Put damaged ones back from the store's backup. If the store was moved or replaced, "+mirrorRemedy)
	}
	full := slices.ContainsFunc(c.Brokers, findsBucketFull)
	if len(c.Store.FailsFor) == 0 && !full {
		if c.Restore.LostState > staleState.Seconds() {
			c.find(Warning, "store", fmt.Sprintf("a restore would set topics and offsets back by %s", Span(c.Restore.LostState)), "The brokers' logs say why uploading their snapshots fails.")
		}
		return
	}
	level, room := Warning, "new records wait in the logs"
	if left := *c.TimeToFull; left < (30 * 24 * time.Hour).Seconds() {
		if room += ", which are full in " + Span(left); left < fullSoon.Seconds() {
			level = Critical
		}
	}
	if full {
		c.find(level, "store", bucketFull+room, "Raise the quota, or delete topics or lower their retention: segments that hold only removed records "+
			"are then deleted; those shared with other topics need some room to be rewritten.")
		return
	}
	if slices.ContainsFunc(c.Brokers, func(b Broker) bool { return b.Log != nil && !slices.Contains(c.Store.FailsFor, b.ID) }) {
		room += ", unless another broker takes the uploads over"
	}
	c.find(level, "store", fmt.Sprintf("the object store is failing for %s: %s", named("broker", c.Store.FailsFor), room),
		"Bring it back, or the service that gives its keys or its address: `thermocline store check --config FILE` on such a broker's machine says what is wrong."+c.storeCause())
}

// bucketFull begins a broker's remark on a full bucket, and the one finding that stands for all of those.
const bucketFull = "the bucket is full: "

func saysFull(remark string) bool { return strings.HasPrefix(remark, bucketFull) }

func findsBucketFull(b Broker) bool { return slices.ContainsFunc(b.Remarks, saysFull) }

func (c *Cluster) judgeBucket() {
	for _, n := range c.Store.Bucket {
		if level := map[object.Severity]string{object.Warning: Warning, object.Danger: Critical}[n.Severity]; level != "" && n.Remedy != "" {
			c.find(level, "store", n.Found, strings.ToUpper(n.Remedy[:1])+n.Remedy[1:]+".")
		}
	}
}

func (c *Cluster) judgeBroker(b *Broker) {
	if b.Log == nil {
		return
	}
	if b.State == NotReady {
		c.find(Warning, "brokers", fmt.Sprintf("broker %d is not ready: %s", b.ID, b.Reasons[0]), "Stop no other broker until it is.")
	}
	for _, remark := range b.Remarks {
		if !saysFull(remark) && remark != EtcdFull {
			c.find(Warning, "brokers", fmt.Sprintf("broker %d: %s", b.ID, remark), "")
		}
	}
	c.judgeLogRoom(b)
	behind := c.shardsWith(func(s *Shard, r Replica) bool {
		return r.Broker == b.ID && !r.Follows && s.Term > 0 && !s.moveExcuses(b.ID)
	})
	if len(behind) > 0 && !b.hasFullVolume() { // which has its remark, and may lack nothing
		c.find(Warning, "brokers", fmt.Sprintf("broker %d is behind in %s", b.ID, named("shard", behind)), "After a start it catches up by itself. If this persists, run `thermocline doctor` on its machine."+c.rejoinAdvice()+c.linkCauses(b.ID))
	}
	if waits := b.slowAcksInWords(); waits != "" {
		c.find(Notice, "brokers", waits, "If this persists, measure the brokers' disks with `thermocline doctor`. If it has followers, it waits for them too: check the links to them.")
	}
}

// slowAcksInWords is empty while producers are served quickly. It gives a lower bound,
// since no broker knows how long a request has waited in its socket.
func (b *Broker) slowAcksInWords() string {
	// A release before 0.4.0 tells only the p99, which its histogram can overstate twofold.
	least := math.Floor(max(b.longestAck, b.Flow.AckP99/2))

	manyWait := b.Flow.AckP99 > slowAcks.Seconds() && least > 0
	if !manyWait && least < slowSingleAck.Seconds() {
		return ""
	}
	return fmt.Sprintf("some producers wait %s or more for broker %d", Span(least), b.ID)
}

// moveExcuses tells a replica that is still arriving, or whose successor has taken its place.
func (s *Shard) moveExcuses(broker metadata.BrokerID) bool {
	if s.Move == nil {
		return false
	}

	arrived := slices.ContainsFunc(s.Replicas, func(r Replica) bool { return r.Broker == s.Move.To && r.Follows })
	return broker == s.Move.To || broker == s.Move.From && arrived
}

func (c *Cluster) judgeKept(topics string) {
	if topics != "" {
		c.find(Notice, "topics", "topics that were created before retention existed keep all their records: "+topics,
			"Give each its own retention: `thermocline topic alter NAME --config retention.ms=604800000` for a week, or -1 to keep everything.")
	}
}

// isUnderWay is false of a transfer that is done, which stays listed for a while.
func (t Transfer) isUnderWay() bool { return t.Partitions+t.Slots > 0 }

func (c *Cluster) judgeMoves() {
	if moving := c.shardsWith(func(s *Shard, _ Replica) bool { return s.Move != nil }); len(moving) > 0 {
		c.find(Notice, "brokers", fmt.Sprintf("replicas of %s are moving", named("shard", moving)), "Clients are served meanwhile.")
	}
	if slices.ContainsFunc(c.Transfers, Transfer.isUnderWay) {
		c.find(Notice, "brokers", "partitions are moving between shards", "Clients are served meanwhile.")
	}
}

// named lists things by their numbers: "shard 1", "shards 1, 2 and 5", "12 shards".
func named[T ~int32 | ~uint32](kind string, ids []T) string {
	words := strings.Fields(strings.Trim(fmt.Sprintf("%d", slices.Compact(slices.Sorted(slices.Values(ids)))), "[]"))
	switch n := len(words); {
	case n == 1:
		return kind + " " + words[0]
	case n <= 5:
		return fmt.Sprintf("%ss %s and %s", kind, strings.Join(words[:n-1], ", "), words[n-1])
	default:
		return fmt.Sprintf("%d %ss", n, kind)
	}
}

// Span says a number of seconds roughly, in the unit that people would use.
func Span(seconds float64) string {
	const minute, hour, day = 60, 3600, 86400 // A time.Duration overflows at 292 years.

	switch {
	case seconds < 2*minute:
		return fmt.Sprintf("%.0f s", seconds)
	case seconds < 2*hour:
		return fmt.Sprintf("%.0f min", seconds/minute)
	case seconds < 2*day:
		return fmt.Sprintf("%.0f h", seconds/hour)
	default:
		return fmt.Sprintf("%.0f days", seconds/day)
	}
}
