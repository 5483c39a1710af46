package main

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/metadata/settings"
)

func TestTrimDeletesOnlyWhatItSays(t *testing.T) {
	bootstrap := fakeCluster(t)
	t.Setenv("THERMOCLINE_BOOTSTRAP_SERVER", bootstrap)
	cl, err := kgo.NewClient(kgo.SeedBrokers(bootstrap), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()

	// Partitions 0 and 1 get a record on each of the first five days of 2001.
	for day := 1; day <= 5; day++ {
		for partition := range int32(2) {
			record := &kgo.Record{Topic: "seeded", Partition: partition, Timestamp: time.Date(2001, 1, day, 12, 0, 0, 0, time.UTC)}
			if err := cl.ProduceSync(t.Context(), record).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
	}
	expectLeft := func(partition, want string) {
		t.Helper()
		if got := mustCLI(t, "", "consume", "seeded", "-e", "-p", partition, "-f", "%o"); strings.Join(strings.Fields(got), "") != want {
			t.Fatalf("partition %s: expected the offsets %s, found %q", partition, want, got)
		}
	}

	expectPrinted(t, "topic trim seeded --before 2001-01-03 --dry-run", "would delete 4 offsets of seeded before 2001-01-03T00:00:00Z")
	expectPrinted(t, "topic trim seeded --before 2001-01-03T08:00+01:00 --dry-run -o json", `"before": "2001-01-03T07:00:00Z"`)
	expectPrinted(t, "topic trim seeded --before @978480000 --dry-run", "would delete 4 offsets")
	expectPrinted(t, "topic empty seeded --dry-run -o json", `"deleted": 10`)
	expectError(t, "topic trim seeded", "say with --before")
	expectError(t, "topic trim seeded --before offset:2", "--partition")
	expectError(t, "topic trim seeded --before offset:2 -p 0,2", "partition 2 ends at offset 0")
	expectError(t, "topic trim seeded --before offset:2 -p 0,7", "no partition 7")
	expectError(t, "topic trim seeded --before 3", "offset:3")
	expectError(t, "topic trim seeded --before 1500000000 -p 0", "offset:1500000000")
	expectError(t, "topic trim seeded --before 2201-01-03", "in the future")
	expectError(t, "topic trim seeded --before 6m", "minutes or months")
	expectError(t, "topic trim nosuch --before 1d", "does not exist")
	expectLeft("0", "01234")

	expectPrinted(t, "topic trim seeded --before 2001-01-03", "deleted 4 offsets")
	expectPrinted(t, "topic trim seeded --before offset:3 -p 1", "deleted 1 offset of")
	expectPrinted(t, "topic trim seeded --before=-100", "deleted 0 offsets")
	expectPrinted(t, "topic trim seeded --before 0h6m --dry-run", "would delete")
	expectLeft("0", "234")
	expectLeft("1", "34")

	expectPrinted(t, "topic empty seeded", "emptied seeded")
	expectLeft("0", "")

	mustCLI(t, "", "topic", "create", "latest", "-c", "cleanup.policy=compact")
	expectError(t, "topic empty latest --dry-run", "cleanup.policy")
}

func TestEmptyPrintsJSON(t *testing.T) {
	t.Setenv("THERMOCLINE_BOOTSTRAP_SERVER", fakeCluster(t))
	mustCLI(t, "one\ntwo", "produce", "seeded")

	var report struct {
		Deleted int64
		Message string
	}
	err := json.Unmarshal([]byte(mustCLI(t, "", "topic", "empty", "seeded", "-o", "json")), &report)
	if err != nil || report.Deleted != 2 || report.Message != "emptied seeded" {
		t.Errorf("found %+v, %v", report, err)
	}

	if text := mustCLI(t, "", "topic", "empty", "seeded"); text != "emptied seeded\n" {
		t.Errorf("found the text %q", text)
	}
}

func TestADryRunJudgesTheSettingsAsABrokerDoes(t *testing.T) {
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "latest"))
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()
	t.Setenv("THERMOCLINE_BOOTSTRAP_SERVER", cluster.ListenAddrs()[0])

	compacted := kmsg.DescribeConfigsResponseResourceConfig{Name: "cleanup.policy", Value: new("compact")}
	mirrored := kmsg.DescribeConfigsResponseResourceConfig{Name: settings.MirrorOf, Value: new("source")}

	for name, tc := range map[string]struct {
		code             int16
		configs          []kmsg.DescribeConfigsResponseResourceConfig
		warning, failure string
	}{
		"compacted":          {configs: []kmsg.DescribeConfigsResponseResourceConfig{compacted}, failure: "cleanup.policy"},
		"a compacted mirror": {configs: []kmsg.DescribeConfigsResponseResourceConfig{compacted, mirrored}},
		"not allowed":        {code: kerr.TopicAuthorizationFailed.Code, warning: "was not checked"},
		"unreadable":         {code: kerr.UnknownServerError.Code, failure: "reading its settings"},
	} {
		cluster.ControlKey(int16(kmsg.DescribeConfigs), func(req kmsg.Request) (kmsg.Response, error, bool) {
			resource := kmsg.DescribeConfigsResponseResource{ResourceName: "latest", ErrorCode: tc.code, Configs: tc.configs}
			return &kmsg.DescribeConfigsResponse{Version: req.GetVersion(), Resources: []kmsg.DescribeConfigsResponseResource{resource}}, nil, true
		})

		var warnings strings.Builder
		cmd := root()
		cmd.SetOut(io.Discard)
		cmd.SetErr(&warnings)
		cmd.SetArgs(strings.Fields("topic trim latest --before 1d --dry-run"))
		err := cmd.ExecuteContext(t.Context())

		if (err != nil) != (tc.failure != "") || err != nil && !strings.Contains(err.Error(), tc.failure) {
			t.Errorf("%s: expected the failure %q, found %v", name, tc.failure, err)
		}
		if got := warnings.String(); (got != "") != (tc.warning != "") || !strings.Contains(got, tc.warning) {
			t.Errorf("%s: expected the warning %q, found %q", name, tc.warning, got)
		}
	}
}

