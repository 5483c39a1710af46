// Package membership decides which brokers are members of the embedded etcd. It has no I/O and no
// clock: every broker comes to the same next step, and package embedded carries it out.
//
// Three brokers that are not drained make three members. With fewer, one member is kept rather
// than two, which would stop with either; but three never become two. A member that runs is
// removed only after its replacement has a vote. One that is away is removed first, since a fourth
// vote would raise the majority to three. Where brokers have racks, members are kept in different ones.
package membership

import (
	"cmp"
	"fmt"
	"slices"

	"thermocline/metadata"
)

// Size is how many members the embedded etcd has at most, while none is being replaced.
const Size = 3

// Member is a member of the embedded etcd.
type Member struct {
	ID uint64
	// Broker is metadata.NoBroker for a member that has been added and has not started.
	Broker metadata.BrokerID
	// Addr is its host:port for the other members.
	Addr    string
	Learner bool
	// ClientAddr is its host:port for clients, once it has started.
	ClientAddr string
}

// State is what decisions are made from.
type State struct {
	Members []Member
	Cluster *metadata.Cluster
	Drained []metadata.BrokerID
}

// Step is the next change. The zero Step changes nothing.
type Step struct {
	// Join are brokers of which one is to join: the first, or the next if that fails.
	Join []metadata.BrokerID
	// Remove is the member to remove. A learner is first given time to get its vote.
	Remove *Member
	// Blocked says why a change that is due cannot be made.
	Blocked string
}

// String describes the change; it is empty if there is none.
func (s Step) String() string {
	switch {
	case len(s.Join) > 0:
		return fmt.Sprintf("broker %d joins the embedded etcd", s.Join[0])
	case s.Remove != nil && s.Remove.Learner:
		return fmt.Sprintf("the member at %s joins the embedded etcd", s.Remove.Addr)
	case s.Remove != nil:
		return fmt.Sprintf("broker %d leaves the embedded etcd", s.Remove.Broker)
	}
	return ""
}

// Has tells whether a broker is a member.
func (s State) Has(id metadata.BrokerID) bool {
	return slices.ContainsFunc(s.Members, func(m Member) bool { return m.Broker == id })
}

// Next is the next change.
func (s State) Next() Step {
	if len(s.Members) == 0 { // etcd is the operator's
		return Step{}
	}

	step := s.next()
	if step.String() == "" {
		return step
	}

	for _, b := range s.Cluster.Brokers {
		// One that is away may only be restarting, unless it is drained.
		if b.EtcdAddr == "" && (b.Alive || !slices.Contains(s.Drained, b.ID)) {
			return Step{Blocked: fmt.Sprintf("broker %d could not follow a change of members: upgrade it, or give it etcd.initial.cluster in place of etcd.endpoints; drain it if it is gone for good", b.ID)}
		}
	}
	return step
}

func (s State) next() Step {
	candidates := s.candidates()
	for _, m := range s.Members {
		if m.Learner { // whose broker begins again, if it has crashed meanwhile
			elsewhere := func(id metadata.BrokerID) bool { return s.Cluster.Broker(id).EtcdAddr != m.Addr }
			return Step{Remove: &m, Join: slices.DeleteFunc(candidates, elsewhere)}
		}
	}

	leaving := s.filter(func(m Member) bool { return slices.Contains(s.Drained, m.Broker) })
	staying := len(s.Members) - len(leaving)
	target := max(staying, 1)
	if eligible := staying + len(candidates); eligible >= Size || eligible == 2 && len(s.Members) >= Size {
		target = Size
	}

	wanted := staying < target && len(candidates) > 0
	switch {
	case len(leaving) > 0 && (len(s.Members) > target || wanted && !s.Cluster.Alive(leaving[0].Broker)):
		return s.remove(leaving[0])
	case len(s.Members) > Size: // one has joined for its rack, a drain was cancelled, or two have joined at once
		return s.remove(s.filter(func(Member) bool { return true })[0])
	case wanted:
		return Step{Join: candidates}
	case len(leaving) > 0:
		return Step{Blocked: "no other broker can take its place: start one more, which does so by itself"}
	case len(s.Members) == Size:
		return Step{Join: s.inUnusedRacks(candidates)}
	}
	return Step{}
}

