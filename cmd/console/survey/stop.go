package survey

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"thermocline/metadata"
	"thermocline/wal/sleep"
)

// catchUpWithin is the time in which replicas must get what they lack, if a stop is to count on them.
const catchUpWithin = time.Second

// StopVerdict says whether a broker may be stopped now.
type StopVerdict struct {
	OK bool `json:"ok"`
	// Reasons say what speaks against it.
	Reasons List[string] `json:"reasons"`
	// Lasting tells that waiting will not change it: the broker has a shard's only replica.
	Lasting bool `json:"lasting,omitempty"`
}

// MayStop judges a broker's stop by a new survey, since another broker may have stopped a moment ago.
// It returns false if the cluster has no such broker.
//
// Most refusals name only the first reasons that were found. One for the broker's own keys or certificates
// names all, because an operator may have to restart the broker with new ones in spite of it.
func (s *Station) MayStop(id metadata.BrokerID) (StopVerdict, bool) {
	c := s.cluster.fresh(s.survey)
	if _, known := c.MayStop(id); !known {
		return StopVerdict{}, false
	}

	verdict, settled := othersCarryOn(s, c, id)
	if settled {
		return verdict, true
	}

	began := time.Now()
	lost := lostByRestart(s, c, id)

	// Another broker may have stopped while a slow source was asked for keys.
	if time.Since(began) > recentFor {
		verdict, _ = othersCarryOn(s, s.cluster.fresh(s.survey), id)
	}
	return verdict.with(lost), true
}

// othersCarryOn judges whether the other brokers can do without one. c must be a new survey.
// A refusal is settled if no operator may pass over it, so that further checks would only delay it.
func othersCarryOn(s *Station, c *Cluster, id metadata.BrokerID) (verdict StopVerdict, settled bool) {
	isSettled := func() bool { return !verdict.OK && !c.mayNeedRestart(id) }

	verdict, _ = c.MayStop(id)
	if isSettled() {
		return verdict, true
	}

	// A replica counts as in sync for some seconds after it has fallen behind, however far.
	// So if one lacks anything now, a second survey must show that it has got that.
	verdict, _ = caughtUpSince(c, c).MayStop(id)
	if !verdict.OK && sleep.For(s.ctx, catchUpWithin) {
		c = caughtUpSince(c, s.cluster.fresh(s.survey))
		verdict, _ = c.MayStop(id)
	}
	if isSettled() {
		return verdict, true
	}

	verdict = verdict.with(brokenLinks(s, linksNeededWithout(c, id)))
	verdict = verdict.with(etcdLostWith(s, c, id))
	return verdict, isSettled()
}

// with adds reasons against a stop.
func (v StopVerdict) with(reasons []string) StopVerdict {
	v.OK = v.OK && len(reasons) == 0
	v.Reasons = append(v.Reasons, reasons...)
	return v
}

// mayNeedRestart tells whether a broker refuses its certificates, or cannot use the store.
func (c *Cluster) mayNeedRestart(id metadata.BrokerID) bool {
	refuses := func(b Broker) bool { return b.ID == id && slices.ContainsFunc(b.Remarks, saysCertificatesRefused) }
	return slices.ContainsFunc(c.Brokers, refuses) || slices.Contains(c.Store.FailsFor, id)
}

// MayStop judges a broker's stop. It returns false if the cluster has no such broker.
func (c *Cluster) MayStop(id metadata.BrokerID) (StopVerdict, bool) {
	at := slices.IndexFunc(c.Brokers, func(b Broker) bool { return b.ID == id })
	if at < 0 {
		return StopVerdict{}, false
	}
	if c.Brokers[at].Reader {
		return StopVerdict{OK: true}, true
	}

	only := c.shardsWith(func(s *Shard, r Replica) bool { return r.Broker == id && len(s.Replicas) == 1 && s.Move == nil })
	if len(only) > 0 {
		reason := fmt.Sprintf("it has the only replica of %s, so partitions there pause whenever it stops: choose a time that suits your clients", named("shard", only))
		return StopVerdict{Reasons: []string{reason}, Lasting: !c.Brokers[at].Drained}, true
	}

	// One broker at a time also keeps the majority of an embedded etcd. One that nothing misses does not count.
	var reasons []string
	for _, b := range c.Brokers {
		if b.ID != id && !b.Reader && b.State != Ready && (b.State != Away || c.misses(b.ID)) {
			reasons = append(reasons, fmt.Sprintf("broker %d is %s", b.ID, stateInWords[b.State]))
		}
	}

	needed := c.shardsWith(func(s *Shard, r Replica) bool {
		return r.Broker == id && !s.unbegun && s.othersInSync(id) <= len(s.Replicas)/2
	})
	if len(needed) > 0 {
		reasons = append(reasons, fmt.Sprintf("no majority of replicas is in sync without it in %s", named("shard", needed)))
	}
	short := c.shardsWith(func(s *Shard, r Replica) bool { return r.Broker == id && s.othersInSync(id) < s.minInsync })
	if len(needed) == 0 && len(short) > 0 {
		reasons = append(reasons, fmt.Sprintf("without it, fewer replicas than a topic's min.insync.replicas are in sync in %s", named("shard", short)))
	}
	stranded := c.shardsWith(func(s *Shard, r Replica) bool { return r.Broker == id && !c.linksSpare(s, id) })
	if len(stranded) > 0 {
		reasons = append(reasons, fmt.Sprintf("large messages do not pass both ways between the other replicas of %s: check the MTU and firewalls", named("shard", stranded)))
	}
	if len(c.Store.FailsFor) > 0 {
		reasons = append(reasons, fmt.Sprintf("the object store is failing for %s, so acks=all may pause", named("broker", c.Store.FailsFor)))
	}
	if slices.ContainsFunc(c.Brokers, findsBucketFull) {
		reasons = append(reasons, "the bucket is full, so acks=all may pause")
	}
	if slices.ContainsFunc(c.Brokers[at].Remarks, saysCertificatesRefused) {
		reasons = append(reasons, "it has refused the certificates in its files, and would not come back with them: `thermocline status` says what to do")
	}
	if c.metadataStale && !errors.Is(c.leaseErr, metadata.ErrFull) {
		reasons = append(reasons, "etcd does not respond, and no broker can start without it")
	} else if c.leaseErr != nil {
		reasons = append(reasons, fmt.Sprintf("etcd grants no lease, and no broker can start without one (%v)", c.leaseErr))
	}
	return StopVerdict{OK: len(reasons) == 0, Reasons: reasons}, true
}

