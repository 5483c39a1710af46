package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/cmd/cli"
	"thermocline/ingest/replay"
	"thermocline/ingest/restore"
	"thermocline/metadata/settings"
	"thermocline/tiering/format"
	"thermocline/tiering/object/memory"
)

// A gap is printed and fails the command. Records that were never uploaded are only counted.
func TestRestoreReportsGaps(t *testing.T) {
	r := returning{Partitions: []restore.Returning{{Topic: "t", End: 30}, {Topic: "t", Partition: 1, End: 5, Missing: 2}, {Topic: "t", Partition: 2}}}
	if err := r.incomplete("is restored", "put them back"); err != nil {
		t.Errorf("without a gap: %v", err)
	}
	r.Gaps = []restore.Gap{{Topic: "t", From: 10, To: 20, Reason: "a segment is missing"}}
	var out strings.Builder
	if err := r.table(&out, false); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"see the gaps below", "2 records since", "nothing", "GAP  t/0 offsets 10 to 19: a segment is missing"} {
		if strings.Count(out.String(), want) != 1 {
			t.Errorf("expected %q once in\n%s", want, out.String())
		}
	}
	if r.incomplete("is restored", "put them back") == nil {
		t.Error("the exit code is 0")
	}
}

// restoreExpired brings back a record of 2001 that a topic has lost, into the cluster that a file names.
func restoreExpired(t *testing.T, bucket, b string) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	mustCLI(t, "", "topic", "create", "old", "-p", "1", "-c", "retention.ms=-1", "-b", b)
	cl, err := kgo.NewClient(kgo.SeedBrokers(b))
	must(err)
	defer cl.Close()
	must(cl.ProduceSync(t.Context(), &kgo.Record{Topic: "old", Value: []byte("flight"), Timestamp: time.Unix(1e9, 0)}).FirstErr())
	mustCLI(t, "", "topic", "roll", "old", "--wait", "-b", b)
	then := checkpointWith(t, bucket, b, "old", "flight\n")
	adm, all := kadm.NewClient(cl), kadm.Offsets{}
	all.Add(kadm.Offset{Topic: "old", At: 1})
	_, err = adm.DeleteRecords(t.Context(), all)
	must(err)
	file := filepath.Join(t.TempDir(), "broker.yaml")
	must(os.WriteFile(file, fmt.Appendf(nil, "listeners: PLAINTEXT://%s\nstore.url: %s\n", b, bucket), 0o600))
	retain := func(ms string) {
		_, err := adm.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: "retention.ms", Value: &ms}}, "old")
		must(err)
	}
	retain("1000")
	for _, dryRun := range []string{"--dry-run=true", "--dry-run=false"} {
		if _, err := execute(t, "", "restore", "--config", file, "--topic", "old", "--to", then, dryRun); err == nil || !strings.Contains(err.Error(), "deleted again") {
			t.Errorf("%s: the record would expire at once: %v", dryRun, err)
		}
	}
	retain("-1")
	if said := mustCLI(t, "", "restore", "--config", file, "--topic", "old", "--to", then); !strings.Contains(said, "each is 1 more") {
		t.Errorf("of offsets it was said: %s", said)
	}
}

func TestRestoreDatesGroupsAndRecordsApartFromTopics(t *testing.T) {
	plan := &restore.Plan{
		Cut:        &format.Cut{UnixMilli: 40_000},
		GroupsAsOf: time.Unix(20, 0), CompleteUntil: time.Unix(10, 0), Uploaded: time.Unix(30, 0),
	}
	report, err := newReturning(t.Context(), plan, memory.New(memory.Options{}))
	if err != nil {
		t.Fatal(err)
	}

	var out strings.Builder
	if err := report.table(&out, false); err != nil {
		t.Fatal(err)
	}

	said := strings.Join(strings.Fields(strings.ReplaceAll(out.String(), "1970-01-01 00:00", "")), " ")
	for _, want := range []string{"topics as of :40", "groups as of :20", "records complete until :10", "uploads known until :30"} {
		if !strings.Contains(said, want) {
			t.Errorf("expected %q in %q", want, said)
		}
	}
}

