package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"thermocline/cmd/registry/client"
	"thermocline/metadata/schema"
)

// produced runs produce and returns what it wrote to standard error.
func produced(t *testing.T, stdin io.Reader, args string) (string, error) {
	t.Helper()
	cmd := root()
	var said bytes.Buffer
	cmd.SetIn(stdin)
	cmd.SetErr(&said)
	cmd.SetArgs(strings.Fields("produce -q " + args))
	err := cmd.ExecuteContext(t.Context())
	return said.String(), err
}

func TestProduceWarnsOfExpiredRecords(t *testing.T) {
	b := fakeCluster(t)
	old := fmt.Sprintf("t\n%s\n2001-02-03\n2001-02-04\n", time.Now().Format(time.RFC3339))
	for topic, tc := range map[string]struct {
		config   string
		warnings int
	}{
		"week": {"retention.ms=604800000", 1}, "forever": {"retention.ms=-1", 0}, "longest": {"retention.ms=9223372036854775807", 0},
		"compacted": {"cleanup.policy=compact", 0}, "stamped": {"message.timestamp.type=LogAppendTime", 0},
	} {
		mustCLI(t, "", "topic", "create", topic, "-c", tc.config, "-b", b)
		said, err := produced(t, strings.NewReader(old), topic+" --input csv --key-field t --timestamp-field t -b "+b)
		if err != nil || strings.Count(said, "line 3 has the timestamp 2001-02-03T00:00:00Z") != tc.warnings || strings.Count(said, "\n") != tc.warnings {
			t.Errorf("%s: expected %d warnings, found %q and %v", tc.config, tc.warnings, said, err)
		}
	}
}

func TestNothingFollowsARecordThatIsTooLarge(t *testing.T) {
	b := fakeCluster(t)
	for _, size := range []int{2 << 20, 12 << 20} {
		_, err := produced(t, strings.NewReader(`1 "`+strings.Repeat("x", size)+`" 3`), "seeded --partition 0 --input json -b "+b)
		if err == nil || !strings.Contains(err.Error(), "record 2 (line 1) is too large") || !strings.Contains(err.Error(), "1048588 bytes at most (max.message.bytes)") {
			t.Errorf("%d bytes: found %v", size, err)
		}
	}
	if got := mustCLI(t, "", "consume", "seeded", "-e", "-b", b); got != "1\n1\n" {
		t.Errorf("found %.50q", got)
	}
}

func TestProduceToATopicWithoutASizeLimit(t *testing.T) {
	b := fakeCluster(t)
	mustCLI(t, "", "topic", "create", "large", "-c", "max.message.bytes=2147483647", "-b", b)
	mustCLI(t, "a\n", "produce", "large", "-q", "-b", b)
	if got := mustCLI(t, "", "consume", "large", "-e", "-b", b); got != "a\n" {
		t.Errorf("found %q", got)
	}
}

func TestConsumeFromAndTo(t *testing.T) {
	b := fakeCluster(t)
	hourAgo := time.Now().Add(-time.Hour).UnixMilli()
	mustCLI(t, "", "topic", "create", "days", "-p", "1", "-c", "retention.ms=-1", "-b", b)
	mustCLI(t, fmt.Sprintf("k;t\na;2001-02-14\nb;2001-02-15\nc;2001-02-16\nd;%d\n", hourAgo), "produce", "days", "--input", "csv", "--key-field", "k", "--timestamp-field", "t", "-b", b)
	for flags, want := range map[string]string{
		"--from 0 -e": "abcd", "--from 1960-01-01 -e": "abcd", "--from 7d -e": "d", "--from=-2h -e": "d", "--from yesterday --to now": "d", "--from now -e": "",
		"--to 2001-02-16": "ab", "--from 2001-02-15T01:00+0100 --to 2h": "bc", "--from offset:1 --to offset:3": "bc", "--to -1": "abc", "--to -9": "",
		"--to 2100-01-01": "abcd", "--to offset:99": "abcd", "--to 2000-01-01": "", "--from @982195200 --to end": "bcd",
		"--from 1000 -e": "error: offset:1000", "--from 20010215 -e": "error: 2001-02-15", "--to 3": "error: offset:3", "--to now -g g": "error: --group",
		"--from 1h --to 2h": "error: is before", "--from offset:2 --to offset:1": "error: is before", "--to=": "error: is empty",
		"-g g -e --commit-every 1d": "abcd",
	} {
		got, err := execute(t, "", strings.Fields("consume days -f %k -b "+b+" "+flags)...)
		if reason, fails := strings.CutPrefix(want, "error: "); fails != (err != nil) || fails && !strings.Contains(err.Error(), reason) || !fails && got != want {
			t.Errorf("%s: expected %q, found %q and %v", flags, want, got, err)
		}
	}
}

