//go:build compat

package compat

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"thermocline/localstack/faults"
)

const partitions = 3

// topics are stored with every release, by their settings.
var topics = map[string]map[string]string{
	"plain":     nil,
	"forever":   {"retention.ms": "-1"},
	"by-size":   {"retention.bytes": "1000000000"},
	"compacted": {"cleanup.policy": "compact", "max.message.bytes": "2000000"},
}

// data is what clients have stored, and expect to find.
type data struct {
	*site
	from    release
	client  *kgo.Client
	admin   *kadm.Client
	records map[string][]string // committed ones by topic, as recordFormat prints them
	offsets kadm.Offsets
	written int
	secure  bool
}

const recordFormat = `%p/%o/%T/%k/%v/%h\n`

func (s *site) connect(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(s.Bootstrap()...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(100 * time.Millisecond)}, options...)...)
	must(s.t, err)
	s.t.Cleanup(client.Close)
	return client
}

// storeData fills a cluster of a release with cold and hot records.
func (s *site) storeData(from release, secure bool) *data {
	d := &data{site: s, from: from, client: s.connect(), records: map[string][]string{}, secure: secure}
	d.admin = kadm.NewClient(d.client)
	for topic, config := range topics {
		must(s.t, faults.CreateTopic(s.ctx, s.Cluster, topic, partitions, config))
	}
	if secure {
		_, err := d.admin.AlterUserSCRAMs(s.ctx, nil, []kadm.UpsertSCRAM{{User: "alice", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: "sesame"}})
		must(s.t, err)
		s.await(from.binary(), "acl allow alice read --topic plain BROKERS")
	}
	d.write()
	d.roll(from.binary())
	d.write()
	return d
}

func (d *data) roll(binary string) {
	for topic := range topics {
		d.await(binary, "topic roll "+topic+" --wait BROKERS")
	}
}

// write adds records to every partition, transactions where the release has them, and a group's offsets.
func (d *data) write() {
	d.offsets = kadm.Offsets{}
	for topic := range topics {
		at := time.Date(2001, 2, 3, 0, 0, 0, 0, time.UTC)
		if !d.from.first && topic != "forever" { // it has the default retention
			at = time.Now().Add(-6 * 24 * time.Hour)
		}
		d.records[topic] = append(d.records[topic], d.produce(d.client, topic, at)...)
		d.offsets.AddOffset(topic, 0, int64(len(d.records[topic])/2/partitions), -1)
	}
	if !d.from.first {
		client := d.connect(kgo.TransactionalID("job"))
		for _, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
			must(d.t, client.BeginTransaction())
			records := d.produce(client, "plain", time.Now())
			must(d.t, client.EndTransaction(d.ctx, end))
			if end == kgo.TryCommit {
				d.records["plain"] = append(d.records["plain"], records...)
			}
		}
	}
	must(d.t, faults.Until(d.ctx, "offsets are committed", func() error { return d.admin.CommitAllOffsets(d.ctx, "readers", d.offsets) }))
}

func (d *data) produce(client *kgo.Client, topic string, at time.Time) (lines []string) {
	var records []*kgo.Record
	for i := range int32(20 * partitions) {
		d.written++
		text := fmt.Append(nil, d.written)
		records = append(records, &kgo.Record{Topic: topic, Partition: i % partitions, Timestamp: at, Key: text, Value: text, Headers: []kgo.RecordHeader{{Key: "h", Value: text}}})
	}
	must(d.t, client.ProduceSync(d.ctx, records...).FirstErr())
	for _, r := range records {
		lines = append(lines, fmt.Sprintf("%d/%d/%d/%s/%[4]s/h=%[4]s", r.Partition, r.Offset, at.UnixMilli(), r.Key))
	}
	return lines
}

// compare reads everything with a binary's commands.
func (d *data) compare(binary, when string) {
	d.t.Helper()
	for topic, config := range topics {
		must(d.t, faults.Until(d.ctx, when, func() error { // markers follow a commit
			out, err := d.run(binary, "consume "+topic+" --until-end --isolation read-committed --format "+recordFormat+" BROKERS")
			if found := strings.Fields(out); err == nil && !slices.Equal(slices.Sorted(slices.Values(found)), slices.Sorted(slices.Values(d.records[topic]))) {
				err = fmt.Errorf("topic %s: expected the %d records that were written, found %d, or others", topic, len(d.records[topic]), len(found))
			}
			return err
		}))
		found := d.config(topic)
		for name, value := range config {
			if found[name] != value {
				d.t.Errorf("%s: topic %s: expected %s=%s, found %q", when, topic, name, value, found[name])
			}
		}
	}
	must(d.t, faults.Until(d.ctx, when, func() error {
		found, err := d.admin.FetchOffsets(d.ctx, "readers")
		if err == nil && !maps.EqualFunc(found.Offsets(), d.offsets, func(a, b map[int32]kadm.Offset) bool { return a[0].At == b[0].At }) {
			err = fmt.Errorf("expected the offsets %v, found %v", d.offsets, found)
		}
		return err
	}))
	if d.secure {
		alice := d.connect(kgo.SeedBrokers(d.BootstrapOf("LOGIN")...), kgo.SASL(scram.Auth{User: "alice", Pass: "sesame"}.AsSha512Mechanism()))
		seen, err := kadm.NewClient(alice).ListTopics(d.ctx)
		if err != nil || !slices.Equal(seen.Names(), []string{"plain"}) {
			d.t.Errorf("%s: expected that alice logs in and sees the topic plain alone, found %v, %v", when, seen.Names(), err)
		}
		if err := alice.ProduceSync(d.ctx, &kgo.Record{Topic: "plain"}).FirstErr(); !errors.Is(err, kerr.TopicAuthorizationFailed) && !errors.Is(err, kerr.ClusterAuthorizationFailed) {
			d.t.Errorf("%s: expected that alice may not write, found %v", when, err)
		}
	}
}

func (d *data) config(topic string) map[string]string {
	found := map[string]string{}
	configs, err := d.admin.DescribeTopicConfigs(d.ctx, topic)
	must(d.t, err)
	for _, c := range configs[0].Configs {
		found[c.Key] = c.MaybeValue()
	}
	return found
}

// awaitEmpty returns once retention has taken all records of a topic.
func (d *data) awaitEmpty(topic string) {
	d.t.Helper()
	must(d.t, faults.Until(d.ctx, "retention empties "+topic, func() error {
		out, err := d.run(binary, "consume "+topic+" --until-end BROKERS")
		if err == nil && out != "" {
			err = fmt.Errorf("%d records are left", strings.Count(out, "\n"))
		}
		return err
	}))
}
