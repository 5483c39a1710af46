//go:build stores

package stores

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/faults"
	"thermocline/localstack/faults/clustertest"
	"thermocline/localstack/processes"
	"thermocline/tiering/object"
	"thermocline/tiering/object/objecttest"
)

func startCluster(t *testing.T, brokers int, settings map[string]string) *processes.Cluster {
	t.Helper()
	all := map[string]string{"cold.disk.bytes": "0"} // Uploaded records are to be read from the store.
	maps.Copy(all, settings)

	c, _ := clustertest.Start(t, 3*time.Minute, processes.Options{Binary: binary, Brokers: brokers, Settings: all})
	return c
}

// keys returns the path of a file with the keys of a new user. On MinIO the user has only the policy
// that the manual gives under that name; other stores have only their root user.
func (at site) keys(t *testing.T, bucket, policy string) string {
	access, secret := processes.Credentials()
	dir := t.TempDir()
	if at.isMinIO {
		page, err := os.ReadFile("../../docs/bucket.md")
		must(t, err)
		found := regexp.MustCompile("(?s)`" + policy + "`.*?```json\n(.*?)```").FindSubmatch(page)
		if found == nil {
			t.Fatalf("docs/bucket.md has no %s", policy)
		}
		file := filepath.Join(dir, policy)
		must(t, os.WriteFile(file, []byte(strings.ReplaceAll(string(found[1]), ":::events", ":::"+bucket)), 0o600))
		access, secret = newName(), rand.Text()
		at.mc(t, "admin", "user", "add", "store", access, secret)
		at.mc(t, "admin", "policy", "create", "store", access, file)
		at.mc(t, "admin", "policy", "attach", "store", access, "--user", access)
	}
	path := filepath.Join(dir, "keys")
	must(t, os.WriteFile(path, fmt.Appendf(nil, "AWS_ACCESS_KEY_ID=%s\nAWS_SECRET_ACCESS_KEY=%s\n", access, secret), 0o600))
	return path
}

// life takes a cluster from its first record to its restore, with the least policies.
func (at site) life(t *testing.T) {
	bucket, ctx := at.newBucket(t), within(t)
	url := at.url(bucket, "prod")
	writing, reading := at.keys(t, bucket, "broker.json"), at.keys(t, bucket, "reader.json")
	c := startCluster(t, 3, map[string]string{
		"store.url": url, "store.credentials.file": writing,
		"tiering.segment.bytes": "64KiB", "tiering.segment.ms": "500ms", "tiering.delete.delay.ms": "1s",
		"restore.age.ms": "1s", "log.retention.check.interval.ms": "500",
	})
	servers, console, store := "--bootstrap-server="+strings.Join(c.Bootstrap(), ","), "--http="+strings.TrimPrefix(c.HTTP(0), "http://"), open(t, url)
	run(t, "topic", "create", "kept", "expiring", "--partitions", "6", servers)
	written := produce(t, c, 40_000)
	run(t, "topic", "roll", "kept", "--wait", servers)
	run(t, "topic", "roll", "expiring", "--wait", servers)
	must(t, faults.Until(ctx, "segments are merged", positive("thermocline_tiering_gathered_bytes_total", c.HTTP(0), c.HTTP(1), c.HTTP(2))))

	// Each topic has half of the bytes.
	run(t, "topic", "alter", "expiring", "--config", "retention.ms=1", servers)
	must(t, faults.Until(ctx, "retention has freed the bytes", func() error {
		_, err := processes.Command(ctx, binary, "scrub", "--reclaim", console)
		if size, listing := segmentBytes(ctx, store); err != nil || listing != nil || size > int64(len(written))*valueBytes*5/4 {
			return fmt.Errorf("%d bytes are left: %w", size, errors.Join(err, listing))
		}
		return nil
	}))
	run(t, "scrub", "--verify", console)
	same(t, "consumed", written, run(t, "consume", "kept", "--until-end", "--quiet", "--format", recordFormat, servers))
	throughReader(t, c, reading, len(written))
	same(t, "replayed", written, run(t, "replay", "kept", "--quiet", "--format", recordFormat, "--store", url+"&credentials="+reading))
	if at.isMinIO && errors.Join(object.SelfCheck(ctx, open(t, url+"&credentials="+reading))...) == nil {
		t.Error("the reader's keys can write")
	}
	objecttest.Get(t, store, "cluster.json")

	for i, b := range c.Brokers {
		must(t, errors.Join(b.Kill(), os.RemoveAll(c.DataDir(i))))
	}
	run(t, "restore", "--from", url+"&credentials="+writing, "--quiet", "1s")
	for i := range c.Brokers {
		must(t, c.RestartBroker(i))
	}
	must(t, errors.Join(c.WaitReady(ctx), faults.ReadyAll(ctx, c)))
	same(t, "restored", written, run(t, "consume", "kept", "--until-end", "--quiet", "--format", recordFormat, servers))
	same(t, "restored of what has expired", nil, run(t, "consume", "expiring", "--until-end", "--quiet", servers))
	run(t, "scrub", "--verify", console)
}

