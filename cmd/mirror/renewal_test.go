package mirror

import (
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestAGroupThatHasOnlyHadMembersHereIsRenewed(t *testing.T) {
	m := &mirror{source: holding(t, "source", "a", "b"), target: faked(t, "target", kmsg.DeleteACLs, nil)}
	at := kadm.Offset{Topic: "t", At: 1, LeaderEpoch: -1, Metadata: "theirs"}
	here := at
	here.Metadata = "its consumers'"
	positions := []position{{pair: pairOf(t, m, 2, 2), from: at, to: here}}

	groups := []group{
		{name: "rehearsed", moved: true, positions: positions},
		{name: "running", moved: true, readHere: map[string]bool{"t": true}, inTarget: true, positions: positions},
	}
	must(t, m.renewCopies(t.Context(), groups))

	renewed := map[string]string{}
	for name, r := range m.target.FetchManyOffsets(t.Context(), "rehearsed", "running") {
		r.Fetched.Each(func(o kadm.OffsetResponse) { renewed[name] = o.Metadata })
	}
	if want := map[string]string{"rehearsed": here.Metadata}; !maps.Equal(renewed, want) {
		t.Errorf("expected %q, found %q", want, renewed)
	}
}

// commitCounter is a hook that counts commits.
type commitCounter struct{ atomic.Int32 }

func (c *commitCounter) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == kmsg.OffsetCommit.Int16() {
		c.Add(1)
	}
}

func TestAForcedCutOverRenewsOnlyCopies(t *testing.T) {
	t.Parallel()
	source := startBroker(t)
	target := startBrokerWith(t, map[string]string{"super.users": "User:admin", "allow.everyone.if.no.acl.found": "true"})

	// Each case has a topic and a group of its name.
	for name, want := range map[string]struct {
		commits int32
		at      int64
		warns   bool
	}{"copied": {1, 1, false}, "read-on": {0, 2, false}, "left-out": {0, 1, false}, "denied": {1, 1, true}} {
		created, err := source.CreateTopic(t.Context(), 1, 1, nil, name)
		must(t, err)
		must(t, source.raw.ProduceSync(t.Context(), &kgo.Record{Topic: name}, &kgo.Record{Topic: name}).FirstErr())
		offset := kadm.Offset{Topic: name, TopicID: created.ID, At: 1, LeaderEpoch: -1, Metadata: "kept"}
		must(t, source.CommitAllOffsets(t.Context(), name, kadm.Offsets{name: {0: offset}}))
		must(t, newTestMirror(t, source, target, name, name).catchUp(t.Context()))

		switch name {
		case "read-on":
			listed, err := target.ListTopics(kadm.WithAuthorizedOps(t.Context()), name)
			must(t, err)
			offset.TopicID, offset.At = listed[name].ID, 2
			must(t, target.CommitAllOffsets(t.Context(), name, kadm.Offsets{name: {0: offset}}))
		case "denied":
			allowOnly(t, target, kadm.NewACLs().Groups(name), kadm.OpDescribe)
		}

		var commits commitCounter
		var said strings.Builder
		m := newTestMirror(t, nil, connect(t, target.raw.OptValue(kgo.SeedBrokers).([]string)[0], kgo.WithHooks(&commits)), name, "copied|read-on|denied")
		m.say.out, m.notes.say, m.notes.groups = &said, &m.say, m.Groups
		must(t, m.abandonSource(t.Context()))

		found := target.FetchManyOffsets(t.Context(), name)[name].Fetched[name][0]
		if commits.Load() != want.commits || found.At != want.at || found.Metadata != "kept" || strings.Contains(said.String(), "start their consumers soon") != want.warns {
			t.Errorf("%s: expected %+v, found %d commits, %+v and %q", name, want, commits.Load(), found, said.String())
		}
	}
}

// allowOnly leaves everybody these rights on a resource, in a cluster that allows all where no ACL is found.
func allowOnly(t *testing.T, c *cluster, resource *kadm.ACLBuilder, rights ...kadm.ACLOperation) {
	created, err := c.CreateACLs(t.Context(), resource.ResourcePatternType(kadm.ACLPatternLiteral).Allow("User:*").AllowHosts("*").Operations(rights...))
	must(t, err)
	for _, rule := range created {
		must(t, rule.Err)
	}
}

// Consumers that assign their own partitions are no members, and would be set back. Only the topics that open show them.
func TestAGroupThatHasReadOnInOneTopicIsRenewedInNone(t *testing.T) {
	t.Parallel()
	source, target := startBroker(t), startBroker(t)

	var offsets kadm.Offsets
	for _, topic := range []string{"a", "b"} {
		created, err := source.CreateTopic(t.Context(), 1, 1, nil, topic)
		must(t, err)
		must(t, source.raw.ProduceSync(t.Context(), &kgo.Record{Topic: topic}, &kgo.Record{Topic: topic}).FirstErr())
		offsets.Add(kadm.Offset{Topic: topic, TopicID: created.ID, At: 1, LeaderEpoch: -1})
	}
	must(t, source.CommitAllOffsets(t.Context(), "g", offsets))
	must(t, newTestMirror(t, source, target, "a|b", "g").catchUp(t.Context()))

	details, err := target.ListTopics(kadm.WithAuthorizedOps(t.Context()))
	must(t, err)
	must(t, target.CommitAllOffsets(t.Context(), "g", kadm.Offsets{"b": {0: {Topic: "b", TopicID: details["b"].ID, At: 2, LeaderEpoch: -1}}}))

	for topics, want := range map[string]int32{"a": 1, "a b": 0} {
		var commits commitCounter
		n := notes{target: connect(t, target.raw.OptValue(kgo.SeedBrokers).([]string)[0], kgo.WithHooks(&commits))}
		must(t, n.renewGroup(t.Context(), "g", details, strings.Fields(topics)))

		if commits.Load() != want {
			t.Errorf("with the topics %s: expected %d commits, found %d", topics, want, commits.Load())
		}
	}
}
