//go:build kafkatools

package faults_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/faults"
	"thermocline/localstack/kafka"
)

// compacted makes a topic in which Kafka's cleaner has left gaps, and waits until it rests.
func (m *migration) compacted() {
	m.create("table", 1, "cleanup.policy=compact", "segment.ms=1000", "min.cleanable.dirty.ratio=0")
	cl := m.client(m.from)
	for _, keys := range []int{10, 100, 10, 10, 60, 10, 30} {
		must(m.t, m.send(cl, "table", keys))
	}
	must(m.t, cl.ProduceSync(m.ctx, &kgo.Record{Topic: "table", Key: []byte("5")}).FirstErr())
	last, err := cl.ProduceSync(m.ctx, &kgo.Record{Topic: "table", Key: []byte("rolls"), Value: []byte{}, Timestamp: time.Now().Add(time.Minute)}).First()
	must(m.t, err)
	must(m.t, faults.Until(m.ctx, "Kafka has compacted", func() error {
		if n := len(m.committed(m.from, "table", last.Offset+1)); n != 101 {
			return fmt.Errorf("%d records", n)
		}
		return nil
	}))
}

// numbered sends the events [from, to), a few at a time.
func (m *migration) numbered(at []string, from, to int) error {
	cl := m.client(at)
	for i := from; i < to; i++ {
		value := fmt.Append(nil, "event-", i)
		if cl.Produce(m.ctx, &kgo.Record{Topic: "events", Key: value, Value: value}, nil); i%100 == 0 {
			if err := cl.Flush(m.ctx); err != nil {
				return err
			}
		}
	}
	return cl.Flush(m.ctx)
}

// javaReads has Kafka's own consumer read n records in a group, commit and leave. With reset
// "none" it fails if it has no offset, or finds the log truncated by its leader epochs.
func (m *migration) javaReads(libs string, at []string, topic, reset string, n int) []string {
	cmd := exec.CommandContext(m.ctx, "java", "-Xmx256m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", filepath.Join(libs, "*"),
		"org.apache.kafka.tools.consumer.ConsoleConsumer", "--bootstrap-server", strings.Join(at, ","), "--include", topic, "--group", "java",
		"--max-messages", fmt.Sprint(n), "--timeout-ms", "120000", "--command-property", "auto.offset.reset="+reset,
		"--formatter-property", "print.partition=true", "--formatter-property", "print.offset=true")
	cmd.Stderr = m.t.Output()
	out, err := cmd.Output()
	must(m.t, err)
	return slices.Collect(strings.Lines(string(out)))
}

// TestMovingInFromKafka is the afternoon of who moves in, with a mirror and a broker that
// are killed on the way.
func TestMovingInFromKafka(t *testing.T) {
	const events, table = 40_000, 101
	cache, err := os.UserCacheDir()
	must(t, err)
	libs, err := kafka.Jars(t.Context(), filepath.Join(cache, "thermocline"))
	must(t, err)
	to, ctx := cluster(t, map[string]string{"super.users": "User:ANONYMOUS"})
	from, err := kafka.Start(ctx, kafka.Options{Libs: libs, Dir: t.TempDir(), Nodes: 1, Heap: "512m", Settings: map[string]string{
		"log.cleaner.backoff.ms": "200", "log.retention.hours": "9000", "offsets.topic.num.partitions": "2", "transaction.state.log.num.partitions": "2",
		"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS",
	}})
	must(t, err)
	defer from.Close()
	m := newMigration(t, ctx, from.Bootstrap(), to.Bootstrap())
	rule := kadm.NewACLs().Topics("even").ResourcePatternType(kadm.ACLPatternPrefixed).Allow("User:alice").AllowHosts("*").Operations(kadm.OpRead)
	_, err = m.source.CreateACLs(ctx, rule)
	must(t, err)
	m.create("events", 6)
	must(t, m.numbered(m.from, 0, events/4))
	m.compacted()
	must(t, from.Restart(ctx, 0, false)) // for another leader epoch
	open := m.fill()

	killed, kill := context.WithCancel(ctx)
	defer kill()
	ended := make(chan error, 2)
	follow := func(ctx context.Context) {
		out, err := m.mirror(ctx)
		if err == nil {
			t.Logf("mirror:\n%s", out)
		}
		ended <- err
	}
	m.mustMirror("--once")
	placed, err := faults.Leaders(ctx, to, "table", nil)
	must(t, err)
	next := int32(placed[0] + 1)
	reassign(t, ctx, m.target, "table", next%3+1, (next+1)%3+1, next)
	go follow(killed)
	go follow(ctx) // two at once double nothing
	must(t, m.numbered(m.from, events/4, events/2))
	kill()
	<-ended
	must(t, to.Brokers[0].Kill())
	must(t, m.numbered(m.from, events/2, events*3/4))
	must(t, faults.Restart(ctx, to, 0))
	read := m.javaReads(libs, m.from, "events|table", "earliest", events/2)
	must(t, open.EndTransaction(ctx, kgo.TryAbort))
	must(t, faults.Until(ctx, "the clusters are equal", func() error {
		_, err := m.mirror(ctx, "--verify")
		return err
	}))
	m.same("orders", "trimmed", "table")
	m.mustMirror("--cut-over")
	must(t, <-ended)

	m.writesOn()
	must(t, m.numbered(m.to, events*3/4, events))
	m.roll("events", "orders", "trimmed", "table")
	m.same("orders", "trimmed", "table")
	read = append(read, m.javaReads(libs, m.to, "events|table", "none", events/2+table)...)
	if distinct := len(slices.Compact(slices.Sorted(slices.Values(read)))); len(read) != events+table || distinct != len(read) {
		t.Errorf("the group has read %d records, %d different ones: expected %d", len(read), distinct, events+table)
	}
	rules, err := m.target.DescribeACLs(ctx, rule)
	if err != nil || len(rules) != 1 || len(rules[0].Described) != 1 {
		t.Errorf("ACLs in the target: %+v, %v", rules, err)
	}
	configs, err := m.target.DescribeTopicConfigs(ctx, "events")
	must(t, err)
	if !slices.ContainsFunc(configs[0].Configs, func(c kadm.Config) bool { return c.Key == "retention.ms" && c.MaybeValue() == "32400000000" }) {
		t.Error("the retention that the topic inherited from Kafka's brokers was not copied")
	}
}