func TestTopicListHasSizesAndKafkasIDs(t *testing.T) {
	t.Setenv("THERMOCLINE_BOOTSTRAP_SERVER", fakeCluster(t))
	mustCLI(t, "one", "produce", "seeded")

	var list []listedTopic
	if err := json.Unmarshal([]byte(mustCLI(t, "", "topic", "list", "-o", "json")), &list); err != nil {
		t.Fatal(err)
	}
	topic := list[0]
	id, err := base64.StdEncoding.DecodeString(topic.ID)
	if err != nil || topic.KafkaID != base64.RawURLEncoding.EncodeToString(id) || topic.Size == nil || *topic.Size == 0 {
		t.Fatalf("found %+v, %v", topic, err)
	}
	expectPrinted(t, "topic list", topic.KafkaID+"  "+byteSize(*topic.Size))

	unled := kadm.TopicDetail{Topic: "unled", Partitions: kadm.PartitionDetails{0: {Leader: -1}}}
	if size := topicSize(unled, nil); size != nil {
		t.Errorf("a topic without a leader has the size %d", *size)
	}
}

// Brokers would answer with the first record of 1970.
func TestATimeBefore1970DeletesAndSkipsNothing(t *testing.T) {
	_, _, b := controlled(t)
	client, err := kgo.NewClient(kgo.SeedBrokers(b), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	for _, year := range []int{1960, 1980} {
		r := &kgo.Record{Topic: "seeded", Value: fmt.Append(nil, year), Timestamp: time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)}
		if err := client.ProduceSync(t.Context(), r).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}

	mustCLI(t, "", "topic", "trim", "seeded", "--before", "1955-01-01", "-b", b)
	out, said, err := consumeWithin(t, "seeded", "--from", "1955-01-01", "--until-end", "-b", b)
	if err != nil || out != "1960\n1980\n" || !strings.Contains(said, "before 1970") {
		t.Errorf("expected both records and a warning, found %q and %q: %v", out, said, err)
	}
}
