package mirror

import (
	"context"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/wal/sleep"
)

// twoTopics are the mirrored partitions of a and b.
func twoTopics() map[string][]*pair {
	pairs := map[string][]*pair{}
	for _, topic := range []string{"a", "b"} {
		pairs[topic] = []*pair{{from: log{topic: topic, end: 300}, to: log{topic: topic, end: 300}}}
	}
	return pairs
}

func TestAGroupCountsAsMovedOnlyInTheTopicsThatItReadsHere(t *testing.T) {
	for name, c := range map[string]struct {
		hadMembers bool
		assigned   []string
		notes      kadm.OffsetResponses
		refused    []string
	}{
		"members for one topic":         {hadMembers: true, assigned: []string{"a"}, refused: []string{"b"}},
		"members for both":              {hadMembers: true, assigned: []string{"a", "b"}},
		"former members":                {hadMembers: true, refused: []string{"a", "b"}},
		"it has read on in one":         {notes: committedAt(50, "a"), refused: []string{"b"}},
		"a later commit in the source":  {hadMembers: true, notes: committedAt(40, "a", "b")},
		"the same, and never a member":  {notes: committedAt(40, "a", "b"), refused: []string{"a", "b"}},
		"set back in the source since":  {hadMembers: true, assigned: []string{"a"}, notes: committedAt(60, "a", "b"), refused: []string{"a", "b"}},
		"an offset of an unknown owner": {hadMembers: true, notes: committedAt(noCopy, "a", "b"), refused: []string{"a", "b"}},
	} {
		here := committedAt(200, "a", "b")
		g := group{assigned: c.assigned, positions: positions(twoTopics(), committedAt(50, "a", "b"), here, c.notes)}
		g.noteMoved(c.hadMembers, here)

		var refused []string
		for _, p := range g.positions {
			if g.mayMiss(&p) {
				refused = append(refused, p.pair.to.topic)
			}
		}
		if slices.Sort(refused); !slices.Equal(refused, c.refused) {
			t.Errorf("%s: expected refusals in %q, found %q", name, c.refused, refused)
		}
	}
}

func TestAnOffsetThatTheSourceHasDroppedIsJudgedByItsOwnTopic(t *testing.T) {
	here := committedAt(50, "b")
	maps.Copy(here, committedAt(200, "a"))

	for name, c := range map[string]struct {
		from, notes kadm.OffsetResponses
		stale       int
	}{
		"it has read on in the other topic": {committedAt(50, "a"), committedAt(50, "a", "b"), 1},
		"its note has expired":              {committedAt(50, "a"), committedAt(50, "a"), 1},
		"it was cleaned up in the source":   {nil, committedAt(50, "a", "b"), 0},
		"it is new":                         {nil, nil, 0},
	} {
		pairs := twoTopics()
		g := group{positions: positions(pairs, c.from, here, c.notes)}
		g.noteMoved(true, here)

		if stale := g.staleCopies(pairs, c.from, here, c.notes); len(stale) != c.stale {
			t.Errorf("%s: expected %d partitions in doubt, found %d", name, c.stale, len(stale))
		}
	}
}

func TestFormerMembersOfATopicThatWasCutOverExcuseNoDroppedOffset(t *testing.T) {
	here := committedAt(200, "b", "moved")

	var g group
	g.noteMoved(true, here)

	if stale := g.staleCopies(twoTopics(), nil, here, nil); len(stale) != 1 {
		t.Errorf("expected one partition in doubt, found %d", len(stale))
	}
}

// stopping is the input of a person who stops the clients, and then presses Enter.
type stopping func()

func (stop stopping) Read(p []byte) (int, error) {
	stop()
	return copy(p, "\n"), nil
}

func TestAGroupThatPassesTheFirstCheckPassesOnceItsMembersHaveStopped(t *testing.T) {
	t.Parallel()
	s := newSweep(t, startBroker(t), startBroker(t), "", 0)
	must(t, s.commit(s.source, "shared", member{}, s.first, firstOffset))
	s.once()

	// The source has no offset of the topic that it reads here.
	consumer, err := kgo.NewClient(kgo.SeedBrokers(s.target.raw.OptValue(kgo.SeedBrokers).([]string)...), kgo.ConsumerGroup("shared"), kgo.ConsumeTopics(s.second))
	must(t, err)
	defer consumer.Close()
	must(t, consumer.CommitRecords(s.ctx, consumer.PollRecords(s.ctx, 1).Records()...))

	m := s.mirror(s.first + "|" + s.second)
	must(t, cuttingOver{m}.cutOver(s.ctx, 0, stopping(sync.OnceFunc(consumer.Close))))
}

func TestReadingOneTopicDoesNotKeepAnotherFromBeingRenewed(t *testing.T) {
	copied, here := committedAt(50, "a", "b"), committedAt(50, "b")
	maps.Copy(here, committedAt(200, "a"))

	g := group{positions: positions(twoTopics(), copied, here, copied)}
	g.noteMoved(false, here)

	if topics := slices.Sorted(maps.Keys(g.renewable())); !slices.Equal(topics, []string{"b"}) {
		t.Errorf("expected only b, found %q", topics)
	}
}

func TestTheTopicsOfMembersAreFoundWithBothProtocols(t *testing.T) {
	t.Parallel()
	target := startBroker(t)
	_, err := target.CreateTopics(t.Context(), 1, 1, nil, "read", "unread")
	must(t, err)

	address := target.raw.OptValue(kgo.SeedBrokers).([]string)[0]
	connect(t, address, kgo.ConsumerGroup("classic"), kgo.ConsumeTopics("read"))

	newProtocol := context.WithValue(t.Context(), "opt_in_kafka_next_gen_balancer_beta", true) //nolint:staticcheck // the client looks for this string
	connect(t, address, kgo.ConsumerGroup("consumer"), kgo.ConsumeTopics("read"), kgo.WithContext(context.WithoutCancel(newProtocol)))

	var assigned map[string][]string
	for attempt := 0; len(assigned) < 2 && attempt < 1000 && sleep.For(t.Context(), idle); attempt++ {
		assigned = target.assignedTopics(t.Context(), []string{"classic", "consumer", "absent"})
	}

	if expected := map[string][]string{"classic": {"read"}, "consumer": {"read"}}; !maps.EqualFunc(assigned, expected, slices.Equal) {
		t.Errorf("expected %v, found %v", expected, assigned)
	}
}

func TestAnExcludedGroupIsNotChosen(t *testing.T) {
	groups := pattern{except: &pattern{}}
	must(t, groups.Set("billing.*"))
	must(t, groups.except.Set("billing-eu"))

	if groups.matches("billing-eu") || !groups.matches("billing-us") {
		t.Error("expected billing-us, and not billing-eu")
	}
}

func TestExclusionsAddUpAndOtherRepeatsAreNamed(t *testing.T) {
	var excluded pattern
	must(t, exclusion{&excluded}.Set("(?i)a"))
	must(t, exclusion{&excluded}.Set("b"))

	if !excluded.matches("A") || !excluded.matches("b") || excluded.matches("B") {
		t.Errorf("expected A and b, and not B, found %s", excluded.text)
	}

	var said strings.Builder
	cmd := Command()
	cmd.SetOut(io.Discard)
	cmd.SetErr(&said)
	cmd.SetArgs([]string{"--topics", "a", "--topics", "b", "--groups", "g"})

	if err := cmd.ExecuteContext(t.Context()); err == nil || strings.Count(said.String(), "only the last") != 1 {
		t.Errorf("expected one warning, and a refusal without --from, found %v and %q", err, &said)
	}
}
