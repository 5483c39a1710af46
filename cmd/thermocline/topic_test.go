package main

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestListingWaitsForALeaderThatDied(t *testing.T) {
	dead := &net.OpError{Op: "dial", Err: errors.New("connection refused")}
	unreachable := &kadm.ShardErrors{Name: "ListOffsets", Errs: []kadm.ShardError{{Err: dead}}}
	asked := 0
	_, err := listOffsetsUntil(t.Context(), func(context.Context) (kadm.ListedOffsets, error) {
		if asked++; asked < 3 {
			return nil, unreachable
		}
		return kadm.ListedOffsets{}, nil
	})
	if err != nil || asked != 3 {
		t.Errorf("a leader that is replaced: expected the third answer, found %v after %d", err, asked)
	}

	asked = 0
	_, err = listOffsetsUntil(t.Context(), func(context.Context) (kadm.ListedOffsets, error) {
		asked++
		return nil, kerr.UnknownTopicOrPartition
	})
	if !errors.Is(err, kerr.UnknownTopicOrPartition) || asked != 1 {
		t.Errorf("a topic that is not there: expected to be told at once, found %v after %d", err, asked)
	}

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	asked = 0
	_, err = listOffsetsUntil(ctx, func(ctx context.Context) (kadm.ListedOffsets, error) {
		if asked++; asked == 2 { // the time is over while it asks
			cancel()
			return nil, ctx.Err()
		}
		return nil, unreachable
	})
	if !errors.Is(err, dead) {
		t.Errorf("no leader in time: expected the last error, found %v", err)
	}
}

func TestUnderReplicatedTopics(t *testing.T) {
	all := []int32{1, 2, 3}
	well := kadm.PartitionDetail{Leader: 1, Replicas: all, ISR: all}
	got := underReplicated(kadm.TopicDetails{
		"well":  {Topic: "well", Partitions: kadm.PartitionDetails{0: well}},
		"short": {Topic: "short", Partitions: kadm.PartitionDetails{0: well, 1: {Partition: 1, Leader: 1, Replicas: all, ISR: all[:2]}}},
		"unled": {Topic: "unled", Partitions: kadm.PartitionDetails{0: {Leader: -1, Replicas: all, ISR: all}}},
	})
	if !slices.Equal(got, []string{"short", "unled"}) {
		t.Errorf("found %v", got)
	}
	b := fakeCluster(t)
	if out := mustCLI(t, "", "topic", "describe", "--under-replicated", "-o", "json", "-b", b); out != "[]\n" {
		t.Errorf("while all is well: %q", out)
	}
	if _, err := execute(t, "", "topic", "describe", "mistyped", "--under-replicated", "-b", b); err == nil {
		t.Error("a topic that does not exist was found well")
	}
}

func TestDescribeSaysThatSettingsAreUnknown(t *testing.T) {
	c, _, b := controlled(t)
	const line = "topic describe seeded -o json -b "
	if said, err := warningsOf(t, line+b); err != nil || strings.Contains(said, "settings") {
		t.Fatalf("expected no warning, found %q and %v", said, err)
	}

	c.ControlKey(kmsg.DescribeConfigs.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.DescribeConfigsResponse)
		resp.Resources = []kmsg.DescribeConfigsResponseResource{
			{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "seeded", ErrorCode: kerr.TopicAuthorizationFailed.Code},
		}
		return resp, nil, true
	})

	said, err := warningsOf(t, line+b)
	if err != nil || !strings.Contains(said, "the settings of seeded are not shown") || !strings.Contains(said, "TOPIC_AUTHORIZATION_FAILED") {
		t.Errorf("expected a warning with the reason, found %q and %v", said, err)
	}
	if out := mustCLI(t, "", strings.Fields(line+b)...); !strings.Contains(out, `"configs_unknown": true`) {
		t.Errorf("expected that the settings are unknown, found\n%s", out)
	}
}

func TestSizesAreAskedOfTheLeadersAlone(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(2), kfake.SeedTopics(1, "seeded"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	var requests atomic.Int32
	leader := c.LeaderFor("seeded", 0)
	for _, key := range []kmsg.Key{kmsg.DescribeCluster, kmsg.DescribeLogDirs} {
		c.ControlKey(key.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			requests.Add(1)
			if node := c.CurrentNode(); node != leader {
				t.Errorf("%s went to broker %d, which leads nothing and might hang", key.Name(), node)
			}
			return nil, nil, false
		})
	}

	mustCLI(t, "", "topic", "list", "-b", c.ListenAddrs()[0])
	if requests.Load() == 0 {
		t.Error("expected a request to the leader, found none")
	}
}
