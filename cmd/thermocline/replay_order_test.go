package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/parquetfile"
)

// bucketOfTwoTopics fills a cluster, and has replay read its bucket. Each value is a letter that tells the record's
// place in the order of time. The record "g" has a timestamp before that of its predecessor.
func bucketOfTwoTopics(t *testing.T) {
	dir, port := t.TempDir(), devPorts(t)
	s := devProcess(t, dir, port, "--brokers", "1")
	s.waitReady(t)
	t.Cleanup(func() { s.interrupt(t) })

	bootstrap := fmt.Sprintf("127.0.0.1:%d", port)
	mustCLI(t, "", "topic", "create", "cars", "-p", "3", "-c", "retention.ms=-1", "-b", bootstrap)
	mustCLI(t, "", "topic", "create", "bikes", "-p", "1", "-c", "retention.ms=-1", "-b", bootstrap)
	cl, err := kgo.NewClient(kgo.SeedBrokers(bootstrap), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()

	record := func(topic string, partition int32, day int, value string) *kgo.Record {
		return &kgo.Record{Topic: topic, Partition: partition, Timestamp: time.Date(2001, 1, day, 0, 0, 0, 0, time.UTC), Value: []byte(value)}
	}
	err = cl.ProduceSync(t.Context(),
		record("cars", 0, 2, "c"), record("cars", 0, 5, "f"), record("cars", 0, 3, "g"),
		record("cars", 1, 1, "a"), record("cars", 1, 2, "d"),
		record("bikes", 0, 2, "b"), record("bikes", 0, 4, "e"),
	).FirstErr()
	if err != nil {
		t.Fatal(err)
	}
	mustCLI(t, "", "topic", "roll", "cars", "--wait", "-b", bootstrap)
	mustCLI(t, "", "topic", "roll", "bikes", "--wait", "-b", bootstrap)

	secret, err := os.ReadFile(filepath.Join(dir, "data", "s3-secret"))
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("MINIO_ACCESS_KEY", "thermocline")
	t.Setenv("MINIO_SECRET_KEY", strings.TrimSpace(string(secret)))
	t.Setenv("THERMOCLINE_STORE_URL", fmt.Sprintf("minio://127.0.0.1:%d/thermocline/cluster", port+4))

	// The first snapshots come beside the roll.
	for end := time.Now().Add(devWithin); time.Now().Before(end); {
		if out, _ := execute(t, "", "replay", "cars", "bikes", "-f", "raw"); len(out) == 7 {
			return
		}
	}
	t.Fatal("the records have not reached the bucket")
}

func TestReplayOfSeveralTopics(t *testing.T) {
	bucketOfTwoTopics(t)

	for command, want := range map[string]string{
		"cars bikes --order time -f raw":                                   "abcdefg",
		"bikes cars bikes --order time -f raw":                             "abcdefg",
		"cars bikes --order time -f raw --decode":                          "abcdefg",
		"cars --order time -f raw":                                         "acdfg",
		"cars bikes --order time -f raw --from 2001-01-02 --to 2001-01-05": "bcdge",
		"cars bikes --order time -f %t:%v, --partition 0":                  "bikes:b,cars:c,bikes:e,cars:f,cars:g,",
		"cars bikes -f raw --partition 0":                                  "cfgbe",
		"bikes cars -f raw --partition 0":                                  "becfg",
	} {
		if found := mustCLI(t, "", strings.Fields("replay "+command)...); found != want {
			t.Errorf("replay %s: expected %q, found %q", command, want, found)
		}
	}
	expectPrinted(t, "replay cars bikes --order time -f csv", "\nbikes,0,0,2001-01-02")
	expectPrinted(t, "replay cars bikes --order time -f json", `{"topic":"bikes","partition":0,"offset":1,`)

	expectError(t, "replay cars --order timestamp", "partition or time")
	expectError(t, "replay cars trains --order time", `no such topic: "trains"`)
	expectError(t, "replay cars bikes --partition 1", "topic bikes has no partition 1")

	checkParquetOfSeveralTopics(t)

	var said bytes.Buffer
	cmd := root()
	cmd.SetOut(&said)
	cmd.SetErr(&said)
	cmd.SetArgs([]string{"replay", "cars", "bikes", "--order", "time"})
	if err := cmd.ExecuteContext(t.Context()); err != nil || !strings.Contains(said.String(), "held back by cars/0 offset 1, whose timestamp is 2001-01-05") {
		t.Errorf("expected a note of the record that holds another back, found %v and %q", err, &said)
	}
}

func checkParquetOfSeveralTopics(t *testing.T) {
	for command, want := range map[string]string{
		"cars bikes":          "cars:a bikes:b cars:c cars:d bikes:e cars:f cars:g ",
		"cars bikes --decode": "cars:a bikes:b cars:c cars:d bikes:e cars:f cars:g ",
		"cars":                ":a :c :d :f :g ", // the file of one topic has no such column
	} {
		file := strings.NewReader(mustCLI(t, "", strings.Fields("replay --order time -f parquet "+command)...))
		rows, err := parquet.Read[parquetfile.TopicRow](file, file.Size())

		var found strings.Builder
		for _, r := range rows {
			fmt.Fprintf(&found, "%s:%s ", r.Topic, *r.Value)
		}
		if err != nil || found.String() != want {
			t.Errorf("%s: expected the rows %q, found %q, %v", command, want, &found, err)
		}
	}
}
