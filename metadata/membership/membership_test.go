package membership_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"thermocline/metadata"
	"thermocline/metadata/membership"
)

// state reads one word for each broker from 1 on: m is a member, l a learner, x away, d drained,
// o of an older release, s at the address of broker 1.
func state(brokers string) membership.State {
	s := membership.State{Cluster: &metadata.Cluster{}}
	for i, word := range strings.Fields(brokers) {
		is := func(letter string) bool { return strings.Contains(word, letter) }
		b := &metadata.Broker{ID: metadata.BrokerID(i + 1), Alive: !is("x"), EtcdAddr: fmt.Sprint("b", i+1)}
		if is("m") || is("l") {
			s.Members = append(s.Members, membership.Member{ID: uint64(b.ID), Broker: b.ID, Addr: b.EtcdAddr, Learner: is("l")})
		}
		switch {
		case is("d"):
			s.Drained = append(s.Drained, b.ID)
		case is("o"):
			b.EtcdAddr = ""
		case is("s"):
			b.EtcdAddr = "b1"
		}
		s.Cluster.Brokers = append(s.Cluster.Brokers, b)
	}
	return s
}

// settle makes all changes, and lists them.
func settle(t *testing.T, s *membership.State) string {
	t.Helper()
	var steps []string
	for step := s.Next(); step.String() != ""; step = s.Next() {
		if step.Remove != nil {
			s.Members = slices.DeleteFunc(s.Members, func(m membership.Member) bool { return m == *step.Remove })
			steps = append(steps, fmt.Sprint("-", step.Remove.Broker))
		}
		if len(step.Join) > 0 {
			id := step.Join[0]
			s.Members = append(s.Members, membership.Member{ID: uint64(id), Broker: id, Addr: s.Cluster.Broker(id).EtcdAddr})
			steps = append(steps, fmt.Sprint("+", id))
		}
		if !hasMajority(s) || len(steps) > 10 {
			t.Fatalf("after %v the members are %v: no majority runs, or the changes do not end", steps, s.Members)
		}
	}
	return strings.Join(steps, " ")
}

func hasMajority(s *membership.State) bool {
	running := slices.DeleteFunc(slices.Clone(s.Members), func(m membership.Member) bool { return !s.Cluster.Alive(m.Broker) })
	return len(running) > len(s.Members)/2
}

func TestChanges(t *testing.T) {
	for _, c := range []struct{ brokers, steps, warning string }{
		{"m", "", ""},
		{"m m m -", "", ""},
		{"m -", "", "once three brokers run"},
		{"m - -", "+2 +3", ""},
		{"m s s", "", "port of its own"},
		{"m o -", "", "broker 2 could not follow"},
		{"m m mx -", "", "thermocline broker drain 3"},
		{"m m md -", "+4 -3", ""},
		{"m m mdx -", "-3 +4", ""},
		{"mdx m m s", "-1 +4", ""},
		{"m m md", "", ""},
		{"m m mdx", "", "start one more"},
		{"md -", "+2 -1", ""},
		{"md md md - - -", "+4 -3 +5 -2 +6 -1", ""},
		{"m m m m", "-4", ""},
		{"m m md l", "-4 +4 -3", ""},
		{"m m lx -", "-3 +4", ""},
	} {
		s := state(c.brokers)
		if steps := settle(t, &s); steps != c.steps {
			t.Errorf("%s: expected the steps %q, found %q", c.brokers, c.steps, steps)
		}
		if said := strings.Join(s.Warnings(), "\n"); !strings.Contains(said, c.warning) || (said == "") != (c.warning == "") {
			t.Errorf("%s: expected the warning %q, found %q", c.brokers, c.warning, said)
		}
	}
}

// From every state of five brokers in which a majority runs, one runs after each step, and the steps end.
func TestNoChangeLosesTheMajority(t *testing.T) {
	words := []string{"-", "x", "d", "m", "mx", "md", "mdx"}
	var try func(brokers string, left int)
	try = func(brokers string, left int) {
		if s := state(brokers); hasMajority(&s) && len(s.Members) <= membership.Size+1 {
			settle(t, &s)
		}
		for i := 0; left > 0 && i < len(words); i++ {
			try(brokers+" "+words[i], left-1)
		}
	}
	try("", 5)
}
