package main

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/cli"
	"thermocline/cmd/parquetfile"
)

// What replay reads out of the bucket is what consume reads from a broker.
func TestReplayReadsWhatConsumeReads(t *testing.T) {
	dir, port := t.TempDir(), devPorts(t)
	s := devProcess(t, dir, port, "--brokers", "1")
	s.waitReady(t)
	b := fmt.Sprintf("127.0.0.1:%d", port)
	mustCLI(t, "", "topic", "create", "numbers", "-p", "3", "-b", b)
	mustCLI(t, numbers(1, 500), "produce", "numbers", "-q", "-b", b)
	mustCLI(t, "k:v\ngone:null\nempty:\n", "produce", "numbers", "--key-separator", ":", "--null-value", "null", "-H", "from=here", "-q", "-b", b)
	mustCLI(t, "", "topic", "roll", "numbers", "--wait", "-b", b)
	consumed := sorted(mustCLI(t, "", "consume", "numbers", "-e", "-q", "-f", "json", "-b", b))
	secret, err := os.ReadFile(filepath.Join(dir, "data", "s3-secret"))
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("MINIO_ACCESS_KEY", "thermocline")
	t.Setenv("MINIO_SECRET_KEY", strings.TrimSpace(string(secret)))
	bucket := fmt.Sprintf("minio://127.0.0.1:%d/thermocline/cluster", port+4)
	out, err := execute(t, "", "replay", "numbers", "--store", bucket, "-q", "-f", "ndjson")
	for end := time.Now().Add(devWithin); err != nil && time.Now().Before(end); { // the first snapshots come beside the roll
		out, err = execute(t, "", "replay", "numbers", "--store", bucket, "-q", "-f", "ndjson")
	}
	if err != nil {
		t.Fatal(err)
	}
	if got := sorted(out); !slices.Equal(got, consumed) || len(got) != 503 {
		t.Errorf("consume read %d records, replay %d, or others", len(consumed), len(got))
	}
	file := filepath.Join(dir, "numbers.parquet")
	mustCLI(t, "", "replay", "numbers", "--store", bucket, "-q", "-f", "parquet", "-o", file)
	rows, err := parquet.ReadFile[parquetfile.Row](file)
	if err != nil {
		t.Fatal(err)
	}
	if got := sorted(asJSON(t, "numbers", rows)); !slices.Equal(got, consumed) {
		t.Errorf("consume read %d records, the Parquet file has %d, or others", len(consumed), len(got))
	}

	// And a topic that was deleted comes back with it.
	for _, dryRun := range []string{"--dry-run=true", "--dry-run=false"} {
		if _, err := execute(t, "", "restore", "--from", bucket, "--topic", "numbers", "-b", b, dryRun); err == nil || !strings.Contains(err.Error(), "has records") {
			t.Errorf("%s: records would be there twice: %v", dryRun, err)
		}
	}
	mustCLI(t, "", "topic", "delete", "numbers", "-b", b)
	if said := mustCLI(t, "", "restore", "--from", bucket, "--topic", "numbers", "-b", b); !strings.Contains(said, "as they were") {
		t.Errorf("of offsets it was said: %s", said)
	}
	if got := sorted(mustCLI(t, "", "consume", "numbers", "-e", "-q", "-f", "json", "-b", b)); !slices.Equal(got, consumed) {
		t.Errorf("%d records were there, %d came back, or others", len(consumed), len(got))
	}
	restoreExpired(t, bucket, b)
	restoreLarge(t, bucket, b)
	s.interrupt(t)
}

// restoreLarge brings back a record that only its topic's own limit allows.
func restoreLarge(t *testing.T, bucket, b string) {
	const size = 2_000_000
	mustCLI(t, "", "topic", "create", "large", "-p", "1", "--config", "max.message.bytes=8000000", "--config", "message.timestamp.type=LogAppendTime", "-b", b)

	client, err := kgo.NewClient(kgo.SeedBrokers(b), kgo.ProducerBatchMaxBytes(2*size))
	if err != nil {
		t.Fatal(err)
	}
	err = client.ProduceSync(t.Context(), &kgo.Record{Topic: "large", Value: bytes.Repeat([]byte("x"), size)}).FirstErr()
	client.Close()
	if err != nil {
		t.Fatal(err)
	}

	mustCLI(t, "", "topic", "roll", "large", "--wait", "-b", b)
	then := checkpointWith(t, bucket, b, "large", strings.Repeat("x", size)+"\n")
	mustCLI(t, "", "topic", "delete", "large", "-b", b)

	var said bytes.Buffer
	cmd := root()
	cmd.SetOut(&said)
	cmd.SetErr(&said)
	cmd.SetArgs([]string{"restore", "--from", bucket, "--topic", "large", "--to", then, "-b", b})
	if err := cmd.ExecuteContext(t.Context()); err != nil || !strings.Contains(said.String(), "the time of the restore") {
		t.Errorf("expected a restore that warns of LogAppendTime, found %q: %v", &said, err)
	}
	if !strings.Contains(said.String(), "only uploaded records return") {
		t.Errorf("expected a warning that the last records may be missing, found %q", &said)
	}
	if !strings.Contains(said.String(), "Trim them again") {
		t.Errorf("expected a warning that trimmed records may return, found %q", &said)
	}
	if got := mustCLI(t, "", "consume", "large", "-e", "-q", "-b", b); len(got) != size+1 {
		t.Errorf("expected the record of %d bytes, found %d", size, len(got))
	}
}

// asJSON writes rows as consume writes records.
func asJSON(t *testing.T, topic string, rows []parquetfile.Row) string {
	t.Helper()
	bytesOf := func(p *[]byte) []byte {
		if p == nil {
			return nil
		}
		return append([]byte{}, *p...)
	}
	var out bytes.Buffer
	w := bufio.NewWriter(&out)
	for _, row := range rows {
		r := kgo.Record{Topic: topic, Partition: row.Partition, Offset: row.Offset, Timestamp: time.UnixMilli(row.Timestamp), Key: bytesOf(row.Key), Value: bytesOf(row.Value)}
		for _, h := range row.Headers {
			r.Headers = append(r.Headers, kgo.RecordHeader{Key: h.Key, Value: bytesOf(h.Value)})
		}
		if err := cli.WriteRecord(w, &r); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func sorted(lines string) []string {
	list := slices.Collect(strings.Lines(lines))
	slices.Sort(list)
	return list
}
