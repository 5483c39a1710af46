package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/cmd/cli"
	"thermocline/metadata"
)

// controlled is a cluster whose answers a test can change.
func controlled(t *testing.T) (*kfake.Cluster, groupClient, string) {
	t.Helper()
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(3, "seeded"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	b := strings.Join(c.ListenAddrs(), ",")
	adm, err := connectForGroups(t.Context(), &cli.Cluster{Bootstrap: b})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(adm.Close)
	return c, adm, b
}

// describeFails answers the next n requests for consumer groups with a code.
func describeFails(c *kfake.Cluster, n int, code int16) {
	c.ControlKey(int16(kmsg.ConsumerGroupDescribe), func(req kmsg.Request) (kmsg.Response, error, bool) {
		if n == 0 {
			return nil, nil, false
		}
		n--
		c.KeepControl()
		r := req.(*kmsg.ConsumerGroupDescribeRequest)
		resp := r.ResponseKind().(*kmsg.ConsumerGroupDescribeResponse)
		for _, name := range r.Groups {
			g := kmsg.NewConsumerGroupDescribeResponseGroup()
			g.Group, g.ErrorCode = name, code
			resp.Groups = append(resp.Groups, g)
		}
		return resp, nil, true
	})
}

func TestGroupThatCannotBeAskedIsNotCalledMissing(t *testing.T) {
	c, adm, b := controlled(t)
	mustCLI(t, numbers(1, 10), "produce", "seeded", "-q", "--partition", "0", "-b", b)
	mustCLI(t, "", "consume", "seeded", "-g", "g", "--group-protocol", "consumer", "-e", "-b", b)
	describeFails(c, 1, kerr.UnknownServerError.Code)
	if g, err := askGroupOnce(t.Context(), adm, "g"); !errors.Is(err, kerr.UnknownServerError) {
		t.Fatalf("the coordinator failed: expected that error, found %+v, %v", g, err)
	}
	describeFails(c, 1, kerr.UnknownServerError.Code)
	if out, err := execute(t, "", "group", "reset-offsets", "g", "--topic", "seeded", "--to-earliest", "--dry-run", "-b", b); err == nil {
		t.Fatalf("a reset of a group that is not known printed\n%s", out)
	}
	describeFails(c, 2, kerr.NotCoordinator.Code)
	g, err := askGroup(t.Context(), adm, "g", time.Now().Add(coordinatorWithin))
	if err != nil || g.Type != "consumer" {
		t.Fatalf("after the coordinator moved: %+v, %v", g, err)
	}
	if _, err := askGroup(t.Context(), adm, "nosuch", time.Now()); !errors.Is(err, kerr.GroupIDNotFound) {
		t.Fatalf("expected that there is no such group, found %v", err)
	}
}

func TestPatienceEnds(t *testing.T) {
	tries := 0
	ask := func() error { tries++; return kerr.CoordinatorNotAvailable }
	if err := patiently(t.Context(), time.Now(), ask); !errors.Is(err, kerr.CoordinatorNotAvailable) || tries != 1 {
		t.Fatalf("without time left: %d tries, %v", tries, err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := patiently(ctx, time.Now().Add(time.Hour), ask); !errors.Is(err, kerr.CoordinatorNotAvailable) || tries > 3 {
		t.Fatalf("interrupted: %d tries, %v", tries, err)
	}
}

func TestListNamesTheBrokerThatDoesNotAnswer(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(2), kfake.SeedTopics(1, "seeded"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.ListenAddrs()[0]), kgo.RetryTimeout(500*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	adm := groupClient{kadm.NewClient(cl), cl}
	t.Cleanup(adm.Close)
	c.ControlKey(int16(kmsg.ListGroups), func(kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		if c.CurrentNode() == 1 {
			return nil, errors.New("dead"), true // the connection ends
		}
		return nil, nil, false
	})
	var said bytes.Buffer
	if _, err := listGroups(t.Context(), adm, &said, 0); err != nil || !strings.Contains(said.String(), "broker 1 (") {
		t.Fatalf("one of two brokers is dead: %v; it said %q", err, said.String())
	}
}

// stopAfter ends a command once it has written a word so many times.
type stopAfter struct {
	bytes.Buffer
	word  string
	times int
	stop  context.CancelFunc
}

func (s *stopAfter) Write(b []byte) (int, error) {
	n, err := s.Buffer.Write(b)
	if strings.Count(s.String(), s.word) >= s.times {
		s.stop()
	}
	return n, err
}

func TestWatchLooksAgain(t *testing.T) {
	b := fakeCluster(t)
	ctx, stop := context.WithTimeout(t.Context(), devWithin)
	defer stop()
	cmd := root()
	out := &stopAfter{word: "GROUP", times: 3, stop: stop}
	cmd.SetOut(out)
	cmd.SetArgs([]string{"group", "lag", "--watch", "100ms", "-b", b})
	if err := cmd.ExecuteContext(ctx); err != nil || strings.Count(out.String(), "GROUP") < 3 {
		t.Fatalf("expected several looks, found %v and\n%s", err, out.String())
	}
}

func TestOffsetsNeedNoLookUpOfTopicIDs(t *testing.T) {
	c, _, b := controlled(t)
	mustCLI(t, numbers(1, 10), "produce", "seeded", "-q", "--partition", "0", "-b", b)
	mustCLI(t, "", "group", "reset-offsets", "g", "--topic", "seeded:0", "--to-offset", "3", "-b", b)

	// The client asks any broker for the names, also one that hangs.
	c.ControlKey(kmsg.Metadata.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		topics := req.(*kmsg.MetadataRequest).Topics
		if len(topics) == 0 || topics[0].Topic != nil {
			return nil, nil, false
		}

		resp := req.ResponseKind().(*kmsg.MetadataResponse)
		address := netip.MustParseAddrPort(b)
		resp.Brokers = []kmsg.MetadataResponseBroker{{Host: address.Addr().String(), Port: int32(address.Port())}}
		return resp, nil, true
	})

	if out := mustCLI(t, "", "group", "lag", "g", "-b", b); !strings.Contains(out, "lag 7") {
		t.Errorf("expected a lag of 7, found\n%s", out)
	}
}

func TestALagSaysWhatItLeavesOut(t *testing.T) {
	c, _, b := controlled(t)
	mustCLI(t, numbers(1, 10), "produce", "seeded", "-q", "--partition", "0", "-b", b)
	mustCLI(t, "", "group", "reset-offsets", "g", "--topic", "seeded", "--to-earliest", "-b", b)

	expect := func(line, want string) {
		t.Helper()
		out := mustCLI(t, "", append(strings.Fields(line), "-b", b)...)
		if !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
			t.Errorf("%s: expected %q in\n%s", line, want, out)
		}
	}

	// Only the partition with records has no end.
	c.ControlKey(kmsg.ListOffsets.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.ListOffsetsResponse)
		resp.Topics = []kmsg.ListOffsetsResponseTopic{{Topic: "seeded", Partitions: []kmsg.ListOffsetsResponseTopicPartition{
			{ErrorCode: kerr.UnknownServerError.Code}, {Partition: 1}, {Partition: 2},
		}}}
		return resp, nil, true
	})
	expect("group lag g", "lag 0 in 2 partitions; the lag of 1 partition could not be read")
	expect("group lag", "the lag of 1 partition could not be read")
	expect("group lag -o json", `"unknown_partitions"`)

	// This is the response to a user who may not describe the topic.
	c.ControlKey(kmsg.OffsetFetch.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.OffsetFetchResponse)
		resp.Groups = []kmsg.OffsetFetchResponseGroup{{Group: "g"}}
		return resp, nil, true
	})
	const hidden = "no committed offset in any topic that this user may describe"
	expect("group lag g", "lag 0 in 0 partitions; "+hidden)
	expect("group lag", "g Empty 0 0 0 "+hidden)
	expect("group describe g", "no offsets are committed in any topic that this user may describe")
}

