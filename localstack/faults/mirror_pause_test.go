package faults_test

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/processes"
)

// TestMirrorAfterAPause changes the source while no mirror runs. Each group must get what it would have got there.
func TestMirrorAfterAPause(t *testing.T) {
	t.Parallel()
	single := func(o *processes.Options) { o.Brokers = 1 }
	alone := map[string]string{"cluster.brokers": "1", "shard.replicas": "1", "shards.per.broker": "1"}
	from, _ := cluster(t, alone, single)
	to, ctx := cluster(t, alone, single)
	m := newMigration(t, ctx, from.Bootstrap(), to.Bootstrap())

	m.create("orders", 1)
	m.create("repartition", 1)
	must(t, m.send(m.client(m.from), "orders", 100))
	m.commit(m.source, "billing", 80)
	streams := m.client(m.from, kgo.TransactionalID("streams"), kgo.TransactionTimeout(10*time.Minute))
	must(t, errors.Join(streams.BeginTransaction(), m.send(streams, "repartition", 3)))
	m.mustMirror("--once")

	// The group is set back, and the topic is purged beyond the end of the transaction in which its copy ends.
	m.commit(m.source, "billing", 10)
	must(t, errors.Join(streams.EndTransaction(ctx, kgo.TryCommit), streams.BeginTransaction()))
	must(t, errors.Join(m.send(streams, "repartition", 5), streams.EndTransaction(ctx, kgo.TryCommit)))
	var starts kadm.Offsets
	starts.AddOffset("repartition", 0, 6, -1)
	deleted, err := m.source.DeleteRecords(ctx, starts)
	must(t, errors.Join(err, deleted.Error()))

	m.fails("--verify", `offset 10 of group "billing"`)
	m.mustMirror("--cut-over", "--quiet-for=0")
	m.same("orders", "repartition")

	if found, err := m.target.FetchOffsets(ctx, "billing"); err != nil || found["orders"][0].At != 10 {
		t.Errorf("expected the group at offset 10, found %v, %v", found, err)
	}
	groups, err := m.target.ListGroups(ctx)
	if err != nil || !slices.Equal(groups.Groups(), []string{"billing"}) {
		t.Errorf("expected no group but billing, found %v, %v", groups.Groups(), err)
	}
}

// The source looks at its retention so seldom that it keeps expired records, as Kafka does for the rest of their segment.
func TestCutOverNamesUnreadRecordsThatExpire(t *testing.T) {
	t.Parallel()
	single := func(o *processes.Options) { o.Brokers = 1 }
	alone := map[string]string{"cluster.brokers": "1", "shard.replicas": "1", "shards.per.broker": "1"}
	to, ctx := cluster(t, alone, single)
	lazy := maps.Clone(alone)
	lazy["log.retention.check.interval.ms"] = "86400000"
	from, _ := cluster(t, lazy, single)
	m := newMigration(t, ctx, from.Bootstrap(), to.Bootstrap())

	m.create("orders", 1, "retention.ms=3600000")
	cl := m.client(m.from)
	for _, age := range []time.Duration{3 * time.Hour, 2 * time.Hour, 0} {
		must(t, cl.ProduceSync(ctx, &kgo.Record{Topic: "orders", Timestamp: time.Now().Add(-age)}).FirstErr())
	}

	m.commit(m.source, "nightly", 1)
	m.commit(m.source, "current", 2)
	m.commit(m.source, "deleted", 2)

	// This group stands before the marker of a transaction whose records have expired.
	m.create("paid", 1, "retention.ms=3600000")
	payer := m.client(m.from, kgo.TransactionalID("payer"))
	must(t, payer.BeginTransaction())
	must(t, payer.ProduceSync(ctx, &kgo.Record{Topic: "paid", Timestamp: time.Now().Add(-2 * time.Hour)}).FirstErr())
	must(t, payer.EndTransaction(ctx, kgo.TryCommit))
	var paid kadm.Offsets
	paid.AddOffset("paid", 0, 1, -1)
	must(t, m.source.CommitAllOffsets(ctx, "current", paid))

	m.mustMirror("--once")
	_, err := m.source.DeleteGroup(ctx, "deleted")
	must(t, err)
	m.fails("--verify", `group "deleted" is gone in the source`)

	for _, flag := range []string{"--verify", "--cut-over"} {
		out, err := m.mirror(ctx, flag)
		if err == nil || !strings.Contains(out, `group "nightly" in orders/0: it has yet to read the offsets 1 to 1`) || strings.Contains(out, "current") {
			t.Errorf("%s: expected a refusal for the group nightly alone, found %v: %s", flag, err, out)
		}
	}
	m.mustMirror("--cut-over", "--quiet-for=0", "--accept-loss")
}
