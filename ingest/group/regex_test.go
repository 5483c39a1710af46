package group

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/group/assign"
)

func manyTopics(n int, format string) *worldTopics {
	w := &worldTopics{byName: map[string]Topic{}, deleted: map[[16]byte]bool{}}
	for i := range n {
		name := fmt.Sprintf(format, i)
		w.byName[name] = Topic{Name: name, ID: idOf(fmt.Sprint(i)), Partitions: 1}
	}
	return w.indexed()
}

// TestCostlyExpressionsAreRefused: short texts can be long programs.
func TestCostlyExpressionsAreRefused(t *testing.T) {
	s := newScript(t)
	for _, text := range []string{"(?:" + strings.Repeat("a?", 200) + "){1000}x", "((a{100}){10}b{9}){10}", "[a"} {
		s.beat("m", 0, kerr.InvalidRegularExpression.Message, joins(), regex(text))
	}
	s.beat("m", 0, "2 a:0,1,2,3,4,5", joins(), regex("("+strings.Repeat("x|", 1000)+"a)"))
	// One that was stored before there was a bound is loaded, and matches nothing.
	e := s.group().express("(?:" + strings.Repeat("a?", 200) + "){1000}x")
	if s.c.consumers.targets.matcher.match(e, s.c.consumers.targets.matcher.catalog(s.topics)); e.compiled != nil || e.under != nil || len(e.names) > 0 {
		t.Fatalf("%+v", e)
	}
}

// TestMatchingIsSharedOut: what one call matches is bounded; the rest follows.
func TestMatchingIsSharedOut(t *testing.T) {
	s := newScript(t)
	s.setTopics(manyTopics(3000, strings.Repeat("a", 30)+"-%05d"))
	s.beat("m", 0, "2 none", joins(), regex("(?:a?){900}-.*")) // some 30,000 steps for each name
	if e := s.group().expressions["(?:a?){900}-.*"]; e.under == nil || len(e.under.left) < 2000 {
		t.Fatal("all was matched at once")
	}
	s.pass(1000)
	if r := s.beat("m", 2, s.all(3, 3000)); len(r.Assignment.Topics) != 3000 {
		t.Fatalf("%d topics", len(r.Assignment.Topics))
	}
	// From here on only new names are matched, and those that go are forgotten.
	s.setTopics(s.topics.with("a-new", 1).with("b-new", 1).indexed())
	s.pass(regexRescan)
	if e := s.group().expressions["(?:a?){900}-.*"]; len(e.names) != 3001 || e.under != nil {
		t.Fatalf("%d names", len(e.names))
	}
	s.setTopics(s.topics.with("a-new", 0).indexed())
	s.pass(regexRescan)
	if e := s.group().expressions["(?:a?){900}-.*"]; len(e.names) != 3000 {
		t.Fatalf("%d names", len(e.names))
	}
}

// all is what beat shows of an epoch and so many topics of one partition.
func (s *script) all(epoch, n int) string {
	var parts []string
	for _, name := range s.topics.indexed().sortedNames() {
		parts = append(parts, name+":0")
	}
	return fmt.Sprint(epoch, " ", strings.Join(parts[:n], " "))
}

func (w *worldTopics) sortedNames() []string { return sortedNames(w.Names()) }

// TestExpressionsAfterAChangeOfLeader: a coordinator that takes over matches the
// expressions of all its groups anew, which takes a while. Until then nobody loses
// anything, whatever else happens to the group.
func TestExpressionsAfterAChangeOfLeader(t *testing.T) {
	s := newScript(t)
	s.beat("m", 0, "2 a:0,1,2,3,4,5 b:0,1,2", joins(), regex("a|b"))
	s.slow = true // each call matches one of three names
	s.reload()
	s.beat("m", 2, "2 -")
	s.state("Stable 2 2")
	if !s.c.group("g").isSubscribed("a") {
		t.Fatal("its offsets could expire")
	}
	s.beat("n", 0, "2 none", joins("b"))
	s.beat("m", 2, "2 -")
	s.pass(100)
	s.beat("n", 2, "4 -")
	s.beat("m", 2, "2 a:0,1,2,3,4,5")
}

// TestExpressionsFindWhatMayBeSeen: also after a change of leader, and when rights change.
func TestExpressionsFindWhatMayBeSeen(t *testing.T) {
	r := newRig(t)
	r.o.Authorizes, r.o.Consumer.AssignmentInterval = true, 0
	r.start()
	epoch := int32(0)
	beat := func(version uint64, sees string, with ...func(*heartbeat)) {
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Version, req.Group, req.MemberID, req.MemberEpoch = 1, "g", "m", epoch
		for _, f := range with {
			f(req)
		}
		sight := Sight{Of: "User:u", Version: version, Sees: func(topic string) bool { return strings.Contains(sees, topic) }}
		r.c.Handle(r.now, Call{Request: req, Sight: sight, Reply: func(resp kmsg.Response) { epoch = resp.(*kmsg.ConsumerGroupHeartbeatResponse).MemberEpoch }})
		r.gather()
		r.pass(regexRescan)
	}
	expect := func(groupEpoch int32, topics ...string) {
		t.Helper()
		g := r.c.group("g").consumer
		same := slices.EqualFunc(g.target["m"], topics, func(p assign.Partitions, name string) bool { return p.Topic == idOf(name) })
		if !same || g.epoch != groupEpoch {
			t.Fatalf("expected %v in epoch %d, found %v in %d", topics, groupEpoch, g.target["m"], g.epoch)
		}
	}
	beat(7, "a", joins(), regex(".*"))
	expect(2, "a")
	r.reload()
	r.pass(regexRescan)
	beat(1, "a")
	beat(1, "a")
	expect(2, "a")
	beat(2, "bc")
	beat(2, "bc")
	expect(3, "b", "c")
}