// caughtUpSince returns a copy of a survey in which no replica follows that lacks what was committed at an earlier one.
func caughtUpSince(earlier, now *Cluster) *Cluster {
	committed := map[metadata.ShardID]uint64{}
	for _, s := range earlier.Shards {
		for _, r := range s.Replicas {
			if r.Behind > 0 {
				committed[s.ID] = r.Match + r.Behind
			}
		}
	}

	c := *now
	c.Shards = slices.Clone(now.Shards)
	for i := range c.Shards {
		s := &c.Shards[i]
		s.Replicas = slices.Clone(s.Replicas)

		for j, r := range s.Replicas {
			if r.Match > 0 && r.Match < committed[s.ID] {
				s.Replicas[j].Follows = false
			}
		}
	}
	return &c
}

// noteMinInsync keeps a topic that demands all replicas apart, since it would forbid every restart.
// mostCopies is this broker's own, for leaders that do not tell theirs.
func noteMinInsync(shards []Shard, topics []*metadata.Topic, demand func(*metadata.Topic) int, mostCopies int) {
	byID := map[metadata.ShardID]*Shard{}
	for i := range shards {
		byID[shards[i].ID] = &shards[i]
	}

	for _, topic := range topics {
		configured := demand(topic)
		for _, id := range topic.Shards {
			s := byID[id]
			if s == nil || s.unbegun || topic.HasSlots() {
				continue
			}

			demanded := min(configured, cmp.Or(s.MostCopies, mostCopies))
			s.highestMinInsync = max(s.highestMinInsync, demanded)
			if demanded < len(s.Replicas) {
				s.minInsync = max(s.minInsync, demanded)
			}
		}
	}
}

// linksSpare tells whether stalled links leave a shard another replica that can lead.
func (c *Cluster) linksSpare(s *Shard, broker metadata.BrokerID) bool {
	for _, leader := range s.Replicas {
		if leader.Broker == broker {
			continue
		}

		reached, stalled := 0, 0
		for _, r := range s.Replicas {
			// A wrong MTU mostly holds both ways, and a broker notices it only when it sends something large.
			if c.stalls(leader.Broker, r.Broker) || c.stalls(r.Broker, leader.Broker) {
				stalled++
			} else if r.Broker != broker {
				reached++
			}
		}
		if stalled == 0 || reached > len(s.Replicas)/2 {
			return true
		}
	}
	return len(s.Replicas) == 1
}

// stalls tells whether a broker has found that its large messages do not reach another.
func (c *Cluster) stalls(from, to metadata.BrokerID) bool {
	return slices.ContainsFunc(c.Brokers, func(b Broker) bool { return b.ID == from && slices.Contains(b.stalledLinks, to) })
}

// misses tells whether a shard or the embedded etcd counts on a broker.
func (c *Cluster) misses(id metadata.BrokerID) bool {
	shards := c.shardsWith(func(_ *Shard, r Replica) bool { return r.Broker == id })
	return len(shards) > 0 || slices.Contains(votersOf(c.etcdMembers), id)
}

// saysCertificatesRefused finds the remark of certs.Keeper on files that a running broker has not taken.
func saysCertificatesRefused(remark string) bool {
	return strings.HasPrefix(remark, "the previous certificates")
}

var stateInWords = map[string]string{NotReady: "not ready", Silent: "not responding", Away: "down", Older: "too old to be asked"}

// othersInSync counts the shard's other replicas that keep up.
func (s *Shard) othersInSync(broker metadata.BrokerID) int {
	others := 0
	for _, r := range s.Replicas {
		if r.Broker != broker && r.Follows {
			others++
		}
	}
	return others
}
