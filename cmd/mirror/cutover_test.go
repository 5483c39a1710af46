package mirror

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/metadata/settings"
)

// overlap is a hook that holds back the answer to a commit until a second one has been sent.
type overlap struct {
	commits, alterations atomic.Int32
	both                 context.Context
	seen                 context.CancelFunc
}

func (o *overlap) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == kmsg.IncrementalAlterConfigs.Int16() {
		o.alterations.Add(1)
	}
	if key == kmsg.OffsetCommit.Int16() && o.commits.Add(1) == 2 {
		o.seen()
	}
}

func (o *overlap) OnBrokerRead(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == kmsg.OffsetCommit.Int16() {
		<-o.both.Done()
	}
}

// Clients are stopped during these steps, so none may take a round trip for each group or topic.
func TestACutOverDoesNotWaitForEachGroupAndTopic(t *testing.T) {
	t.Parallel()
	s := newSweep(t, startBroker(t), startBroker(t), "", 0)
	s.each(s.leave)
	s.each(func(h *history) error { return s.commitThere(h, s.second, firstOffset+1) })

	overlaps := func(name string, step func(*mirror) error) *overlap {
		o := &overlap{}
		o.both, o.seen = context.WithTimeout(s.ctx, time.Minute)
		defer o.seen()

		s.target = connect(t, s.target.raw.OptValue(kgo.SeedBrokers).([]string)[0], kgo.WithHooks(o))
		must(t, step(s.mirror(".*")))
		if !errors.Is(o.both.Err(), context.Canceled) {
			t.Errorf("%s: expected commits side by side, found one after the other", name)
		}
		return o
	}

	overlaps("copying", func(m *mirror) error { return m.catchUp(s.ctx) })
	o := overlaps("opening", func(m *mirror) error {
		r := m.round(s.ctx, false)
		must(t, m.renewCopies(s.ctx, r.groups))
		return m.release(s.ctx, names(r.mirrors), nil)
	})

	if n := o.alterations.Load(); n != 1 {
		t.Errorf("expected one request that opens both topics, found %d", n)
	}
}

// afterSurvey is a hook that calls a function once the source has told its settings for the nth time.
type afterSurvey struct {
	left atomic.Int32
	call func()
}

func (a *afterSurvey) OnBrokerRead(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == kmsg.DescribeConfigs.Int16() && a.left.Add(-1) == 0 {
		a.call()
	}
}

func TestASettingThatChangesDuringTheWaitIsChecked(t *testing.T) {
	t.Parallel()
	source, target := startBroker(t), startBroker(t)

	for surveys := range int32(3) {
		s := newSweep(t, source, target, fmt.Sprint("after", surveys), 0)
		old := s.prefix + "old"
		_, err := source.CreateTopic(s.ctx, 1, 1, nil, old)
		must(t, err)
		must(t, source.raw.ProduceSync(s.ctx, &kgo.Record{Topic: old, Timestamp: time.Now().Add(-time.Hour)}).FirstErr())
		must(t, s.commitThere(s.histories[0], old, 0))
		must(t, s.mirror(old).catchUp(s.ctx))

		var changed error
		hook := &afterSurvey{call: func() {
			_, changed = source.AlterTopicConfigs(s.ctx, []kadm.AlterConfig{{Name: "retention.ms", Value: new("1000")}}, old)
		}}
		hook.left.Store(surveys + 1)
		s.source = connect(t, source.raw.OptValue(kgo.SeedBrokers).([]string)[0], kgo.WithHooks(hook))

		r, err := cuttingOver{s.mirror(old)}.awaitQuiet(s.ctx, 0)
		must(t, changed)
		if err != nil && !strings.Contains(err.Error(), "older than retention.ms") {
			t.Fatal(err)
		}
		if err == nil && r.mirrors[0].fromConfig.own("retention.ms") {
			t.Errorf("after %d surveys: expected a refusal, found a copy that deletes an unread record", surveys+1)
		}
	}
}

// A right may be revoked while the cut-over waits. Without this check it would open some topics, and fail at the next.
func TestTheRightsOnTopicsAreCheckedAgainAfterTheWait(t *testing.T) {
	t.Parallel()
	source := startBroker(t)
	target := startBrokerWith(t, map[string]string{"super.users": "User:admin", "allow.everyone.if.no.acl.found": "true"})

	_, err := source.CreateTopic(t.Context(), 1, 1, nil, "t")
	must(t, err)
	m := cuttingOver{newTestMirror(t, source, target, "t", "none")}
	must(t, m.checkFirst(t.Context()))

	for _, rule := range []*kadm.ACLBuilder{
		kadm.NewACLs().Allow("User:*").AllowHosts("*").Operations(kadm.OpAll),
		kadm.NewACLs().Deny("User:*").DenyHosts("*").Operations(kadm.OpWrite),
	} {
		created, err := target.CreateACLs(t.Context(), rule.Topics("t").ResourcePatternType(kadm.ACLPatternLiteral))
		must(t, err)
		must(t, created[0].Err)
	}

	if _, err := m.awaitQuiet(t.Context(), 0); !strings.Contains(fmt.Sprint(err), "lacks [WRITE]") {
		t.Errorf("expected a refusal, found %v", err)
	}
}

func TestTheLossOfOneSourceOpensNoCopyOfAnother(t *testing.T) {
	t.Parallel()
	target := startBroker(t)

	for _, topic := range []string{"a", "b"} {
		_, err := target.CreateTopic(t.Context(), 1, 1, map[string]*string{settings.MirrorOf: new("source-" + topic + "/id")}, topic)
		must(t, err)
	}

	err := newTestMirror(t, nil, target, "a|b", ".*").abandonSource(t.Context())
	if want := `cluster "source-a" has a; cluster "source-b" has b`; !strings.Contains(fmt.Sprint(err), want) {
		t.Fatalf("expected %q, found %v", want, err)
	}

	must(t, newTestMirror(t, nil, target, "a", ".*").abandonSource(t.Context()))
	left, err := target.mirrorsAmong(t.Context(), []string{"a", "b"})
	if err != nil || len(left) != 1 || left["b"] == nil {
		t.Errorf("expected only b to stay a mirror, found %v and %v", left, err)
	}
}

func TestAllCopiesOfOneLostSourceOpen(t *testing.T) {
	t.Parallel()
	target := startBroker(t)

	for _, topic := range []string{"a", "b"} {
		_, err := target.CreateTopic(t.Context(), 1, 1, map[string]*string{settings.MirrorOf: new("source/" + topic)}, topic)
		must(t, err)
	}

	var said strings.Builder
	m := newTestMirror(t, nil, target, ".*", ".*")
	m.say.out = &said

	must(t, m.abandonSource(t.Context()))
	if !strings.Contains(said.String(), "ahead of its results") {
		t.Errorf("expected a warning for jobs that write to Kafka, found %q", said.String())
	}
	if left, err := target.mirrorsAmong(t.Context(), []string{"a", "b"}); err != nil || len(left) > 0 {
		t.Errorf("expected no mirror to stay, found %v and %v", left, err)
	}
}
