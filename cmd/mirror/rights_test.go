package mirror

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// Such a user also lacks what the right implies, and so fails before the check of rights.
func TestARightThatWasNeverGrantedIsNamed(t *testing.T) {
	t.Parallel()
	source := withGroups(t, nil, []time.Duration{0}, map[string]int64{"g": 1})

	for says, c := range map[string]struct {
		resource *kadm.ACLBuilder
		granted  []kadm.ACLOperation
		forced   bool
	}{
		"topic t: the target's user lacks [ALTER_CONFIGS]": {kadm.NewACLs().Topics("t"), []kadm.ACLOperation{kadm.OpRead, kadm.OpWrite}, true},
		"topic t: the target's user lacks [READ]":          {kadm.NewACLs().Topics("t"), []kadm.ACLOperation{kadm.OpWrite, kadm.OpAlterConfigs}, true},
		`group "g": the target's user lacks READ`:          {kadm.NewACLs().Groups("g"), []kadm.ACLOperation{kadm.OpDescribeConfigs}, false},
		"the cluster: the target's user lacks ALTER on":    {kadm.NewACLs().Clusters(), []kadm.ACLOperation{kadm.OpDescribe}, true},
		"the target's user lacks ALTER or DESCRIBE":        {kadm.NewACLs().Clusters(), []kadm.ACLOperation{kadm.OpDescribeConfigs}, true},
	} {
		target := startBrokerWith(t, map[string]string{"super.users": "User:admin", "allow.everyone.if.no.acl.found": "true"})
		must(t, newTestMirror(t, source, target, "t", "g").catchUp(t.Context()))
		allowOnly(t, target, c.resource, c.granted...)

		m := newTestMirror(t, source, target, "t", "g")
		m.ACLs = true
		if err := (cuttingOver{m}).checkFirst(t.Context()); !strings.Contains(fmt.Sprint(err), says) {
			t.Errorf("expected %q, found %v", says, err)
		}

		if !c.forced {
			continue
		}
		if err := m.abandonSource(t.Context()); !strings.Contains(fmt.Sprint(err), says) {
			t.Errorf("with --force: expected %q, found %v", says, err)
		}
	}
}

func TestTheTopicWhoseSettingsAreDeniedIsNamed(t *testing.T) {
	t.Parallel()

	for _, side := range []string{"source", "target"} {
		clusters := map[string]*cluster{"source": startBroker(t), "target": startBroker(t)}
		clusters[side] = startBrokerWith(t, map[string]string{"super.users": "User:admin", "allow.everyone.if.no.acl.found": "true"})
		for _, name := range []string{"a", "b", "c"} {
			_, err := clusters["source"].CreateTopic(t.Context(), 1, 1, nil, name)
			must(t, err)
		}

		m := newTestMirror(t, clusters["source"], clusters["target"], "a|b|c", "g")
		must(t, m.catchUp(t.Context()))
		allowOnly(t, clusters[side], kadm.NewACLs().Topics("b"), kadm.OpRead)

		says := "settings in the " + side + ": the user lacks DESCRIBE_CONFIGS on topic b:"
		if err := m.catchUp(t.Context()); !strings.Contains(fmt.Sprint(err), says) {
			t.Errorf("expected %q, found %v", says, err)
		}
	}
}

func TestACopiedTopicThatIsHiddenFailsARunAndADeletedOneWarns(t *testing.T) {
	t.Parallel()
	source := startBrokerWith(t, map[string]string{"super.users": "User:admin", "allow.everyone.if.no.acl.found": "true"})
	_, err := source.CreateTopics(t.Context(), 1, 1, nil, "kept", "deleted", "hidden")
	must(t, err)

	// Copying needs no right on the target's own topics.
	target := startBrokerWith(t, map[string]string{"super.users": "User:admin", "allow.everyone.if.no.acl.found": "true"})
	_, err = target.CreateTopic(t.Context(), 1, 1, nil, "foreign")
	must(t, err)
	allowOnly(t, target, kadm.NewACLs().Topics("foreign"), kadm.OpRead)

	var said strings.Builder
	m := newTestMirror(t, source, target, "kept|deleted|hidden|foreign", "g")
	m.say.out = &said
	must(t, m.catchUp(t.Context()))

	_, err = source.DeleteTopic(t.Context(), "deleted")
	must(t, err)
	if err := m.catchUp(t.Context()); err != nil || !strings.Contains(said.String(), "topic deleted: it is gone") {
		t.Errorf("expected only a warning, found %v and %s", err, &said)
	}

	allowOnly(t, source, kadm.NewACLs().Topics("hidden"), kadm.OpDescribeConfigs)
	if err := m.catchUp(t.Context()); !strings.Contains(fmt.Sprint(err), "topic hidden: it is gone in the source, or hidden from its user: grant") {
		t.Errorf("expected a failure that names the right, found %v", err)
	}
}

func TestTopicsThatOnlyTheTargetHasFailNoRun(t *testing.T) {
	t.Parallel()
	withACLs := map[string]string{"super.users": "User:admin", "allow.everyone.if.no.acl.found": "true"}
	source, other, target := startBrokerWith(t, withACLs), startBroker(t), startBrokerWith(t, withACLs)
	for name, c := range map[string]*cluster{"copied": source, "foreign": other, "own": target} {
		_, err := c.CreateTopic(t.Context(), 1, 1, nil, name)
		must(t, err)
	}
	must(t, newTestMirror(t, other, target, "foreign", "g").catchUp(t.Context()))

	// A source hides a name whether or not it has that topic.
	allowOnly(t, source, kadm.NewACLs().Topics("foreign", "own"), kadm.OpDescribeConfigs)
	m := newTestMirror(t, source, target, "copied|foreign|own", "g")
	must(t, m.catchUp(t.Context()))

	// Copying needs no right on the target's own topic.
	allowOnly(t, target, kadm.NewACLs().Topics("own"), kadm.OpDescribe)
	must(t, m.catchUp(t.Context()))
}

// The right may have been granted meanwhile. The step has failed all the same.
func TestARefusalStaysAFailureIfNoRightIsLacking(t *testing.T) {
	t.Parallel()
	m := newTestMirror(t, nil, startBroker(t), "t", "g")

	for _, refusal := range []error{kerr.TopicAuthorizationFailed, kerr.ClusterAuthorizationFailed} {
		if err := m.withLackingRights(t.Context(), refusal); !errors.Is(err, refusal) {
			t.Errorf("expected %v, found %v", refusal, err)
		}
	}
}
