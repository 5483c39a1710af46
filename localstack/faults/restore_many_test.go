//go:build loads

package faults_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/faults"
	"thermocline/localstack/processes"
)

// TestManyPartitionsAreRestored tells how long a cluster of 10,000 written partitions takes
// from thermocline restore to its first acknowledgement and its first cold read.
func TestManyPartitionsAreRestored(t *testing.T) {
	const topic, many, rounds = "wide", 10_000, 10
	dir := t.TempDir()
	c, ctx := cluster(t, map[string]string{"restore.age.ms": "1000"}, func(o *processes.Options) { o.Dir = dir })
	must(t, faults.CreateTopic(ctx, c, topic, many, nil))
	client := func(more ...kgo.Opt) *kgo.Client {
		cl, err := kgo.NewClient(append(more, kgo.SeedBrokers(c.Bootstrap()...), kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
		must(t, err)
		t.Cleanup(cl.Close)
		return cl
	}
	before := client()
	for round := range rounds {
		var records []*kgo.Record
		for p := range int32(many) {
			records = append(records, &kgo.Record{Partition: p, Value: fmt.Append(nil, p, round)})
		}
		must(t, before.ProduceSync(ctx, records...).FirstErr())
		_, err := faults.CLI(ctx, binary, "topic", "roll", topic, "--wait", "-b", c.Bootstrap()[0])
		must(t, err)
	}
	for i, b := range c.Brokers {
		must(t, b.Kill())
		must(t, os.RemoveAll(c.DataDir(i)))
	}
	waitForRestore(t, ctx, c)

	start := time.Now()
	_, err := faults.CLI(ctx, binary, "restore", "--from", "file://"+filepath.Join(dir, "bucket"), "--quiet", "1s")
	must(t, err)
	t.Logf("the bucket is ready after %v", time.Since(start))
	must(t, c.WaitReady(ctx))
	r, err := client().ProduceSync(ctx, &kgo.Record{Partition: many - 1}).First()
	if err != nil || r.Offset != rounds {
		t.Fatalf("expected offset %d, found %d: %v", rounds, r.Offset, err)
	}
	t.Logf("first acknowledgement after %v", time.Since(start))
	fetches := client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {many / 2: kgo.NewOffset().AtStart()}})).PollFetches(ctx)
	must(t, fetches.Err())
	if found, want := string(fetches.Records()[0].Value), fmt.Sprint(many/2, 0); found != want {
		t.Fatalf("expected %q, found %q", want, found)
	}
	t.Logf("first cold read after %v", time.Since(start))
}