// filter returns the members that match, in the order in which they would be removed: those that
// are away first, then those that share a rack, then from the highest broker id down.
func (s State) filter(match func(Member) bool) []Member {
	list := slices.DeleteFunc(slices.Clone(s.Members), func(m Member) bool { return !match(m) })
	slices.SortFunc(list, func(a, b Member) int {
		switch aliveA, aliveB := s.Cluster.Alive(a.Broker), s.Cluster.Alive(b.Broker); {
		case aliveA == aliveB:
			return cmp.Or(s.inRackOf(b.Broker)-s.inRackOf(a.Broker), int(b.Broker)-int(a.Broker))
		case aliveA:
			return 1
		}
		return -1
	})
	return list
}

// remove is the step that removes a member, if a majority of the others runs.
func (s State) remove(member Member) Step {
	running := s.filter(func(m Member) bool { return m != member && s.Cluster.Alive(m.Broker) })
	if len(running) <= (len(s.Members)-1)/2 {
		return Step{Blocked: "too few of the other members run: start them"}
	}
	return Step{Remove: &member}
}

// candidates are the brokers that could become members, those in racks with the fewest members first.
// Brokers on one host may have been given the same port, of which only one can make use.
func (s State) candidates() (ids []metadata.BrokerID) {
	var taken []string
	for _, m := range s.Members {
		if !m.Learner && (s.Cluster.Alive(m.Broker) || !slices.Contains(s.Drained, m.Broker)) {
			taken = append(taken, m.Addr)
		}
	}

	for _, b := range s.Cluster.Brokers {
		votes := slices.ContainsFunc(s.Members, func(m Member) bool { return m.Broker == b.ID && !m.Learner })
		if b.Alive && !votes && !slices.Contains(s.Drained, b.ID) && (b.EtcdAddr == "" || !slices.Contains(taken, b.EtcdAddr)) {
			ids = append(ids, b.ID)
			taken = append(taken, b.EtcdAddr)
		}
	}

	slices.SortStableFunc(ids, func(a, b metadata.BrokerID) int { return s.inRackOf(a) - s.inRackOf(b) })
	return ids
}

// Warnings say where the embedded etcd survives fewer losses than it should, and what to do.
func (s State) Warnings() (warnings []string) {
	voters := s.filter(func(m Member) bool { return !m.Learner })
	step := s.Next()

	for _, m := range voters {
		if s.Cluster.Alive(m.Broker) {
			continue
		}
		remedy := fmt.Sprintf("start it; if it is gone for good, `thermocline broker drain %d` gives its place to a broker that is no member", m.Broker)
		if slices.Contains(s.Drained, m.Broker) {
			remedy = "it is drained, and " + step.String() + step.Blocked
		}
		warnings = append(warnings, fmt.Sprintf("broker %d is down and is one of the embedded etcd's %d members, so that the next loss may stop it: %s", m.Broker, len(voters), remedy))
	}

	others := slices.ContainsFunc(s.Cluster.Brokers, func(b *metadata.Broker) bool { return b.Alive && !s.Has(b.ID) && !slices.Contains(s.Drained, b.ID) })
	if len(voters) == 2 || len(voters) == 1 && others {
		remedy := step.String() + step.Blocked
		if remedy == "" {
			remedy = "it grows by itself once three brokers run, each with a host or an etcd.listen.peer port of its own"
		}
		warnings = append(warnings, fmt.Sprintf("the embedded etcd has %d of %d members, and stops with the loss of any: %s", len(voters), Size, remedy))
	}
	return warnings
}