func TestAnEmptiedTopicGoesOn(t *testing.T) {
	b := fakeCluster(t)
	mustCLI(t, numbers(1, 3), "produce", "seeded", "--partition", "1", "-b", b)
	mustCLI(t, "", "topic", "empty", "seeded", "-b", b)
	if got := mustCLI(t, "", "consume", "seeded", "-e", "-f", "csv", "-b", b); strings.Count(got, "\n") != 1 {
		t.Errorf("expected the header alone, found %q", got)
	}
	mustCLI(t, "=4", "produce", "seeded", "--partition", "1", "--key", "k", "-b", b)
	if got := mustCLI(t, "", "consume", "seeded", "-e", "-f", "csv", "-b", b); !strings.Contains(got, "headers\nseeded,1,3,") || !strings.HasSuffix(got, "Z,k,'=4,\n") {
		t.Errorf("found %q", got)
	}
}

// BenchmarkProduce publishes events of 100 bytes with key and timestamp. The cluster runs in the
// same process, and takes its share of the processors.
func BenchmarkProduce(b *testing.B) {
	const (
		records = 300_000
		header  = "date,delay,distance,origin,destination\n"
		row     = "2001-02-03 04:05:%02d,%d,1452,A%d,SEA\n"
		object  = `{"date":"2001-02-03 04:05:%02d","delay":%d,"distance":1452,"origin":"A%d","destination":"SEA"}` + "\n"
	)
	registry := registryOf(b, map[string]schema.Schema{
		"avro": {Text: `{"type":"record","name":"Flight","fields":[{"name":"date","type":{"type":"long","logicalType":"timestamp-millis"}},
			{"name":"delay","type":["null","int"]},{"name":"distance","type":"int"},{"name":"origin","type":"string"},{"name":"destination","type":"string"}]}`},
		"protobuf": {Type: schema.Protobuf, Text: `syntax = "proto3";
			message Flight { string date = 1; sint32 delay = 2; int32 distance = 3; string origin = 4; string destination = 5; }`},
		"jsonschema": {Type: schema.JSON, Text: `{"type":"object","properties":{"date":{"type":"string"},"delay":{"type":"integer"},
			"distance":{"type":"integer"},"origin":{"type":"string"},"destination":{"type":"string"}}}`},
	})

	for kind, form := range map[string]struct{ header, row, flags string }{
		"json":           {"", object, "--input json"},
		"json-avro":      {"", object, "--input json --subject avro"},
		"csv":            {header, row, "--input csv"},
		"csv-avro":       {header, row, "--input csv --subject avro"},
		"csv-protobuf":   {header, row, "--input csv --subject protobuf"},
		"csv-jsonschema": {header, row, "--input csv --subject jsonschema"},
	} {
		file := []byte(form.header)
		for i := range records {
			file = fmt.Appendf(file, form.row, i%60, i, i%200)
		}
		b.Run(kind, func(b *testing.B) {
			for b.Loop() {
				c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(6, "flights"))
				if err != nil {
					b.Fatal(err)
				}
				cmd := root()
				cmd.SetIn(bytes.NewReader(file))
				cmd.SetErr(io.Discard)
				cmd.SetArgs(strings.Fields("produce flights --key-field origin --timestamp-field date " + form.flags + " --registry " + registry + " -b " + c.ListenAddrs()[0]))
				err = cmd.ExecuteContext(b.Context())
				if c.Close(); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(b.N*records)/b.Elapsed().Seconds(), "records/s")
		})
	}
}

// registryOf serves one version of each subject, all with the id 1, and returns its URL.
func registryOf(t testing.TB, subjects map[string]schema.Schema) string {
	routes := http.NewServeMux()
	for subject, s := range subjects {
		routes.HandleFunc("/subjects/"+subject+"/versions/latest", func(w http.ResponseWriter, _ *http.Request) {
			if err := json.NewEncoder(w).Encode(client.Version{ID: 1, Schema: s}); err != nil {
				t.Error(err)
			}
		})
	}

	server := httptest.NewServer(routes)
	t.Cleanup(server.Close)

	return server.URL
}
