package main

import (
	"bytes"
	"io"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// queue is a cluster with the numbers 1 to n in seeded/0, and the share group w at their start.
func queue(t *testing.T, n int) *kfake.Cluster {
	t.Helper()
	c, _, b := controlled(t)
	line := func(text string) []string { return append(strings.Fields(text), "-b", b) }
	mustCLI(t, numbers(1, n), line("produce seeded -q --partition 0")...)
	mustCLI(t, "", line("group reset-offsets w --type share --topic seeded --to-earliest")...)
	return c
}

// at runs a command line against a cluster.
func at(t *testing.T, c *kfake.Cluster, line string) (string, error) {
	t.Helper()
	return execute(t, "", append(strings.Fields(line), "-b", c.ListenAddrs()[0])...)
}

func expectOutput(t *testing.T, c *kfake.Cluster, line, want string) {
	t.Helper()
	if out, err := at(t, c, line); err != nil || out != want {
		t.Fatalf("%s: expected %q, found %q, %v", line, want, out, err)
	}
}

func expectRefusal(t *testing.T, c *kfake.Cluster, line, want string) {
	t.Helper()
	if _, err := at(t, c, line); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%s: expected an error with %q, found %v", line, want, err)
	}
}

// There are more runs than a record may be delivered: one that took more than it prints would lose the rest.
func TestShareConsumerTakesWhatItPrints(t *testing.T) {
	t.Parallel()
	c := queue(t, 20)
	for i := range 6 {
		expectOutput(t, c, "consume seeded --share-group w --count 2", numbers(2*i+1, 2*i+2))
	}
	expectOutput(t, c, "consume seeded --share-group w --until-end", numbers(13, 20))
	expectOutput(t, c, "consume seeded --share-group w --until-end", "")
}

func TestShareConsumerReleasesWhatItDoesNotPrint(t *testing.T) {
	t.Parallel()
	c := queue(t, 2*shareRecords)
	expectOutput(t, c, "consume seeded --share-group w --count 501", numbers(1, 501))
	closed, pipe := io.Pipe()
	closed.CloseWithError(syscall.EPIPE)
	cmd := root()
	cmd.SetOut(pipe)
	var said bytes.Buffer
	cmd.SetErr(&said)
	cmd.SetArgs([]string{"consume", "seeded", "--share-group", "w", "-b", c.ListenAddrs()[0]})
	if err := cmd.ExecuteContext(t.Context()); err != nil || !strings.HasPrefix(said.String(), "read 0 records") {
		t.Fatalf("into a closed pipe: %v; it said %q", err, &said)
	}
	expectOutput(t, c, "consume seeded --share-group w --until-end", numbers(502, 2*shareRecords))
}

func TestShareConsumerReportsFailedAcknowledgements(t *testing.T) {
	t.Parallel()
	c := queue(t, 1)
	c.ControlKey(int16(kmsg.ShareAcknowledge), func(req kmsg.Request) (kmsg.Response, error, bool) {
		resp := req.ResponseKind().(*kmsg.ShareAcknowledgeResponse)
		resp.ErrorCode = kerr.InvalidRecordState.Code
		return resp, nil, true
	})
	expectRefusal(t, c, "consume seeded --share-group w --count 1", "may be delivered again")
}

func TestNewShareGroupSaysWhatItSkips(t *testing.T) {
	t.Parallel()
	c := queue(t, 3)
	var out, said bytes.Buffer
	cmd := root()
	cmd.SetOut(&out)
	cmd.SetErr(&said)
	cmd.SetArgs([]string{"consume", "seeded", "--share-group", "new", "--until-end", "-b", c.ListenAddrs()[0]})
	const rewind = "thermocline group reset-offsets new --type share --topic seeded --to-earliest"
	if err := cmd.ExecuteContext(t.Context()); err != nil || out.Len() > 0 || !strings.Contains(said.String(), "after 3 records") || !strings.Contains(said.String(), rewind) {
		t.Fatalf("found %q, %v; it said %q", &out, err, &said)
	}
}

func TestAShareGroupIsNotSaidToSkipAnAddedPartition(t *testing.T) {
	t.Parallel()
	c := queue(t, 3)
	b := c.ListenAddrs()[0]
	mustCLI(t, "", "topic", "alter", "seeded", "--partitions", "9", "-b", b)
	mustCLI(t, numbers(1, 2), "produce", "seeded", "-q", "--partition", "8", "-b", b)

	var said bytes.Buffer
	cmd := root()
	cmd.SetOut(&said)
	cmd.SetErr(&said)
	cmd.SetArgs([]string{"consume", "seeded", "--share-group", "w", "--count", "1", "-b", b})
	if err := cmd.ExecuteContext(t.Context()); err != nil || !strings.Contains(said.String(), "2 records; it skips those, unless the partitions were added") {
		t.Fatalf("found %v; it said %q", err, &said)
	}
}

func TestShareGroupMistakesAreExplained(t *testing.T) {
	t.Parallel()
	c := queue(t, 1)
	expectOutput(t, c, "consume seeded --group plain --count 1", "1\n")
	for line, want := range map[string]string{
		"consume seeded --share-group=":                                         "is empty",
		"consume seeded --share-group w --group g":                              "one group",
		"consume seeded --share-group w --from start":                           "reset-offsets w --type share --topic seeded",
		"consume seeded --share-group w --to end":                               "--until-end",
		"consume seeded --share-group w --partition 0":                          "assign",
		"consume seeded --share-group w --isolation read-committed":             "share.isolation.level",
		"consume seeded --share-group w --commit-every 1s":                      "accepted",
		"consume seeded --share-group w --group-protocol consumer":              "of their own",
		"consume seeded --share-group plain":                                    "of type classic, not share",
		"consume nosuch --share-group w":                                        "does not exist",
		"group reset-offsets plain --type share --topic seeded --to-earliest":   "of type classic, not share",
		"group reset-offsets plain --type streams --topic seeded --to-earliest": "--type is share",
		"group delete-offsets w --topic seeded:0":                               "whole topics",
	} {
		expectRefusal(t, c, line, want)
	}
}

func TestGroupCommandsOnBrokersWithoutTheNewTypes(t *testing.T) {
	t.Parallel()
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "seeded"), kfake.MaxVersions(kversion.V3_6_0()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	expectRefusal(t, c, "group describe g", "no such group")
	expectRefusal(t, c, "consume seeded --share-group w", "does not serve share groups")
	expectRefusal(t, c, "group reset-offsets w --type share --topic seeded --to-latest", "does not serve share groups")
	for _, line := range []string{"reset-offsets g --topic seeded --to-latest", "list", "describe g", "lag", "delete g"} {
		if out, err := at(t, c, "group "+line); err != nil || !strings.Contains(out, "g") {
			t.Errorf("%s: %q, %v", line, out, err)
		}
	}
}