const (
	valueBytes   = 520
	recordFormat = `%p %o %v\n`
)

// produce writes n records to each of the two topics, and returns those of "kept" in recordFormat.
func produce(t *testing.T, c *processes.Cluster, n int) (lines []string) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()...), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	must(t, err)
	defer cl.Close()
	for ctx := within(t); len(lines) < n; {
		var records []*kgo.Record
		for range 100 { // small requests, so that there are many segments
			value := []byte(strings.Repeat(rand.Text(), valueBytes/26))
			records = append(records, &kgo.Record{Topic: "kept", Value: value}, &kgo.Record{Topic: "expiring", Value: value})
		}
		must(t, cl.ProduceSync(ctx, records...).FirstErr())
		for _, r := range records {
			if r.Topic == "kept" {
				lines = append(lines, fmt.Sprintf("%d %d %s\n", r.Partition, r.Offset, r.Value))
			}
		}
	}
	slices.Sort(lines)
	return lines
}

func same(t *testing.T, what string, want []string, printed string) {
	t.Helper()
	if found := slices.Sorted(strings.Lines(printed)); !slices.Equal(found, want) {
		t.Fatalf("%s: expected the %d records that were acknowledged, found %d that differ: %.300q", what, len(want), len(found), printed)
	}
}

func positive(metric string, brokers ...string) func() error {
	return func() error {
		sum, err := processes.Metric(metric, brokers...)
		if err == nil && sum <= 0 {
			err = fmt.Errorf("%s is %v", metric, sum)
		}
		return err
	}
}

func segmentBytes(ctx context.Context, s object.Store) (size int64, err error) {
	err = s.List(ctx, "", "", func(i object.Info) bool {
		if strings.HasSuffix(i.Key, ".seg") {
			size += i.Size
		}
		return true
	})
	return size, err
}

// throughReader starts a reader with those keys, and consumes the topic until the reader has served some of it.
func throughReader(t *testing.T, c *processes.Cluster, keys string, records int) {
	ctx := within(t)
	reader, err := c.StartReader(ctx, 11, "analysts", "store.credentials.file", keys)
	must(t, err)
	defer func() { must(t, reader.Stop()) }()
	must(t, faults.Until(ctx, "the reader serves", func() error {
		cl, err := kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()...), kgo.ConsumeTopics("kept"), kgo.Rack("analysts"), kgo.FetchMaxWait(100*time.Millisecond))
		must(t, err)
		defer cl.Close()
		for n := 0; n < records; {
			fetches := cl.PollFetches(ctx)
			must(t, fetches.Err())
			n += fetches.NumRecords()
		}
		return positive("thermocline_fetch_bytes_total", reader.HTTP)()
	}))
}