func TestAListThatMissesASlotIsAskedForAgain(t *testing.T) {
	c, adm, _ := controlled(t)

	// The second slot is on its way to this broker during two requests.
	asked := 0
	c.ControlKey(kmsg.ListGroups.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.ListGroupsResponse)
		resp.UnknownTags.Set(metadata.ListedSlotsTag, []byte{1, 0})

		if asked++; asked > 2 {
			resp.UnknownTags.Set(metadata.ListedSlotsTag, []byte{1, 1})
			resp.Groups = []kmsg.ListGroupsResponseGroup{{Group: "moved"}}
		}
		return resp, nil, true
	})

	if _, err := listGroups(t.Context(), adm, io.Discard, 0); !errors.Is(err, kerr.CoordinatorNotAvailable) {
		t.Errorf("without time left, expected that groups may be missing, found %v", err)
	}
	if all, err := listGroups(t.Context(), adm, io.Discard, time.Minute); err != nil || len(all) != 1 {
		t.Errorf("expected the group that has moved, found %v, %v", all, err)
	}
}

func TestAListOfKafkaFailsWhileTheOffsetsTopicLacksALeader(t *testing.T) {
	c, adm, b := controlled(t)
	c.ControlKey(kmsg.Metadata.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.MetadataResponse)
		address := netip.MustParseAddrPort(b)
		resp.Brokers = []kmsg.MetadataResponseBroker{{Host: address.Addr().String(), Port: int32(address.Port())}}
		resp.Topics = []kmsg.MetadataResponseTopic{{
			Topic: kmsg.StringPtr(metadata.OffsetsTopic), Partitions: []kmsg.MetadataResponseTopicPartition{{}, {Partition: 1, Leader: -1}},
		}}
		return resp, nil, true
	})

	if _, err := listGroups(t.Context(), adm, io.Discard, 0); err == nil || !strings.Contains(err.Error(), "1 of 2 partitions") {
		t.Errorf("expected that groups may be missing, found %v", err)
	}
}

func TestShareGroupsThatHangLeaveTheOtherLagsInAList(t *testing.T) {
	c, adm, b := controlled(t)
	mustCLI(t, numbers(1, 10), "produce", "seeded", "-q", "--partition", "0", "-b", b)
	mustCLI(t, "", "group", "reset-offsets", "g", "--topic", "seeded:0", "--to-offset", "3", "-b", b)

	// The time is up once the share group is asked for.
	ctx, timeUp := context.WithCancel(t.Context())
	defer timeUp()
	c.ControlKey(kmsg.DescribeShareGroupOffsets.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
		timeUp()
		return nil, errors.New("no response"), true
	})

	listed := []listedGroup{{Group: "workers", Type: "share"}, {Group: "g", Type: "classic"}}
	addLags(ctx, adm.Client, listed)
	if share, classic := numberOrDash(listed[0].Lag), numberOrDash(listed[1].Lag); share != "-" || classic != "7" {
		t.Errorf("expected the lags - and 7, found %s and %s", share, classic)
	}
}