// checkpointWith returns a time at which the newest checkpoint gives a topic these records.
func checkpointWith(t *testing.T, bucket, b, topic, records string) string {
	for n, end := 0, time.Now().Add(devWithin); ; n++ {
		now := time.Now().Format(time.RFC3339Nano)
		if out, _ := execute(t, "", "replay", topic, "--store", bucket, "-q", "--as-of", now); out == records {
			return now
		} else if time.Now().After(end) {
			t.Fatalf("no checkpoint has the records: %.100s", out)
		}
		mustCLI(t, "", "topic", "create", fmt.Sprint("beside-", topic, n), "-p", "1", "-b", b) // brings the next checkpoint forward
		<-time.After(500 * time.Millisecond)
	}
}

// A lower limit would refuse records that fit the topic once they are compressed.
func TestTheBatchesOfAReturningTopicOnlyGrow(t *testing.T) {
	for limit, want := range map[string]int32{"": returnBatch, "100000": returnBatch, "8000000": 8000000, "2147483647": returnBytes} {
		if got := batchLimit(map[string]string{"max.message.bytes": limit}); got != want {
			t.Errorf("limit %q: expected %d, found %d", limit, want, got)
		}
	}
}

func TestWithoutDescribeConfigsOnlyANewTopicIsKnownToHaveTheFormerSettings(t *testing.T) {
	former := &replay.Topic{Config: map[string]string{"retention.ms": "1000"}}

	if found := knownSettings(former, nil, false); found["retention.ms"] != "1000" || found["cleanup.policy"] != "delete" {
		t.Errorf("expected a new topic to delete after the former retention, found %v", found)
	}
	if found := knownSettings(former, nil, true); len(found) > 0 {
		t.Errorf("expected to know nothing of a topic that exists, found %v", found)
	}
}

func TestARestoreThatMayNotWriteNamesTheRight(t *testing.T) {
	if err := partlyRestored(t.Context(), "orders", kerr.TopicAuthorizationFailed); !strings.Contains(err.Error(), "give this user Write") {
		t.Errorf("expected the missing right, found %v", err)
	}
}

func TestATopicThatAClientHasMadeAnewIsComparedWithTheFormerOne(t *testing.T) {
	former := &replay.Topic{Name: "seeded", Config: map[string]string{"retention.ms": "-1", "cleanup.policy": "delete", settings.EpochBase: "7"}}
	client, err := kgo.NewClient(kgo.SeedBrokers(fakeCluster(t)))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	var said strings.Builder
	if _, _, err := emptyTopic(t.Context(), client, former, 2, &said); err != nil {
		t.Fatal(err)
	}

	for _, want := range []string{"with 3 partitions, and had 2", "former settings back: retention.ms=-1. "} {
		if !strings.Contains(said.String(), want) {
			t.Errorf("expected %q, found %q", want, &said)
		}
	}

	chosen := []kadm.Config{{Key: "cleanup.policy", Value: new("delete")}, {Key: "retention.ms", Value: new("1000"), Source: kmsg.ConfigSourceDynamicTopicConfig}}
	if warnings := unlikeFormer(former, 3, 3, chosen); len(warnings) > 0 {
		t.Errorf("expected no warning of a value that was chosen, found %q", warnings)
	}
}

func TestAnInterruptedRestoreOfATopicSaysThatItIsPartial(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()

	err := partlyRestored(ctx, "orders", ctx.Err())
	if !errors.As(err, new(cli.Interrupted)) || !strings.Contains(err.Error(), "only partly restored") {
		t.Errorf("expected an interruption that names the partial topic, found %v", err)
	}
}

func TestAnEmptyTopicFlagDoesNotRestoreTheWholeCluster(t *testing.T) {
	_, err := execute(t, "", "restore", "--store", "file://"+t.TempDir(), "--topic", "")
	if err == nil || !strings.Contains(err.Error(), "--topic is empty") {
		t.Errorf("expected a refusal of the empty --topic, found %v", err)
	}
}
